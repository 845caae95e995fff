// Health, lists, the keyboard, and a server that goes away.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { becomes } from "./browser.mjs";

const ALICE = ["maps/users", "alice"];

export default {
  async "an empty server shows a command and a button that write the first map"(tab, server) {
    await tab.open();
    execSync(await tab.page.locator("pre").textContent(), { stdio: "pipe", env: { PATH: process.env.PATH } });
    await tab.sees("Data has arrived");
    assert.equal(await tab.page.getByText("There is no data").count(), 0);
    for (const link of ["Data has arrived. Open users", "alice"]) await tab.follow(link);
    await becomes(() => tab.value("string city"), "Denpasar");
    const written = server.fetch(...ALICE);
    await tab.click("Delete key");
    await tab.answer("Delete");
    await tab.follow("Health");
    await tab.click("Write it for me");
    await becomes(() => tab.value("number visits"), "1");
    assert.deepEqual(server.fetch(...ALICE), written);
  },

  async "the charts show requests and their latency"(tab, server) {
    await tab.open();
    await tab.sees(/^Ready$/);
    const busy = () => {
      server.update("counters/c", "k", 1);
      return tab.page.locator("main").innerText();
    };
    await becomes(busy, /Protocol Buffers [\d.]*[1-9][\d.]*\/s[^]*Median [\d.]+ [µm]?s/);
    for (const series of ["pbc", "p99"]) assert.match(await tab.page.locator(`path.${series}`).getAttribute("d"), /^M[\d.]+ [\d.]+/);
  },

  async "rates and percentiles come from the change of the totals, and a restart leaves a gap"(tab) {
    const status = (count, errors, counts) => ({
      requests: [{ door: "pbc", count, errors }],
      latency: counts.map((count, i) => ({ up_to_seconds: 2 ** i, count })),
    });
    const [early, late] = [status(1000, 1, [1000, 1000, 1000]), status(1100, 5, [1025, 1075, 1100])];
    await tab.open();
    const between = (...args) => tab.page.evaluate(async (args) => (await import("/console/status.js")).between(...args), args);
    assert.deepEqual(await between(early, late, 2), { pbc: 50, http: 0, grpc: 0, errors: 2, p50: 1.5, p95: 3.6, p99: 3.92 });
    assert.deepEqual(await between(late, late, 1), { pbc: 0, http: 0, grpc: 0, errors: 0, p50: undefined, p95: undefined, p99: undefined });
    assert.deepEqual(await between(late, early, 1), {});
  },

  async "health has memory, disk and connections"(tab) {
    await tab.open();
    const resources = () => tab.page.getByLabel("Resources").textContent();
    await becomes(resources, /^Memory[\d.]+ [MG]iBData on disk[\d.]+ \w+Free on disk[\d.]+ .iB of [\d.]+ .iBConnections[1-9]\d*$/);
  },

  async "health lists the busiest keys as text, the clients and the largest buckets"(tab, server) {
    const key = "<img src=x>";
    server.put("photos", "large", randomBytes(40000).toString("hex"));
    await tab.open();
    const list = (title) => tab.page.getByLabel(title).innerText();
    const busy = () => {
      server.update("counters/c", key, 1);
      return list("Busiest keys");
    };
    await becomes(busy, /counters\/c\s+<img src=x>/);
    assert.equal(await tab.page.locator(".top img").count(), 0);
    await becomes(() => list("Clients"), /127\.0\.0\.1\s+\d+ http/);
    await becomes(() => list("Largest buckets"), /KiB\s+default\/photos/);
    await becomes(() => busy().then(() => tab.page.getByRole("link", { name: key }).getAttribute("href", { timeout: 100 })), /keys\/%3Cimg/);
  },

  "health hides the busiest keys from a user who lacks a permission": {
    server: { secure: true },
    async run(tab) {
      await tab.open();
      await tab.logIn("reader");
      await tab.sees(/busiest keys and clients cannot be shown.*riak_kv.list_buckets/);
      assert.equal(await tab.page.getByLabel("Busiest keys").isVisible(), false);
    },
  },

  async "the keyboard alone reaches a map, edits it and removes from it"(tab, server) {
    server.update(...ALICE, { update: { name_register: "Alice", old_counter: 1 } });
    const { keyboard } = tab.page;
    const activate = async (label) => {
      await becomes(() => keyboard.press("Tab").then(() => tab.focused()), label);
      assert.equal(await tab.page.evaluate(() => getComputedStyle(document.activeElement).outlineStyle), "solid");
      await keyboard.press("Enter");
    };
    await tab.open("#/types");
    for (const label of ["maps", "users", "alice", "Edit name"]) await activate(label);
    assert.equal(await tab.focused(), "Value");
    await keyboard.press("End");
    await keyboard.type(" B\n");
    await becomes(() => tab.focused(), "Edit name");
    await activate("Remove field old");
    await becomes(() => tab.focused(), "Cancel");
    await keyboard.press("Escape");
    await becomes(() => tab.focused(), "Remove field old");
    await keyboard.press("Space");
    await tab.dialog.waitFor();
    await activate("Remove");
    await becomes(() => tab.focused(), "Fields of alice");
    assert.deepEqual(server.fetch(...ALICE), { name_register: "Alice B" });
  },

  async "the focus stays in the map if a field disappears behind its dialog"(tab, server) {
    server.update(...ALICE, { update: { name_register: "Alice", old_counter: 1 } });
    await tab.openKey(...ALICE);
    await tab.click("Remove field old");
    await tab.dialog.waitFor();
    server.update(...ALICE, { remove: "old_counter" });
    await becomes(() => tab.list("Fields of alice"), ["name"]);
    await tab.page.keyboard.press("Escape");
    await becomes(() => tab.focused(), "Fields of alice");
  },

  async "a hidden tab and a view that was left give up their watch"(tab, server) {
    const watches = new Set();
    tab.page.on("request", (request) => request.url().endsWith("/watch") && watches.add(request));
    tab.page.on("requestfailed", (request) => watches.delete(request));
    await tab.openKey(...ALICE);
    await becomes(() => watches.size, 1);
    await tab.hide(true);
    await becomes(() => watches.size, 0);
    server.update(...ALICE, { update: { visits_counter: 1 } });
    await tab.hide(false);
    await becomes(() => tab.value("number visits"), "1");
    await tab.follow("Data");
    await becomes(() => watches.size, 0);
  },

  async "the console says that the server is away, and recovers when it returns"(tab, server) {
    server.update(...ALICE, { update: { visits_counter: 1 } });
    await tab.openKey(...ALICE);
    await becomes(() => tab.value("number visits"), "1");
    await server.kill();
    await tab.sees("The server is not responding. Retrying automatically.");
    await tab.click("Add 1 to visits");
    await tab.sees("may or may not have been made");
    await server.start();
    server.update(...ALICE, { update: { visits_counter: 10 } });
    await becomes(() => tab.value("number visits"), "11");
    await becomes(async () => (await tab.page.getByRole("alert").allTextContents()).join(""), "");

    await server.kill();
    await tab.follow("users");
    await tab.page.locator("main .card").getByText("The server is not responding").waitFor();
    await server.start();
    await becomes(() => tab.list("Keys"), ["alice"]);
  },
};
