// The lists of `ombak top`, on the health page.

import { get, hasCode } from "./api.js";
import { fill, h, messageOf } from "./dom.js";
import { sleep, whileVisible } from "./live.js";
import { linkTo } from "./route.js";
import { changing, duration, short, showSummary, size } from "./show.js";

/**
 * @typedef {{bucket: string, key?: string, atomix: boolean, per_second: number}} Busy
 * @typedef {object} Top
 * @property {{door: string, request: string, per_second: number, errors_per_second: number, p99_us: number}[]} requests
 * @property {{per_second: number, p99_us: number | null} | null} syncs
 * @property {Busy[]} busiest_buckets
 * @property {Busy[]} busiest_keys
 * @property {number} undercount_per_second
 * @property {{address: string | null, user: string | null, door: string, connections: number, per_second: number}[]} clients
 * @property {{seconds: number, door: string, request: string, client: string | null, user: string | null, bucket: string | null, waits_for_durability: boolean}[]} running
 * @property {{buckets: {bucket: string, bytes: number}[], other_bytes: number, unflushed_bytes: number} | null} disk
 * @property {{name: string, seconds: number | null, count: number | null}[]} background
 * @property {string[]} notes
 */

/** Counting requests costs the server some CPU time, so the page pauses between samples. */
const PAUSE_MS = 2000;
const PATIENCE_MS = 15000;

/** @param {Busy} busy */
const bucketOf = ({ bucket, atomix }) => (atomix ? `Atomix map ${bucket}` : linked(bucket));

/** @typedef {string | {text: string, href: string}} Cell */

/**
 * A link to a bucket or key, unless the server has shortened the names or escaped some of their bytes.
 * @param {string} bucket with its type
 * @param {string} [key]
 * @returns {Cell}
 */
function linked(bucket, key) {
  const text = key ?? bucket;
  const names = [...bucket.split(/\/(.*)/s, 2), ...(key === undefined ? [] : [key])];
  return names.some((name) => /\\x[0-9a-f]{2}|\.\.\. \(\d+ bytes\)$/.test(name)) ? text : { text, href: linkTo({ names }) };
}

/** @type {{title: string, columns: string[], rows: (top: Top) => Cell[][] | undefined}[]} */
const LISTS = [
  {
    title: "Busiest buckets",
    columns: ["Requests/s", "Bucket"],
    rows: (top) => top.busiest_buckets.map((busy) => [short(busy.per_second), bucketOf(busy)]),
  },
  {
    title: "Busiest keys",
    columns: ["Requests/s", "Bucket", "Key"],
    rows: (top) => top.busiest_keys.map((busy) => [short(busy.per_second), bucketOf(busy), busy.atomix ? (busy.key ?? "") : linked(busy.bucket, busy.key)]),
  },
  {
    title: "Clients",
    columns: ["Requests/s", "Address", "User", "Connections"],
    rows: (top) => top.clients.map((it) => [short(it.per_second), it.address ?? "", it.user ?? "", `${it.connections} ${it.door}`]),
  },
  {
    title: "Longest running requests",
    columns: ["Age", "Request", "Client", "User"],
    rows: (top) =>
      top.running.map((it) => {
        const request = [it.door, it.request, it.bucket, it.waits_for_durability && "(syncing)"].filter(Boolean).join(" ");
        return [duration(it.seconds), request, it.client ?? "", it.user ?? ""];
      }),
  },
  {
    title: "Largest buckets",
    columns: ["Estimate", "Bucket"],
    rows: ({ disk }) =>
      disk?.buckets
        .map(({ bytes, bucket }) => [size(bytes), linked(bucket)])
        .concat([
          [size(disk.other_bytes), "Other data"],
          [size(disk.unflushed_bytes), "Write-ahead log"],
        ]),
  },
  {
    title: "Background work",
    columns: ["Age or count", "Work"],
    rows: (top) => top.background.map(({ name, seconds, count }) => [seconds === null ? short(count ?? 0) : duration(seconds), name]),
  },
  {
    title: "Most frequent requests",
    columns: ["Requests/s", "Request", "Errors/s", "99th percentile"],
    rows: (top) =>
      top.requests.map((it) => [short(it.per_second), `${it.door} ${it.request}`, short(it.errors_per_second), duration(it.p99_us / 1e6)]),
  },
  {
    title: "Disk syncs",
    columns: ["Syncs/s", "99th percentile"],
    rows: ({ syncs }) => (syncs ? [[short(syncs.per_second), syncs.p99_us === null ? "" : duration(syncs.p99_us / 1e6)]] : undefined),
  },
];

/** @param {Cell} cell */
function showCell(cell) {
  return typeof cell === "string" ? cell && showSummary(cell) : h("a", { href: cell.href }, showSummary(cell.text));
}

/** @param {(typeof LISTS)[number]} list */
function card({ title, columns, rows }) {
  const content = h("div", { tabindex: 0 });
  const show = changing(
    content,
    (/** @type {Cell[][] | null} */ lines) => {
      if (!lines?.length) return [h("p", { class: "hint" }, lines ? "None" : "Unknown")];
      const head = h("tr", {}, ...columns.map((column) => h("th", { scope: "col" }, column)));
      const body = lines.map((cells) => h("tr", {}, ...cells.map((cell) => h("td", {}, showCell(cell)))));
      return [h("table", {}, h("thead", {}, head), h("tbody", {}, ...body))];
    },
    false,
  );
  const node = h("section", { class: "card", "aria-label": title }, h("h2", {}, title), content);
  return { node, draw: (/** @type {Top} */ top) => show(rows(top) ?? null) };
}

/** @param {AbortSignal} signal */
export function topLists(signal) {
  const cards = LISTS.map(card);
  const lists = h("div", { class: "top", hidden: true }, ...cards.map(({ node }) => node));
  const notes = h("p", { class: "hint" });
  whileVisible(signal, async (visible) => {
    while (!visible.aborted) {
      try {
        /** @type {Top} */
        const top = await get("/top", [], AbortSignal.any([visible, AbortSignal.timeout(PATIENCE_MS)]));
        for (const { draw } of cards) draw(top);
        const undercount = top.undercount_per_second > 0 && `Rates may be up to ${short(top.undercount_per_second)}/s too low.`;
        fill(notes, [undercount, ...top.notes].filter(Boolean).join(" "));
        lists.hidden = false;
      } catch (error) {
        if (visible.aborted) return;
        lists.hidden = true;
        fill(notes, `The busiest keys and clients cannot be shown. ${messageOf(error)}`);
        if (hasCode(error, "forbidden")) return;
      }
      await sleep(PAUSE_MS);
    }
  });
  return h("div", { class: "activity" }, notes, lists);
}
