// Documents, between the page and the TypeScript library. Also writes whose response is slow or lost.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const { Decimal, Ombak, increment } = await import(process.env.LIBRARY);
const KEY = ["maps/b", "k"];
const KEY_URL = /\/keys\/k\?/;

/** Passes the next writes to the server, and drops their responses. */
function loseResponses(tab, count) {
  return tab.page.route(KEY_URL, async (route) => {
    if (route.request().method() !== "POST" || count-- <= 0) return route.fallback();
    await route.fetch();
    await route.abort("connectionreset");
  });
}

export default {
  async "documents: a library reads what the console has made of its values"(tab, server) {
    const maps = new Ombak(server.origin).maps("b");
    const untouched = { $ref: null, exact: new Decimal("0.10000000000000000000001"), photo: Uint8Array.of(52, 50) };
    await maps.put("k", { ...untouched, credit: 50, due: new Date(0), lines: [1, { a: "b" }], price: 9.5, version: "1.9", zip: "80571" });
    await maps.update("k", { credit: increment(-30) });
    await tab.openKey(...KEY);
    await becomes(() => tab.list("Fields of k"), ["$ref", "credit", "due", "exact", "lines", "photo", "price", "version", "zip"]);
    const shown = await Promise.all(["number credit", "number exact", "list lines", "string zip"].map((field) => tab.value(field)));
    assert.deepEqual(shown, ["20", "0.10000000000000000000001", "[1, {a: b}]", "80571"]);
    for (const [name, ...controls] of [
      ["credit", ["Value", "100"]],
      ["version", ["Value", "1.10"]],
      ["due", ["Value", "2030-01-31T13:00:00+01:00"]],
      ["lines", ["Value", "[9007199254740993]"]],
      ["zip", ["Type", "number"], ["Value", "80571"]],
      ["exact"],
      ["photo"],
    ]) {
      await tab.click(`Edit ${name}`);
      await tab.answer("Save", ...controls);
    }
    await tab.click("Add an amount to price");
    await tab.answer("Add", ["Amount", "0.25"]);
    await tab.click("Edit as JSON");
    await tab.answer("Save");
    const edited = { credit: 100, due: new Date("2030-01-31T12:00Z"), lines: [9007199254740993n], price: 9.75, version: "1.10", zip: 80571 };
    assert.deepEqual((await maps.get("k")).value, { ...untouched, ...edited });
  },

  async "documents: fields that share a name have one row"(tab, server) {
    server.update(...KEY, { update: { a_counter: 7, a_set: { add: ["x"] }, a_map: { update: { n_register: "in" } } } });
    await tab.openKey(...KEY);
    await becomes(() => tab.value("string n"), "in");
    assert.deepEqual([await tab.list("Fields of k"), await tab.value("siblings a"), await tab.list("Members of a")], [["a"], "7", ["x"]]);
    await tab.click("Remove field a");
    await tab.answer("Remove");
    assert.deepEqual(server.fetch(...KEY), {});
  },

  async "documents: a new field needs a new name, and its dialog opens once"(tab, server) {
    server.update(...KEY, { update: { a_register: "kept" } });
    await tab.open("/#/types/maps/buckets/b/keys/k/");
    await tab.button("Add field to k").evaluate((add) => [add.click(), add.click()]);
    assert.equal(await tab.page.locator("dialog").count(), 1);
    await tab.isRefused("Add", "Enter a name");
    await tab.enter(["Field name", "a"]);
    await tab.isRefused("Add", "already exists");
    assert.deepEqual(server.fetch(...KEY), { a_register: "kept" });
  },

  async "documents: a switch writes what the user has asked for"(tab, server) {
    server.update(...KEY, { update: { on_flag: true } });
    await new Ombak(server.origin).maps("b").update("k", { on: false });
    await tab.openKey(...KEY);
    await tab.page.getByRole("switch", { checked: false }).waitFor();
    await tab.hide(true);
    server.update(...KEY, { update: { on_flag: true } });
    const written = tab.page.waitForResponse((response) => response.status() === 204);
    await tab.page.getByRole("switch").click();
    await written;
    assert.deepEqual(server.fetch(...KEY), { on_flag: true });
  },

  async "documents: a write whose response is lost is applied once, also if the user repeats it"(tab, server) {
    server.update(...KEY, { update: { n_counter: 0 } });
    await tab.openKey(...KEY);
    await loseResponses(tab, 1);
    await tab.click("Add an amount to n");
    await tab.answer("Add", ["Amount", "1"]);
    await loseResponses(tab, 3);
    await tab.click("Add an amount to n");
    await tab.enter(["Amount", "10"]);
    await tab.isRefused("Add", "may or may not have been made");
    await tab.answer("Add");
    await tab.sees("had already made this change");
    assert.deepEqual(server.fetch(...KEY), { n_counter: 11 });
  },

  async "documents: a write that is on its way cannot be cancelled"(tab, server) {
    server.update(...KEY, { update: { n_counter: 0 } });
    await tab.openKey(...KEY);
    await tab.click("Add an amount to n");
    const held = new Promise((resolve) => tab.page.route(KEY_URL, resolve, { times: 1 }));
    await tab.click("Add", tab.dialog);
    const route = await held;
    await tab.button("Cancel").dispatchEvent("click");
    for (const key of ["Escape", "Escape"]) await tab.page.keyboard.press(key);
    assert.ok(await tab.dialog.isVisible());
    await route.fallback();
    await tab.dialog.waitFor({ state: "detached" });
    assert.deepEqual(server.fetch(...KEY), { n_counter: 1 });
  },

  async "documents: a delete says when a sibling survives"(tab, server) {
    server.run(["props", "set", "b", '{"props": {"allow_mult": true}}']);
    const put = (body) => fetch(`${server.origin}/buckets/b/keys/k`, { method: "PUT", body });
    await put("seen");
    await tab.openKey("default/b", "k");
    await tab.click("Delete key");
    await put("unseen");
    await tab.answer("Delete");
    await tab.sees("The key still exists");
  },
};
