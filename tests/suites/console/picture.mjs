// Takes the picture of a nested map for the README.

import { Tab, launch } from "./browser.mjs";
import { Server } from "./server.mjs";

const server = new Server();
await server.start();
const address = { city_register: "Denpasar", tags_set: { add: ["home", "billing"] } };
server.update("maps/users", "alice", {
  update: {
    address_map: { update: { ...address, location_map: { update: { lat_register: "-8.65", lon_register: "115.22" } } } },
    likes_set: { add: ["coffee", "gamelan", "surf"] },
    name_register: "Alice",
    verified_flag: true,
    visits_counter: 1284,
  },
});
const context = await launch({ viewport: { width: 1060, height: 640 }, deviceScaleFactor: 2 });
const tab = await Tab.create(context, server);
await tab.openKey("maps/users", "alice");
for (const text of ["115.22", "billing", "gamelan"]) await tab.sees(text);
await tab.page.locator("#sidebar [aria-current=true]").waitFor();
await tab.page.screenshot({ path: process.argv[2] });
await context.browser().close();
await server.kill();
