// Lists of names, the previews of values, and a bucket's properties.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const cells = (tab) => tab.page.locator("tbody :is(th, td)").allTextContents();

async function writeKeys(server, count) {
  const keys = Array.from({ length: count }, (_, i) => `k${100 + i}`);
  await Promise.all(keys.map((key) => fetch(`${server.origin}/buckets/b/keys/${key}`, { method: "PUT", body: "x" })));
  return keys;
}

export default {
  async "lists have a prefix and pages, and Back returns"(tab, server) {
    const keys = Array.from({ length: 105 }, (_, i) => `k+${100 + i}`);
    const write = (key) => fetch(`${server.origin}/buckets/b/keys/${encodeURIComponent(key)}`, { method: "PUT", body: "x" });
    await Promise.all(["a", ...keys, "z"].map(write));
    await tab.open();
    for (const link of ["Data", "default", "b"]) await tab.follow(link);
    await tab.page.getByLabel("Keys that begin with", { exact: true }).fill("k+");
    await tab.page.keyboard.press("Enter");
    await becomes(() => tab.list("Keys"), keys.slice(0, 100));
    await tab.follow("Next page");
    await becomes(() => tab.list("Keys"), keys.slice(100));
    await tab.page.goBack();
    await becomes(() => tab.list("Keys"), keys.slice(0, 100));
    await tab.open("#/types/nothing");
    await becomes(() => tab.page.locator("main").innerText(), /bucket type.*nothing|no such.*type/i);
  },

  async "pages turn both ways above the list, also after a reload"(tab, server) {
    const keys = await writeKeys(server, 205);
    const turn = async (name, from) => {
      const link = tab.page.getByRole("link", { name }).first();
      assert.ok((await link.boundingBox()).y < tab.page.viewportSize().height);
      await link.click();
      await becomes(() => tab.list("Keys"), keys.slice(from, from + 100));
    };
    await tab.open("#/types/default/buckets/b");
    await turn("Next page", 100);
    await turn("Next page", 200);
    await tab.page.reload();
    await turn("Previous page", 100);
    await turn("Previous page", 0);
  },

  async "Back keeps the scroll position and the focus"(tab, server) {
    await writeKeys(server, 60);
    await tab.open("#/types/default/buckets/b");
    await tab.page.getByRole("link", { name: "k140" }).focus();
    const top = await tab.page.evaluate("scrollBy(0, 70), scrollY");
    await tab.page.keyboard.press("Enter");
    await tab.button("Edit").waitFor();
    await tab.page.goBack();
    await becomes(() => tab.page.evaluate("scrollY"), top);
    assert.equal(await tab.focused(), "k140");
  },

  async "keys have previews of their values"(tab, server) {
    server.update("maps/b", "k", { update: { a_register: "<i>", b_map: { update: { n_counter: 7, s_set: { add: ["x", "y"] } } }, c_flag: true } });
    await tab.open("#/types/maps/buckets/b");
    await becomes(() => cells(tab), ["k", "<i>", "{n: 7, s: [x, y]}", "true"]);
    server.put("b", "a", "two\n  lines\n");
    server.put("b", "b", Buffer.from([0xff, 0]), "--content-type", "image/png");
    server.put("b", "c", "x".repeat(50000));
    await tab.open("#/types/default/buckets/b");
    await becomes(() => cells(tab), ["a", "object", "two lines", "b", "object", "image/png, 2 bytes", "c", "object", "Too large for a preview"]);
  },

  "a bucket shows its properties and expiry": {
    server: { settings: { OMBAK_EXPIRE_AFTER_MS_DEFAULT: "30d" } },
    async run(tab) {
      await tab.open("#/types/maps/buckets/b");
      await tab.page.getByText("Keys expire 30 days after their last write").click();
      assert.match(await tab.page.locator("dl").innerText(), /allow_mult\s+true/);
    },
  },

  "a user who may only list sees names without values or properties": {
    server: { secure: true },
    async run(tab, server) {
      server.update("sets/b", "k", { add: ["a"] });
      server.run("security grant riak_kv.list_keys on sets to reader".split(" "));
      await tab.open("#/types/sets/buckets/b");
      await tab.logIn("reader");
      await becomes(() => tab.list("Keys"), ["k"]);
      await tab.page.getByText("Properties").click();
      await tab.sees(/You do not have permission.*riak_core.get_bucket/);
    },
  },
};
