// Shows a page of maps as a table with one column per field.

import { splitField } from "./bytes.js";
import { button, fill, h, keyedRows } from "./dom.js";
import { showExpiry } from "./expiry.js";
import { keyTable, preview, previewField } from "./previews.js";
import { linkTo } from "./route.js";
import { changing, showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Listed } from "./previews.js" */
/** @import { Route } from "./route.js" */
/** @typedef {{fields: string[], hasOthers: boolean, hasExpiry: boolean}} Columns */

const COLUMNS_MAX = 20;
const KEY_FIELD = "_yz_rk";
/** Single-valued fields whose names can be written in the `sort` parameter. */
const SORTABLE = /^(?!base64:)[^\s,({]*_(counter|register|flag)$/;

/**
 * @param {Listed} listed
 * @returns {Record<string, unknown> | undefined} nothing if the map is too large, deleted or unreadable
 */
function mapOf({ type, value }) {
  return type === "map" ? value : undefined;
}

/**
 * Selects the most common fields of the page. The sort field always gets a column, so that its order can be reversed.
 * @param {Listed[]} objects
 * @param {string} sortField
 * @returns {Columns}
 */
function columnsOf(objects, sortField) {
  const counts = new Map(SORTABLE.test(sortField) ? [[sortField, objects.length]] : []);
  for (const field of objects.flatMap((listed) => Object.keys(mapOf(listed) ?? {}))) counts.set(field, (counts.get(field) ?? 0) + 1);
  const common = [...counts].sort((a, b) => b[1] - a[1]).slice(0, COLUMNS_MAX);
  const hasExpiry = objects.some((listed) => listed.expires_at);
  return { fields: common.map(([field]) => field).sort(), hasOthers: counts.size > COLUMNS_MAX, hasExpiry };
}

/**
 * @param {Listed} listed
 * @param {Columns} columns
 */
function cells(listed, { fields, hasOthers }) {
  const map = mapOf(listed);
  if (!map) return [h("td", { colspan: fields.length + Number(hasOthers) }, preview(listed))];
  /** @type {(kind: string, value: unknown) => HTMLElement} */
  const cell = (kind, value) => h("td", { "data-kind": kind }, value !== undefined && h("div", { class: "preview" }, previewField(kind, value)));
  const row = fields.map((field) => cell(splitField(field).kind, map[field]));
  const others = Object.entries(map).filter(([field]) => !fields.includes(field));
  return hasOthers ? [...row, cell("map", others.length ? Object.fromEntries(others) : undefined)] : row;
}

/**
 * The key's cell is never redrawn, so its link keeps the focus in a live list.
 * @param {Bytes[]} bucket with its type
 * @param {Bytes} key
 * @returns {import("./dom.js").Row<[Listed, Columns]>}
 */
function mapRow(bucket, key) {
  const node = h("tr", {}, h("th", { scope: "row" }, h("a", { href: linkTo({ names: [...bucket, key] }) }, showBytes(key))));
  let shown = "";
  return {
    node,
    show(item) {
      const next = JSON.stringify(item);
      if (next === shown) return;
      shown = next;
      for (const cell of node.querySelectorAll("td")) cell.remove();
      if (item[1].hasExpiry) node.append(h("td", { class: "kind" }, showExpiry(item[0].expires_at)));
      node.append(...cells(...item));
    },
  };
}

/** @param {Route} route */
function sortOf({ sort }) {
  const [field, direction] = (typeof sort === "string" ? sort : "").split(" ");
  return { field, order: direction === "desc" ? "descending" : "ascending" };
}

/**
 * A header shows the field's name with its type suffix, as queries require it.
 * @param {Route} route
 * @param {string} field
 * @param {boolean} canSort
 */
function header(route, field, canSort) {
  const { name, kind } = splitField(field);
  const label = field === KEY_FIELD ? "Key" : h("span", {}, showBytes(name), h("span", { class: "kind" }, `_${kind}`));
  const order = sortOf(route).field === field && sortOf(route).order;
  const link = linkTo({ ...route, after: undefined, sort: `${field} ${order === "ascending" ? "desc" : "asc"}` });
  const isButton = canSort && (field === KEY_FIELD || SORTABLE.test(field));
  return h("th", { scope: "col", "aria-sort": order, "data-kind": kind }, isButton ? button(label, () => (location.hash = link)) : label);
}

/**
 * Shows maps in columns, and other objects with a preview of each value.
 * @param {Route} route of a bucket
 */
export function bucketTable(route) {
  const [node, head, body] = [h("div", { class: "scrolling" }), h("tr"), h("tbody")];
  const maps = h("table", { class: "maps", "aria-label": "Keys" }, h("thead", {}, head), body);
  const others = keyTable(route.names);
  const showRows = keyedRows(body, (/** @type {[Listed, Columns]} */ [{ key }]) => JSON.stringify(key), ([{ key }]) => mapRow(route.names, key));
  /** @param {Columns & {canSort: boolean}} columns */
  const headers = ({ fields, hasOthers, hasExpiry, canSort }) => [
    header(route, KEY_FIELD, canSort),
    hasExpiry && h("th", { scope: "col" }, "Expires"),
    ...fields.map((field) => header(route, field, canSort)),
    hasOthers && h("th", { scope: "col" }, "Other fields"),
  ];
  const showHead = changing(head, headers, false);
  /**
   * @param {Listed[]} objects
   * @param {boolean} canSort whether the bucket has a search index
   */
  function show(objects, canSort) {
    const table = objects.some(({ type }) => type === "map") ? maps : others.node;
    if (!table.parentNode) fill(node, table);
    if (table !== maps) return others.show(objects);
    const columns = columnsOf(objects, sortOf(route).field);
    showHead({ ...columns, canSort });
    showRows(objects.map((listed) => [listed, columns]));
  }
  return { node, show };
}
