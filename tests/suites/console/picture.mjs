// Takes the picture of a nested map for the README.

import { Tab, launch } from "./browser.mjs";
import { Server } from "./server.mjs";

const server = new Server();
await server.start();
const address = { city: "Denpasar", tags: { $set: ["home", "billing"] }, location: { lat: -8.65, lon: 115.22 } };
const value = { address, likes: { $set: ["coffee", "gamelan", "surf"] }, name: "Alice", verified: true, visits: 1284 };
const init = { method: "PUT", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ value }) };
await fetch(`${server.origin}/v1/types/maps/buckets/users/keys/alice?document=true`, init);
const context = await launch({ viewport: { width: 1060, height: 640 }, deviceScaleFactor: 2 });
const tab = await Tab.create(context, server);
await tab.openKey("maps/users", "alice");
for (const text of ["115.22", "billing", "gamelan"]) await tab.sees(text);
await tab.page.locator("#sidebar [aria-current=true]").waitFor();
await tab.page.screenshot({ path: process.argv[2] });
await context.browser().close();
await server.kill();
