// A page of keys as a table, with the beginning of each value.

import { get, getData, hasCode } from "./api.js";
import { toArray } from "./bytes.js";
import { asString, outline } from "./document.js";
import { h, keyedRows, setText } from "./dom.js";
import { expiryNote } from "./expiry.js";
import { linkTo } from "./route.js";
import { changing, plural, showBytes, showInteger, showSummary, spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @typedef {import("./watch.js").State & {key: Bytes, error?: {title?: string, detail?: string}}} Listed */

export const VALUE_BYTES_MAX = 8192;

/**
 * Leaves the values out if the user may only list.
 * @param {string} path
 * @param {import("./api.js").Query} query
 * @param {AbortSignal} signal
 */
export function getWithValues(path, query, signal) {
  return getData(path, [...query, ["values", "true"], ["value_bytes_max", VALUE_BYTES_MAX]], signal).catch((error) =>
    hasCode(error, "forbidden") ? get(path, query, signal) : Promise.reject(error),
  );
}

/**
 * @param {string} type of a key
 * @param {any} value
 */
function summary(type, value) {
  if (type === "hll") return `about ${plural(value, "member")}`;
  return type === "counter" ? showInteger(value) : outline(type === "map" ? value : value.map(asString));
}

/** @param {string} text */
function line(text) {
  return showSummary(text.replace(/[\r\n]\s*/g, " ").trim() || text);
}

/** @param {Listed} listed */
export function preview({ type, value, siblings = [], too_large, error }) {
  const hint = (text = "") => h("span", { class: "hint" }, text);
  if (error) return h("span", { class: "problem" }, error.detail ?? error.title);
  if (type === null) return hint("Deleted");
  if (too_large) return hint("Too large for a preview");
  if (type !== "object") return line(summary(type, value));
  const { value: bytes = "", content_type = "binary" } = siblings.find(({ deleted }) => !deleted) ?? {};
  return typeof bytes === "string" ? line(bytes) : hint(`${spell(content_type)}, ${plural(toArray(bytes).length, "byte")}`);
}

/**
 * @param {Bytes[]} bucket with its type
 * @param {Bytes} key
 * @returns {import("./dom.js").Row<Listed>}
 */
function keyRow(bucket, key) {
  const link = h("a", { href: linkTo({ names: [...bucket, key] }) }, showBytes(key));
  const kind = h("td", { class: "kind" });
  const value = h("div", { class: "preview" });
  // In a busy bucket, all rows would flash all the time.
  const draw = changing(value, (/** @type {Listed} */ listed) => [preview(listed)], false);
  const expiry = expiryNote();
  return {
    node: h("tr", {}, h("th", { scope: "row" }, link), kind, h("td", {}, value, expiry.node)),
    show(listed) {
      const { type, siblings = [] } = listed;
      setText(kind, type === "object" && siblings.length > 1 ? plural(siblings.length, "sibling") : (type ?? ""));
      draw(listed);
      expiry.show(listed.expires_at);
    },
  };
}

/** @param {Bytes[]} bucket with its type */
export function keyTable(bucket) {
  const head = h("tr", {}, ...["Key", "Kind", "Value"].map((title) => h("th", { scope: "col" }, title)));
  const body = h("tbody");
  const node = h("table", { class: "keys", "aria-label": "Keys" }, h("thead", {}, head), body);
  const showRows = keyedRows(body, (/** @type {Listed} */ { key }) => JSON.stringify(key), ({ key }) => keyRow(bucket, key));
  /** @param {Listed[]} objects */
  function show(objects) {
    showRows(objects);
    node.hidden = objects.length === 0;
  }
  return { node, show };
}
