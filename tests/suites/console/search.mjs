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
    await search(tab, "age_counter:[5 TO *]");
    await tab.sees("105 hits");
    await hasKeys(tab, keys.slice(5, 105));
    await tab.follow("Next page");
    await hasKeys(tab, keys.slice(105));
    await tab.sees("{age: 109}");
    await search(tab, "age_counter:<b>");
    await tab.sees("Invalid Number: <b>");
    await tab.page.goBack();
    await hasKeys(tab, keys.slice(105));
    assert.equal(await box(tab).inputValue(), "age_counter:[5 TO *]");
    await tab.follow("All keys");
    await hasKeys(tab, keys.slice(0, 100));
  },
};
