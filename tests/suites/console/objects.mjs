// Plain objects and their siblings.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { becomes } from "./browser.mjs";

const CART = ["plain/carts", "alice"];
const card = (tab, text) => tab.page.getByRole("listitem").filter({ hasText: text });
const values = (server) => server.siblings(...CART).map(({ value }) => value).sort();

function createType(server) {
  server.run(["bucket-type", "create", "plain"]);
  server.run(["bucket-type", "activate", "plain"]);
}

export default {
  async "siblings stand side by side, and one is kept with its bytes and metadata"(tab, server) {
    createType(server);
    const metadata = "--content-type image/png --meta by=phone --index n_int=9007199254740993 --link shops/one/at";
    server.put(...CART, Buffer.from([0xff, 0, 13, 10]), ...metadata.split(" "));
    const [kept] = server.siblings(...CART);
    await tab.openKey(...CART);
    await tab.sees("by = phone");
    server.put(...CART, "milk");
    const [left, right] = [await card(tab, "Sibling 1").boundingBox(), await card(tab, "Sibling 2").boundingBox()];
    assert.ok(left.y === right.y && left.x + left.width <= right.x);

    await tab.click("Keep this one", card(tab, "hex ff 00 0d 0a"));
    await tab.answer("Keep");
    const timeless = (sibling) => ({ ...sibling, last_modified_us: 0, last_modified: 0, vtag: 0 });
    assert.deepEqual(server.siblings(...CART).map(timeless), [timeless(kept)]);
  },

  async "a merge or delete covers the siblings that were shown, and no later one"(tab, server) {
    createType(server);
    server.put(...CART, "milk");
    server.put(...CART, "tea");
    await tab.openKey(...CART);
    await tab.click("Merge into this one", card(tab, "milk"));
    server.put(...CART, "rice");
    await tab.sees("3 siblings");
    await tab.answer("Save", ["Value", "milk\ntea"]);
    assert.deepEqual(values(server), ["milk\ntea", "rice"]);

    await tab.sees("2 siblings");
    await tab.click("Delete key");
    server.put(...CART, "salt");
    await tab.answer("Delete");
    assert.deepEqual(values(server).filter(Boolean), ["salt"]);

    await tab.click("Keep this one", card(tab, "has deleted the object"));
    await tab.answer("Keep");
    await tab.sees("This key does not exist");
  },

  async "a large value is cut for display, but downloaded and edited whole"(tab, server) {
    const value = `${"0123456789".repeat(10000)}end`;
    server.put("notes", "long", value);
    await tab.openKey("default/notes", "long");
    await tab.sees("100,003 bytes in all");
    assert.ok((await tab.page.locator("pre").textContent()).length < 5000);
    const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.click("Download")]);
    assert.ok(readFileSync(await download.path(), "utf8") === value);
    assert.equal(download.suggestedFilename(), "long");
    await tab.click("Show all");
    assert.ok((await tab.dialog.locator("pre").textContent()) === value);
    await tab.answer("Close");
    await tab.click("Edit");
    await tab.answer("Save", ["Content type", "text/csv"]);
    await becomes(() => server.siblings("notes", "long").map((now) => [now.value === value, now.content_type]), [[true, "text/csv"]]);
  },

  async "JSON is indented with its numbers and order, and stored as it is typed"(tab, server) {
    const json = '{"b":9007199254740993,"2":[1.0,1e999,{ }],"b":"\\u0041\\", [ ]"}';
    const indented = '{\n  "b": 9007199254740993,\n  "2": [\n    1.0,\n    1e999,\n    {}\n  ],\n  "b": "\\u0041\\", [ ]"\n}';
    server.put("b", "k", json, "--content-type", "application/json");
    await tab.openKey("default/b", "k");
    assert.equal(await tab.page.locator("pre").textContent(), indented);
    await tab.click("Edit");
    assert.equal(await tab.dialog.locator("textarea").inputValue(), json);
    await tab.click("Indent JSON");
    await tab.answer("Save");
    assert.equal(server.siblings("b", "k")[0].value, indented);
  },

  async "invalid JSON is saved only after a warning"(tab, server) {
    server.put("b", "k", "{}", "--content-type", "application/ld+json");
    await tab.openKey("default/b", "k");
    await tab.click("Edit");
    await tab.enter(["Value", '{"a":1,']);
    await tab.isRefused("Save", "Save it anyway");
    assert.equal(server.siblings("b", "k")[0].value, "{}");
    await tab.tick("Save it anyway");
    await tab.answer("Save");
    assert.equal(server.siblings("b", "k")[0].value, '{"a":1,');
  },

  async "differences between siblings are marked, even far into long values"(tab, server) {
    createType(server);
    const cart = (item, count) => JSON.stringify({ item, note: "milk or tea ".repeat(1000), count });
    server.put(...CART, cart("milk", 1));
    server.put(...CART, cart("tea", 1), "--meta", "by=phone");
    server.put(...CART, cart("<i>", 2));
    await tab.openKey(...CART);
    const marks = async () => (await tab.page.locator("mark").allTextContents()).sort();
    await becomes(marks, ["1", "1", "2", "<i>", "by = phone", "milk", "tea"]);
  },

  async "an image is shown, and downloaded under the name of its key"(tab, server) {
    const png = await tab.page.screenshot({ clip: { x: 0, y: 0, width: 30, height: 20 } });
    server.put("b", "photo.png", png, "--content-type", "image/png");
    await tab.openKey("default/b", "photo.png");
    const image = tab.page.getByRole("img", { name: "30 × 20" });
    assert.deepEqual(await image.evaluate((canvas) => [...canvas.getContext("2d").getImageData(29, 19, 1, 1).data]), [255, 255, 255, 255]);
    const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.click("Download")]);
    assert.equal(download.suggestedFilename(), "photo.png");
  },
};
