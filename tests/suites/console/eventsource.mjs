// Event streams in npm's `eventsource` and in the browser, on the store that the environment names.

import { createRequire } from "node:module";
import { becomes } from "./browser.mjs";

const require = createRequire(import.meta.url);
const store = Object.fromEntries(Object.entries(process.env).filter(([name]) => /^OMBAK_(STORE$|CASSANDRA_)/.test(name)));
if (store.OMBAK_STORE === "cassandra") store.OMBAK_CASSANDRA_KEYSPACE = `eventsource_${process.pid}`;

/** Records the events of a feed and a watch. This function also runs in the browser. */
function subscribe({ bucket, Source = globalThis.EventSource, options }) {
  const sources = [`${bucket}/changes?since=now&prefix=k`, `${bucket}/keys/k1/watch`].map((url) => new Source(url, options));
  const seen = { opened: 0, keys: {}, type: undefined, messages: 0 };
  sources[0].addEventListener("change", ({ data }) => (seen.keys[JSON.parse(data).key] = true));
  sources[1].addEventListener("state", ({ data }) => (seen.type = JSON.parse(data).type));
  for (const source of sources) Object.assign(source, { onopen: () => seen.opened++, onmessage: () => seen.messages++ });
  return { sources, seen };
}

export default {
  "eventsource: versions 4 and 5 and the browser miss nothing that is written while they reconnect": {
    server: { settings: store },
    async run(tab, server) {
      server.run(["props", "set", "default/b", '{"props": {"changes_retention_ms": 3600000}}']);
      const bucket = `${server.origin}/v1/types/default/buckets/b`;
      let isOffline = false;
      const options = { fetch: (...request) => (isOffline ? Promise.reject(new Error("offline")) : fetch(...request)) };
      await tab.open("#/");
      const browser = await tab.page.evaluateHandle(subscribe, { bucket });
      const clients = [4, 5].map((version) => subscribe({ bucket, Source: require(`eventsource${version}`).EventSource, options }));
      const read = async () => [...clients.map(({ seen }) => seen), await browser.evaluate(({ seen }) => seen)];
      const allSee = (expected) => becomes(read, Array(3).fill({ ...expected, messages: 0 }));
      try {
        await allSee({ opened: 2, keys: {}, type: null });
        isOffline = true;
        await server.kill();
        await server.start();
        server.put("b", "k1", "x");
        // With Cassandra, `since=now` includes recent changes. Wait until that can no longer hide a lost token.
        const page = async (query) => (await fetch(`${bucket}/changes?${query}`)).json();
        const { next } = await page("since=now");
        server.put("b", "k2", "x");
        await becomes(async () => (await page(`since=${next}`)).changes.some(({ key }) => key === "k2"), true);
        isOffline = false;
        await allSee({ opened: 4, keys: { k1: true, k2: true }, type: "object" });
      } finally {
        for (const source of clients.flatMap(({ sources }) => sources)) source.close();
      }
    },
  },
};
