// The search box of a bucket.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const NAME = 'a"b';
const BUCKET = `#/types/maps/buckets/${encodeURIComponent(NAME)}`;
const box = (tab) => tab.page.getByLabel("Keys whose fields match");
const hasKeys = (tab, keys) => becomes(() => tab.list("Keys"), keys);

async function search(tab, query) {
  await box(tab).fill(query);
  await box(tab).press("Enter");
}

export default {
  async "search: a query finds the keys of this bucket only, in pages, and a wrong one says why"(tab, server) {
    const keys = Array.from({ length: 110 }, (_, i) => `<k${100 + i}>`);
    const body = JSON.stringify({ writes: keys.map((key, age) => ({ key, update: { age_counter: age } })) });
    await fetch(`${server.origin}/v1${BUCKET.slice(1)}/write`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    server.update("maps/other", "stranger", { update: { age_counter: 50 } });
    await tab.open(BUCKET);
    await hasKeys(tab, keys.slice(0, 100));
    await tab.sees("Keys do not expire");
    assert.equal(await box(tab).count(), 0);

    server.run(["search", "create", "people", `maps/${NAME}`, "maps/other", "--host", new URL(server.origin).host]);
    await tab.page.reload();
    await search(tab, "age:[5 TO *]");
    await tab.sees("105 hits");
    await hasKeys(tab, keys.slice(5, 105));
    await tab.follow("Next page");
    await hasKeys(tab, keys.slice(105));
    await tab.page.getByRole("cell", { name: "109", exact: true }).waitFor();
    await search(tab, "age_counter:<b>");
    await tab.sees("Invalid Number: <b>");
    await tab.page.goBack();
    await hasKeys(tab, keys.slice(105));
    assert.equal(await box(tab).inputValue(), "age:[5 TO *]");
    await tab.follow("All keys");
    await hasKeys(tab, keys.slice(0, 100));
    await tab.open(`${BUCKET}?prefix=%3Ck10`);
    await hasKeys(tab, keys.slice(0, 10));
    await search(tab, "age:[5 TO *]");
    await hasKeys(tab, keys.slice(5, 10));
  },

  async "search: mistakes, warnings and indexing problems are shown"(tab, server) {
    const keys = Array.from({ length: 101 }, (_, i) => `k${100 + i}`);
    const body = JSON.stringify({ writes: keys.map((key) => ({ key, update: { name_register: key, photo_register: { base64: "/w==" } } })) });
    await fetch(`${server.origin}/v1${BUCKET.slice(1)}/write`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    server.update("maps/other", "stranger", { update: { photo_register: { base64: "/w==" } } });
    server.run(["search", "create", "people", `maps/${NAME}`, "maps/other", "--host", server.http]);
    await tab.open(BUCKET);
    await search(tab, "nane:k100");
    await tab.sees(/Warning: .*did you mean 'name'/);
    await tab.page.getByText("0 missing objects and 101 incomplete objects").click();
    await tab.sees(/field 'photo_register'/);
    await tab.click("Show more");
    await becomes(() => tab.list("Indexing problems"), keys);
    await search(tab, "name:k100");
    await hasKeys(tab, ["k100"]);
    assert.equal(await tab.page.getByText("Warning:").count(), 0);
  },
};
