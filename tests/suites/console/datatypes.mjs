// Maps, sets and counters, between the page and a client of Protocol Buffers.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const ALICE = ["maps/users", "alice"];
const numbered = (from, to) => Array.from({ length: to - from }, (_, i) => `m${String(from + i).padStart(5, "0")}`);

export default {
  async "a map that a client updates changes on the page, and spares focus, typed text and closed nodes"(tab, server) {
    await tab.openKey(...ALICE);
    await tab.sees("This key does not exist");
    const home = (update) => ({ home_map: { update } });
    server.update(...ALICE, { update: { visits_counter: 1, old_flag: true, tags_set: { add: ["a"] }, ...home({ city_register: "Ubud" }) } });
    await becomes(() => tab.value("string city"), "Ubud");

    await tab.click("tags");
    server.update(...ALICE, { remove: ["old_flag"], update: { visits_counter: 2, age_counter: 9, ...home({ city_register: "Kuta" }) } });
    await becomes(() => tab.value("string city"), "Kuta");
    assert.equal(await tab.value("number visits"), "3");
    assert.deepEqual(await tab.list("Fields of alice"), ["age", "home", "tags", "visits"]);
    assert.equal(await tab.focused(), "tags");
    assert.equal(await tab.button("tags").getAttribute("aria-expanded"), "false");

    await tab.click("Edit city");
    await tab.enter(["Value", "Half ty"]);
    server.update(...ALICE, { update: { visits_counter: 1, tags_set: { add: ["b"] } } });
    await becomes(() => tab.value("number visits"), "4");
    await tab.page.keyboard.type("ped");
    await tab.answer("Save");
    await becomes(() => tab.value("string city"), "Half typed");
    await tab.click("tags");
    await becomes(() => tab.list("Members of tags"), ["a", "b"]);
  },

  async "a client reads what is edited on the page"(tab, server) {
    const home = { update: { city_register: "Ubud", sunny_flag: true, tags_set: { add: ["a", "b"] } } };
    server.update(...ALICE, { update: { visits_counter: 1, home_map: home, old_map: home, older_register: "x" } });
    await tab.openKey(...ALICE);
    await tab.click("Remove field old");
    await tab.sees("including changes that you have not seen");
    await tab.answer("Remove");
    await tab.click("Remove field older");
    await tab.answer("Remove");
    await becomes(() => tab.list("Fields of alice"), ["home", "visits"]);
    await tab.click("Add 1 to visits");
    await tab.click("Edit city");
    await tab.answer("Save", ["Value", "Kuta"]);
    await tab.page.getByRole("switch", { name: "sunny", checked: true }).click();
    await tab.click("Remove a");
    await tab.answer("Remove");
    await tab.click("Add member to tags");
    await tab.answer("Add", ["Member", "c"]);
    await tab.click("Add field to home");
    await tab.answer("Add", ["Field name", "geo"], ["Type", "object"], ["Field name", "height"], ["Type", "number"], ["Value", "-7"]);
    await becomes(() => server.fetch(...ALICE), {
      visits_counter: 2,
      home_map: { city_register: "Kuta", sunny_flag: false, tags_set: ["b", "c"], geo_map: { height_register: "-7" } },
    });
  },

  async "a removal asks first, and spares what a client has written since"(tab, server) {
    server.update(...ALICE, { update: { name_register: "seen", tags_set: { add: ["a"] } } });
    await tab.openKey(...ALICE);
    for (const question of ["Delete key", "Remove field tags", "Remove a"]) {
      await tab.click(question);
      await tab.answer("Cancel");
    }
    await tab.click("Remove field name");
    await tab.dialog.waitFor();
    server.update(...ALICE, { update: { name_register: "unseen" } });
    await becomes(() => tab.value("string name"), "unseen");
    await tab.answer("Remove");
    await tab.sees("It was not removed");
    await tab.click("Remove a");
    server.update(...ALICE, { update: { tags_set: { add: ["a", "b"] } } });
    await becomes(() => tab.list("Members of tags"), ["a", "b"]);
    await tab.answer("Remove");
    assert.deepEqual(server.fetch(...ALICE), { name_register: "unseen", tags_set: ["a", "b"] });

    await tab.click("Delete key");
    await tab.answer("Delete");
    await tab.sees("This key does not exist");
    assert.deepEqual(server.keys(ALICE[0]), []);
  },

  async "a large set comes in pages, and the page stays when the set changes"(tab, server) {
    const big = ["sets/s", "big"];
    server.update(...big, { add: numbered(0, 12000) });
    const requests = [];
    tab.page.on("request", (request) => requests.push(request.url()));
    const members = () => tab.list("Members of big");
    await tab.openKey(...big);
    await becomes(members, numbered(0, 50));
    await tab.click("Next");
    await becomes(members, numbered(50, 100));
    server.update(...big, { remove: ["m00050"] });
    await becomes(members, numbered(51, 101));
    await tab.click("Previous");
    await becomes(members, numbered(0, 50));
    assert.deepEqual(requests.filter((url) => /\/keys\/big(\/count|\/value|\?|$)/.test(url) && url.includes("/v1/")), []);

    await tab.click("Find");
    await tab.answer("Find", ["Member", "m11997"]);
    await becomes(members, numbered(11997, 12000));
    await tab.click("Remove m11997");
    await tab.answer("Remove");
    await tab.sees("m11997 is not a member");
    await tab.click("Count");
    await tab.sees("11,998 members");
    await tab.follow("Data");
    await tab.sees("Open by name");
    assert.equal(await tab.page.locator("#notice").textContent(), "");
  },

  async "a large map comes in pages, and Find goes to a field"(tab, server) {
    server.update(...ALICE, { update: Object.fromEntries(numbered(0, 60).map((name) => [`${name}_counter`, 1])) });
    await tab.openKey(...ALICE);
    await tab.click("Next");
    await tab.click("Remove field m00050");
    await tab.answer("Remove");
    await becomes(() => tab.list("Fields of alice"), numbered(51, 60));

    server.update(...ALICE, { update: { m00058_flag: true } });
    await tab.click("Find");
    await tab.answer("Find", ["Field name", "m00058"]);
    await becomes(() => tab.list("Fields of alice"), ["m00058", "m00059"]);
    await tab.click("Find");
    await tab.answer("Find", ["Field name", "m0004"]);
    await tab.sees("No field is named m0004. The next entries are");
    assert.equal((await tab.list("Fields of alice"))[0], "m00040");
  },

  async "a counter beyond 2^53 keeps each digit"(tab, server) {
    server.client(["update", "counters/c", "big", "9007199254740993"]);
    await tab.openKey("counters/c", "big");
    await tab.sees("9,007,199,254,740,993");
    await tab.click("Add an amount to big");
    await tab.enter(["Amount", "1.5"]);
    await tab.isRefused("Add", "integer");
    await tab.answer("Add", ["Amount", "9007199254740995"]);
    await tab.click("Subtract 1 from big");
    await tab.sees("18,014,398,509,481,987");
    assert.match(server.client(["fetch", "counters/c", "big"]), /\b18014398509481987\b/);
  },

  async "keys of each kind can be created, but not over an existing one"(tab, server) {
    const create = async (type, ...pairs) => {
      await tab.open(`#/types/${type}`);
      await tab.page.getByRole("heading", { name: type }).waitFor();
      await tab.click("New key");
      await tab.enter(["Bucket", "b"], ["Key", "k"], ...pairs);
      await tab.click("Create", tab.dialog);
    };
    for (const [type, pairs, value] of [
      ["maps", [["Field name", "on"], ["Type", "boolean"]], { on_flag: true }],
      ["sets", [["Member", "a"]], ["a"]],
      ["counters", [["Amount", "5"]], 5],
      ["hlls", [["Member", "a"]], 1],
      ["gsets", [["Member", "a"]], ["a"]],
    ]) {
      await create(type, ...pairs);
      await tab.button("Delete key").waitFor();
      assert.deepEqual(server.fetch(`${type}/b`, "k"), value);
    }
    await becomes(() => tab.list("Members of k"), ["a"]);
    assert.equal(await tab.button("Remove a").count(), 0);

    await create("default", ["Value", "first"]);
    await tab.button("Delete key").waitFor();
    await create("default", ["Value", "second"]);
    await tab.sees("This key already exists");
    assert.deepEqual(server.siblings("b", "k").map(({ value }) => value), ["first"]);
  },

  async "a double click on a flag toggles it twice"(tab, server) {
    server.update(...ALICE, { update: { on_flag: true } });
    const written = [];
    tab.page.on("response", (response) => response.status() === 204 && written.push(response.request().postDataJSON().update.on));
    await tab.openKey(...ALICE);
    // Both clicks come before any answer.
    await tab.page.getByRole("switch").evaluate((flag) => [flag.click(), flag.click()]);
    await becomes(() => written, [false, true]);
    assert.deepEqual(server.fetch(...ALICE), { on_flag: true });
  },

  async "a map is shown and copied as JSON"(tab, server) {
    server.update(...ALICE, { update: { home_map: { update: { tags_set: { add: ["<i>"] } } }, visits_counter: 2 } });
    const json = JSON.stringify({ home: { tags: { $set: ["<i>"] } }, visits: 2 }, null, 2);
    await tab.openKey(...ALICE);
    await tab.click("JSON of alice");
    assert.equal(await tab.dialog.locator("pre").textContent(), json);
    await tab.click("Copy");
    await tab.context.grantPermissions(["clipboard-read"], { origin: tab.origin });
    assert.equal(await tab.page.evaluate(() => navigator.clipboard.readText()), json);
  },

  async "long registers and members can be read whole"(tab, server) {
    const text = `${"word ".repeat(1000)}end`;
    server.update(...ALICE, { update: { bio_register: text, notes_set: { add: [text] } } });
    await tab.openKey(...ALICE);
    for (const name of ["bio", "member"]) {
      await tab.click(`Show all of ${name}`);
      assert.equal(await tab.dialog.locator("pre").textContent(), text);
      await tab.answer("Close");
    }
  },

  async "a deep map fits a narrow window"(tab, server) {
    const nested = (depth) => ({ update: depth ? { preferences_map: nested(depth - 1) } : { notifications_counter: 1 } });
    server.update(...ALICE, nested(11));
    await tab.page.setViewportSize({ width: 375, height: 700 });
    await tab.openKey(...ALICE);
    await tab.sees("notifications");
    const misfits = await tab.page.locator(".card").evaluate((card) => {
      const isOutside = (node) => node.getBoundingClientRect().right > card.getBoundingClientRect().right;
      const isBroken = (node) => node.offsetHeight > 1.8 * parseFloat(getComputedStyle(node).lineHeight);
      return [...card.querySelectorAll("button, .bytes")].filter((node) => isOutside(node) || isBroken(node)).map((node) => node.textContent);
    });
    assert.deepEqual(misfits, []);
  },
};
