// The keys of a bucket that has a change feed.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const BUCKET = "#/types/default/buckets/b";
const isPoll = (request) => request.url().includes("wait_ms=");
const setFeed = (server, changes_retention_ms = 3600000) => server.run(["props", "set", "default/b", JSON.stringify({ props: { changes_retention_ms } })]);
const hasKeys = (tab, keys) => becomes(() => tab.list("Keys"), keys);
const hasState = (tab, state) => becomes(() => tab.page.locator(".heading .state").textContent(), state);

async function write(server, keys, content = { value: "x" }) {
  const body = JSON.stringify({ writes: keys.map((key) => ({ key, ...content })) });
  const response = await fetch(`${server.origin}/v1${BUCKET.slice(1)}/write`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
  assert.ok((await response.json()).results.every(({ status }) => status === 204));
}

/** Keeps requests from the server, until the function that it returns is called. */
async function hold(tab, pattern) {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await tab.page.route(pattern, (route) => released.then(() => route.fallback()));
  return release;
}

export default {
  async "feed: keys come, change and go within the prefix and the page, and the user's place stays"(tab, server) {
    setFeed(server);
    const keys = Array.from({ length: 105 }, (_, i) => `k${100 + i}`);
    await write(server, keys);
    await Promise.all([tab.page.waitForRequest(isPoll), tab.open(`${BUCKET}?prefix=k`)]);
    await hasState(tab, "Live");
    const link = tab.page.getByRole("link", { name: "k150" });
    await link.focus();
    const { y } = await link.boundingBox();
    await write(server, ["a", "k100<b>", "k150", "k999"], { value: "<i>new" });
    keys.splice(1, 0, "k100<b>");
    await hasKeys(tab, keys.slice(0, 100));
    await becomes(() => tab.page.locator("tr", { has: link }).locator(".preview").textContent(), "<i>new");
    assert.equal(await tab.focused(), "k150");
    assert.ok(Math.abs((await link.boundingBox()).y - y) < 2);

    await tab.page.getByRole("link", { name: "Next page" }).first().focus();
    await write(server, keys.splice(0, 3), { delete: true });
    await hasKeys(tab, keys.slice(0, 100));
    assert.equal(await tab.focused(), "Next page");
    await Promise.all([tab.page.waitForResponse(/since=now/), tab.page.keyboard.press("Enter")]);
    await write(server, ["k0", "k500", "z"]);
    await hasKeys(tab, [...keys.slice(100), "k500", "k999"]);
  },

  async "feed: the list does not wait for a token, and misses nothing before it"(tab, server) {
    setFeed(server);
    const release = await hold(tab, /since=now/);
    await tab.open(BUCKET);
    await tab.sees("No keys.");
    await write(server, ["a"]);
    release();
    await hasKeys(tab, ["a"]);
  },

  async "feed: of a thousand changes, only one is fetched"(tab, server) {
    setFeed(server);
    const release = await hold(tab, /wait_ms=/);
    await Promise.all([tab.page.waitForRequest(isPoll), tab.open(BUCKET)]);
    const keys = Array.from({ length: 1000 }, (_, i) => `k${1000 + i}`);
    await write(server, keys);
    const answers = [];
    tab.page.on("response", (response) => response.url().includes("/changes?") && answers.push(response));
    const fetched = async () => (await Promise.all(answers.map((answer) => answer.json()))).flatMap(({ changes }) => changes.map(({ key }) => key));
    await Promise.all([tab.page.waitForResponse(/since=now/), release()]);
    await hasKeys(tab, keys.slice(0, 100));
    await write(server, ["a"]);
    await becomes(async () => (await fetched()).slice(1), ["a"]);
  },

  async "feed: the list goes on after 410 and a restart, and says when the feed is off"(tab, server) {
    setFeed(server);
    const release = await hold(tab, /wait_ms=/);
    await Promise.all([tab.page.waitForRequest(isPoll), tab.open(BUCKET)]);
    setFeed(server, 0);
    server.put("b", "a", "x");
    setFeed(server);
    await Promise.all([tab.page.waitForResponse((response) => response.status() === 410), release()]);
    await hasKeys(tab, ["a"]);
    await server.kill();
    await hasState(tab, "Reconnecting");
    await server.start();
    await hasState(tab, "Live");
    server.put("b", "b", "x");
    await hasKeys(tab, ["a", "b"]);
    setFeed(server, 0);
    await hasState(tab, "Not live");
  },

  async "feed: a hidden tab and a view that was left end their poll"(tab, server) {
    setFeed(server);
    const begins = (action) => Promise.all([tab.page.waitForRequest(isPoll), action()]);
    const ends = (action) => Promise.all([tab.page.waitForEvent("requestfailed", isPoll), action()]);
    await begins(() => tab.open(BUCKET));
    await ends(() => tab.hide(true));
    await write(server, ["a"]);
    await begins(() => tab.hide(false));
    await hasKeys(tab, ["a"]);
    await ends(() => tab.follow("Data"));
  },

  "feed: a user who may only list has live names, and is refused the values once": {
    server: { secure: true },
    async run(tab, server) {
      setFeed(server);
      server.run("security grant riak_kv.list_keys on default to reader".split(" "));
      let refusals = 0;
      tab.page.on("response", (response) => response.status() === 403 && response.url().includes("values=") && refusals++);
      await tab.open(BUCKET);
      await Promise.all([tab.page.waitForRequest(isPoll), tab.logIn("reader")]);
      server.put("b", "a", "x");
      await hasKeys(tab, ["a"]);
      assert.equal(refusals, 1);
    },
  },

  async "feed: a bucket without one is read by List"(tab, server) {
    tab.page.on("request", (request) => request.url().includes("/changes") && tab.faults.push(request.url()));
    await tab.open(BUCKET);
    await tab.sees("No keys.");
    await write(server, ["a"]);
    await tab.click("List");
    await hasKeys(tab, ["a"]);
    await hasState(tab, "Not live: the bucket has no change feed");
  },
};
