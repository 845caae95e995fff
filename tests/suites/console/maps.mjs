// The sidebar, the layout of wide tables, expiry times, and editing a map as JSON.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

export default {
  async "maps: the sidebar leads to a table that fills the window and keeps its scrollbars in view"(tab, server) {
    const update = Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`field${i}_counter`, 1e12]));
    const body = JSON.stringify({ writes: Array.from({ length: 100 }, (_, i) => ({ key: `k${100 + i}`, update })) });
    await fetch(`${server.origin}/v1/types/maps/buckets/wide/write`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    server.update("maps/<i>", "k", { update: { n_counter: 1 } });
    await tab.page.setViewportSize({ width: 1920, height: 1000 });
    await tab.open("#/types");
    const sidebar = tab.page.getByLabel("Sidebar");
    await sidebar.getByText("maps").click();
    await becomes(() => sidebar.getByRole("link").allTextContents(), ["<i>", "wide"]);
    await tab.follow("wide");
    await becomes(() => sidebar.locator("[aria-current=true]").allTextContents(), ["wide"]);
    await tab.sees("k100");
    const table = tab.page.locator(".scrolling");
    const { y, width, height } = await table.boundingBox();
    assert.ok(width > 1550 && height > 500 && y + height <= 1000, `${width} by ${height} at ${y}`);
    await table.evaluate((node) => node.scrollTo(300, node.scrollHeight));
    await tab.follow("k199");
    await tab.sees("Edit as JSON");
    await tab.page.goBack();
    await becomes(() => table.evaluate((node) => node.scrollLeft === 300 && node.scrollTop > 1000), true);
  },

  async "maps: lists and keys show when they expire"(tab, server) {
    const times = () => tab.page.locator("time").evaluateAll((all) => all.map((time) => time.dateTime));
    server.run(["props", "set", "maps/b", '{"props": {"expire_at_field": "until_register"}}']);
    server.update("maps/b", "a", { update: { until_register: "2999-01-01T00:00:00Z" } });
    server.update("maps/b", "b", { update: { n_counter: 1 } });
    await tab.open("#/types/maps/buckets/b");
    await tab.sees("Keys expire at the time in until");
    await becomes(times, ["2999-01-01T00:00:00.000Z"]);
    await tab.follow("a");
    await tab.sees(/Expires .*299/);
    server.update("maps/b", "a", { remove: "until_register" });
    await becomes(times, []);
  },

  async "maps: editing JSON keeps all digits, and overwrites no change that the user has not seen"(tab, server) {
    server.update("maps/b", "k", { update: { n_counter: 1, old_flag: true } });
    await tab.openKey("maps/b", "k");
    await tab.click("Edit as JSON");
    assert.deepEqual(JSON.parse(await tab.dialog.getByLabel("Fields").inputValue()), { n: 1, old: true });
    await tab.enter(["Fields", "{"]);
    await tab.isRefused("Save", "not valid JSON");
    await tab.enter(["Fields", '{"n": {"$time": 1}}']);
    await tab.isRefused("Save", "RFC 3339");
    await tab.enter(["Fields", '{"n": 9007199254740993}']);
    for (const n_counter of [2, 3]) {
      server.update("maps/b", "k", { update: { n_counter: 1 } });
      await tab.isRefused("Save", "another client has changed");
      await tab.isRefused("Save", "To continue");
      assert.deepEqual(server.fetch("maps/b", "k"), { n_counter, old_flag: true });
      await tab.tick("Overwrite the other change");
    }
    await tab.answer("Save");
    assert.deepEqual(server.fetch("maps/b", "k"), { n_counter: 9007199254740992 });
    await becomes(() => tab.value("number n"), "9,007,199,254,740,993");

    await tab.click("Edit as JSON");
    await tab.dialog.waitFor();
    server.client(["del", "maps/b", "k"]);
    await tab.isRefused("Save", "has been deleted");
    assert.deepEqual(server.keys("maps/b"), []);
  },
};
