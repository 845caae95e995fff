// Shows a page of maps or JSON objects as a table with one column per field.

import { nameOf, typeOf } from "./document.js";
import { button, fill, h, keyedRows } from "./dom.js";
import { showExpiry } from "./expiry.js";
import { isJsonType, jsonFault, parseExactly } from "./json.js";
import { showValue } from "./leaf.js";
import { keyTable, preview } from "./previews.js";
import { linkTo } from "./route.js";
import { changing, showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Listed } from "./previews.js" */
/** @import { Route } from "./route.js" */
/** @typedef {{fields: [string, string][], hasOthers: boolean, hasExpiry: boolean}} Columns each field has a key and a type */
/** @typedef {"search" | "query" | undefined} Sorter the view that sorts the bucket, if any can */

const COLUMNS_MAX = 20;
const KEY_FIELD = "_yz_rk";
/** The names that can be written in the `sort` parameter, and the types that have an order. */
const SORTABLE_NAME = /^[^\s,({$]+$/;
const SORTABLE_TYPES = ["string", "number", "boolean", "time"];

/**
 * @param {Listed} listed
 * @returns {Record<string, unknown> | undefined} nothing if the value is no JSON object, or was not read
 */
function fieldsOf({ type, value, siblings = [] }) {
  if (type === "map") return value;
  const text = siblings.length === 1 && isJsonType(siblings[0].content_type) && siblings[0].value;
  // In a document, a key that starts with $ would name a type.
  return typeof text === "string" && /^\s*\{/.test(text) && !text.includes("$") && !jsonFault(text) ? parseExactly(text) : undefined;
}

/**
 * Selects the most common fields of the page. The sort field always gets a column, so that its order can be reversed.
 * @param {Listed[]} objects
 * @param {string} sortField
 * @returns {Columns}
 */
function columnsOf(objects, sortField) {
  const isColumn = SORTABLE_NAME.test(sortField) && sortField !== KEY_FIELD;
  const columns = new Map(isColumn ? [[sortField, { count: objects.length, type: "null" }]] : []);
  for (const [key, value] of objects.flatMap((listed) => Object.entries(fieldsOf(listed) ?? {}))) {
    const { count = 0, type = "null" } = columns.get(key) ?? {};
    columns.set(key, { count: count + 1, type: type === "null" ? typeOf(value) : type });
  }
  const common = [...columns].sort((a, b) => b[1].count - a[1].count).slice(0, COLUMNS_MAX);
  const hasExpiry = objects.some((listed) => listed.expires_at);
  common.sort(([a], [b]) => (a < b ? -1 : 1));
  return { fields: common.map(([key, { type }]) => [key, type]), hasOthers: columns.size > COLUMNS_MAX, hasExpiry };
}

/**
 * @param {Listed} listed
 * @param {Columns} columns
 */
function cells(listed, { fields, hasOthers }) {
  const map = fieldsOf(listed);
  if (!map) return [h("td", { colspan: fields.length + Number(hasOthers) }, preview(listed))];
  const values = new Map(Object.entries(map));
  /** @param {unknown} value */
  const cell = (value) => h("td", { "data-kind": typeOf(value) }, value !== undefined && h("div", { class: "preview" }, showValue(value)));
  const row = fields.map(([key]) => cell(values.get(key)));
  for (const [key] of fields) values.delete(key);
  return hasOthers ? [...row, cell(values.size ? Object.fromEntries(values) : undefined)] : row;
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
export function sortOf({ sort }) {
  const [field, direction] = (typeof sort === "string" ? sort : "").split(" ");
  return { field, order: direction === "desc" ? "descending" : "ascending" };
}

/**
 * @param {Route} route
 * @param {[string, string]} column
 * @param {Sorter} sorter
 */
function header(route, [field, type], sorter) {
  const label = field === KEY_FIELD ? "Key" : showBytes(nameOf(field));
  const order = sortOf(route).field === field && sortOf(route).order;
  const link = linkTo({ ...route, where: sorter === "query" ? (route.where ?? "[]") : undefined, after: undefined, sort: `${field} ${order === "ascending" ? "desc" : "asc"}` });
  const canSort = sorter === "search" || (sorter === "query" && field !== KEY_FIELD);
  const isButton = canSort && (order || (SORTABLE_NAME.test(field) && SORTABLE_TYPES.includes(type)));
  return h("th", { scope: "col", "aria-sort": order, "data-kind": type }, isButton ? button(label, () => (location.hash = link)) : label);
}

/**
 * Shows maps in columns, and also JSON objects if an index can sort them. Other objects get a preview.
 * @param {Route} route of a bucket
 */
export function bucketTable(route) {
  const [node, head, body] = [h("div", { class: "scrolling" }), h("tr"), h("tbody")];
  const maps = h("table", { class: "maps", "aria-label": "Keys" }, h("thead", {}, head), body);
  const others = keyTable(route.names);
  const showRows = keyedRows(body, (/** @type {[Listed, Columns]} */ [{ key }]) => JSON.stringify(key), ([{ key }]) => mapRow(route.names, key));
  /** @param {Columns & {sorter: Sorter}} columns */
  const headers = ({ fields, hasOthers, hasExpiry, sorter }) => [
    header(route, [KEY_FIELD, "string"], sorter),
    hasExpiry && h("th", { scope: "col" }, "Expires"),
    ...fields.map((field) => header(route, field, sorter)),
    hasOthers && h("th", { scope: "col" }, "Other fields"),
  ];
  const showHead = changing(head, headers, false);
  /**
   * @param {Listed[]} objects
   * @param {Sorter} sorter
   */
  function show(objects, sorter) {
    const table = objects.some((listed) => listed.type === "map" || (sorter === "search" && fieldsOf(listed))) ? maps : others.node;
    if (!table.parentNode) fill(node, table);
    if (table !== maps) return others.show(objects);
    const columns = columnsOf(objects, sortOf(route).field);
    showHead({ ...columns, sorter });
    showRows(objects.map((listed) => [listed, columns]));
  }
  return { node, show };
}
