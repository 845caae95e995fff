// The table of a bucket of maps.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const BUCKET = "#/types/maps/buckets/b";
const rows = (tab) => tab.page.locator("tr").evaluateAll((all) => all.map((row) => [...row.cells].map((cell) => cell.textContent)));

export default {
  async "table: each field has a column, and the rarest fields share one"(tab, server) {
    server.client(["update", "maps/b", "a", '{"update": {"y_counter": 9007199254740993, "z_flag": false}}']);
    server.update("maps/b", "b", { update: { y_counter: 0, "<i>_set": { add: ["x"] } } });
    server.update("maps/b", "c", { update: { long_register: "x".repeat(50000) } });
    await tab.open(BUCKET);
    await becomes(() => rows(tab), [
      ["Key", "<i>", "y", "z"],
      ["a", "", "9,007,199,254,740,993", "false"],
      ["b", "[x]", "0", ""],
      ["c", "Too large for a preview"],
    ]);
    assert.deepEqual(await tab.page.locator("thead button").allTextContents(), ["y", "z"]);

    server.update("maps/b", "d", { update: Object.fromEntries(Array.from({ length: 19 }, (_, i) => [`f${10 + i}_counter`, i])) });
    await tab.click("List");
    await becomes(async () => (await rows(tab)).map((row) => row.at(-1)), ["Other fields", "", "", "Too large for a preview", "{f27: 17, f28: 18}"]);
    assert.ok(await tab.page.evaluate("document.documentElement.scrollWidth <= innerWidth"));
  },

  async "table: with an index, a header sorts all pages and keeps the prefix"(tab, server) {
    const keys = Array.from({ length: 105 }, (_, i) => `u: ${100 + i}`);
    const body = JSON.stringify({ writes: [...keys, "z"].map((key, i) => ({ key, update: { n_counter: -i, s_set: { add: ["x"] } } })) });
    await fetch(`${server.origin}/v1${BUCKET.slice(1)}/write`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    server.run(["search", "create", "i", "maps/b", "--host", server.http]);
    await tab.open(`${BUCKET}?prefix=u%3A%20`);
    await becomes(() => tab.page.locator("thead button").allTextContents(), ["Key", "n"]);
    const sort = () => tab.page.locator("thead button").last().click();
    await sort();
    await becomes(() => tab.list("Keys"), keys.toReversed().slice(0, 100));
    await tab.follow("Next page");
    await becomes(() => tab.list("Keys"), keys.toReversed().slice(100));
    await sort();
    await becomes(() => tab.list("Keys"), keys.slice(0, 100));
    assert.equal(await tab.page.locator("[aria-sort=descending]").textContent(), "n");
  },

  async "table: without a search index, a query filters and sorts all pages"(tab, server) {
    const keys = Array.from({ length: 110 }, (_, i) => `k${100 + i}`);
    const body = JSON.stringify({ writes: keys.map((key, i) => ({ key, update: { n: -i, "<b>": String(i % 55) } })) });
    await fetch(`${server.origin}/v1${BUCKET.slice(1)}/write?document=true`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    async function filter(field, comparison, type, value) {
      await tab.click("Filter");
      const dialog = tab.page.getByRole("dialog");
      await dialog.getByLabel("Field").fill(field);
      await dialog.getByLabel("Comparison").selectOption(comparison);
      await dialog.getByLabel("Type", { exact: true }).selectOption(type);
      await dialog.locator("input:not([type=checkbox]), textarea").last().fill(value);
      await tab.click("Apply");
    }
    await tab.open(BUCKET);
    await tab.click("n");
    await becomes(() => tab.list("Keys"), keys.toReversed().slice(0, 100));
    await filter("n", "at_most", "number", "-5");
    await tab.sees("n at_most -5");
    await tab.follow("Next page");
    await becomes(() => tab.list("Keys"), keys.slice(5, 10).toReversed());
    await filter("<b>", "equals", "string", "7");
    await becomes(() => tab.list("Keys"), ["k162", "k107"]);
    await tab.click("n");
    await becomes(() => tab.list("Keys"), ["k107", "k162"]);
    await filter("n", "equals", "number", "1");
    await tab.sees("No maps match.");
    await tab.click("Remove n equals 1");
    await becomes(() => tab.list("Keys"), ["k107", "k162"]);
  },

  async "table: the progress of an index is shown until its build ends"(tab) {
    let builds = { "<i>": 1200 };
    await tab.page.route("**/props?*", async (route) => {
      await route.fulfill({ json: { ...(await (await route.fetch()).json()), index_builds: builds } });
    });
    await tab.open(BUCKET);
    await tab.sees("Building the index <i>: 1,200 maps read");
    builds = undefined;
    await becomes(() => tab.page.getByText("Building the index").count(), 0);
  },

  async "table: opening the properties does not add a second poll of an index build"(tab) {
    let loads = 0;
    await tab.page.route("**/props?*", async (route) => {
      await route.fulfill({ json: { ...(await (await route.fetch()).json()), index_builds: { i: ++loads } } });
    });
    // Records the timers of polls instead of starting them.
    await tab.page.addInitScript(() => {
      const { setTimeout: start, clearTimeout: clear } = window;
      window.polls = new Set();
      window.setTimeout = (run, ...rest) => (run.name === "refresh" ? [...window.polls.add({})].at(-1) : start(run, ...rest));
      window.clearTimeout = (timer) => window.polls.delete(timer) || clear(timer);
    });
    await tab.open(BUCKET);
    await tab.sees("Building the index i");
    const before = await tab.page.locator(".properties summary").textContent();
    await tab.page.locator(".properties summary").click();
    await becomes(async () => (await tab.page.locator(".properties summary").textContent()) === before, false);
    assert.equal(await tab.page.evaluate(() => window.polls.size), 1);
  },

  async "table: with an index, plain JSON objects have columns that sort"(tab, server) {
    for (const [key, age_i] of [["a", 9], ["b", 10], ["c", 2]]) server.put("b", key, JSON.stringify({ age_i }), "--content-type", "application/json");
    server.run(["search", "create", "i", "b", "--host", server.http]);
    await tab.open("#/types/default/buckets/b");
    await tab.click("age_i");
    await becomes(() => tab.list("Keys"), ["c", "a", "b"]);
  },
};
