// The sidebar, which lists the bucket types and the first buckets of each open type.

import { get, pathOf } from "./api.js";
import { fill, h, keyedRows } from "./dom.js";
import { grantedBuckets } from "./granted.js";
import { loader } from "./live.js";
import { linkTo, parseRoute } from "./route.js";
import { showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

const NAMES_MAX = 50;
/** A narrower window has no room for the sidebar. */
const WIDE = matchMedia("(min-width: 60rem)");

/** @param {Bytes[]} names a bucket type, and perhaps a bucket */
function isCurrent(names) {
  return pathOf(parseRoute(location.hash)?.names.slice(0, names.length) ?? []) === pathOf(names);
}

/** @param {Bytes[]} names a bucket with its type */
function bucketRow(names) {
  const link = h("a", { href: linkTo({ names }) }, showBytes(names[1]));
  return { node: h("li", {}, link), show: () => link.setAttribute("aria-current", String(isCurrent(names))) };
}

/**
 * A list of the types, or of the buckets of one type.
 * @param {Bytes[]} above
 * @param {AbortSignal} signal
 * @param {(name: Bytes) => import("./dom.js").Row<Bytes>} makeRow
 */
function nameList(above, signal, makeRow) {
  const level = above.length ? "buckets" : "types";
  const list = h("ul");
  const empty = h("p", { class: "hint", hidden: true }, "No buckets");
  const more = h("a", { href: linkTo({ names: above }), hidden: true }, `All ${level}…`);
  const showRows = keyedRows(list, (/** @type {Bytes} */ name) => JSON.stringify(name), makeRow);
  const { problem, refresh } = loader(signal, async () => {
    const page = await get(`${pathOf(above)}/${level}`, [["limit", NAMES_MAX]], signal);
    showRows(page.buckets ?? page.types.map((/** @type {{name: Bytes}} */ type) => type.name));
    more.hidden = page.next === null;
    empty.hidden = level === "types" || list.hasChildNodes() || page.next !== null;
  });
  return { node: h("div", {}, list, empty, more, problem), refresh };
}

/**
 * Listing buckets can be expensive, so only the current type and those that the user opens are listed.
 * @param {Bytes} type
 * @param {AbortSignal} signal
 */
function typeRow(type, signal) {
  const buckets = nameList([type], signal, (bucket) => bucketRow([type, bucket]));
  const details = h("details", {}, h("summary", {}, showBytes(type)), buckets.node);
  details.addEventListener("toggle", () => details.open && buckets.refresh());
  function show() {
    if (details.open) buckets.refresh();
    else details.open = isCurrent([type]);
  }
  return { node: h("li", {}, details), show };
}

/**
 * @param {HTMLElement} node
 * @param {AbortSignal} signal of the login
 */
export function followBuckets(node, signal) {
  const types = nameList([], signal, (type) => typeRow(type, signal));
  fill(node, h("h2", {}, "Buckets"), grantedBuckets(signal), types.node);
  let shownBucket = "";
  function show() {
    const names = parseRoute(location.hash)?.names;
    node.hidden = !names || !WIDE.matches;
    // Moving within a bucket that is already listed changes nothing here.
    const bucket = pathOf(names?.slice(0, 2) ?? []);
    if (node.hidden || (bucket === shownBucket && node.querySelector("[aria-current=true]"))) return;
    shownBucket = bucket;
    types.refresh();
  }
  window.addEventListener("hashchange", show, { signal });
  WIDE.addEventListener("change", show, { signal });
  signal.addEventListener("abort", () => (fill(node).hidden = true));
  show();
}
