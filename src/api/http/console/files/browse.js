// The lists of bucket types, buckets and keys.

import { get, pathOf } from "./api.js";
import { createKey } from "./create.js";
import { ask } from "./dialog.js";
import { button, fill, form, h, keyedRows } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { followKeys } from "./feed.js";
import { grantedBuckets } from "./granted.js";
import { loader } from "./live.js";
import { keepPlace, pageLinks } from "./place.js";
import { getWithValues } from "./previews.js";
import { propertiesPanel } from "./properties.js";
import { filterButton } from "./query.js";
import { heading, linkTo } from "./route.js";
import { indexOf, searchBox } from "./search.js";
import { showBytes } from "./show.js";
import { bucketTable } from "./table.js";

/** @import { Bytes } from "./bytes.js" */

/**
 * For users who may read a key, but not list the levels above it.
 * @param {Bytes[]} known
 */
function openByName(known) {
  const editors = ["Bucket type", "Bucket", "Key"].slice(known.length).map((label) => bytesEditor(label));
  const hint = editors.length > 1 && h("p", { class: "hint" }, "Leave the key empty to open the bucket.");
  function submit() {
    const rest = editors.map((editor) => editor.read());
    while (rest.length > 1 && rest.at(-1) === "") rest.pop();
    location.hash = linkTo({ names: [...known, ...rest] });
  }
  ask({ title: "Open by name", content: [...editors.map((editor) => editor.node), hint], verb: "Open", submit });
}

/**
 * @param {Bytes[]} above
 * @param {Bytes} name
 * @param {string} [kind]
 */
function entry(above, name, kind) {
  const href = linkTo({ names: [...above, name] });
  return h("li", {}, h("a", { href }, showBytes(name)), kind && h("span", { class: "kind" }, kind));
}

/**
 * @param {import("./route.js").Route} route
 * @param {AbortSignal} signal
 */
export function listView(route, signal) {
  const { names, prefix, after } = route;
  const level = ["types", "buckets", "keys"][names.length];
  const title = ["Bucket types", "Buckets", "Keys"][names.length];
  const pagers = ["Pages", "Bottom pagination"].map((label) => pageLinks(route, label));
  const none = names.length ? `No ${level}` : "You do not have permission to list any bucket types";
  const empty = h("p", { class: "hint", hidden: true }, `${none}${prefix ? " with this prefix" : ""}.`);
  const table = bucketTable(route);
  // If this request fails, the properties panel shows the error.
  const hasIndex = level === "keys" && indexOf(names, signal).then(Boolean, () => false);
  const list = h("ul", { class: "names", "aria-label": title });
  const showNames = keyedRows(
    list,
    (/** @type {any} */ item) => JSON.stringify(item),
    (item) => ({ node: names.length ? entry(names, item) : entry([], item.name, item.datatype ?? "object") }),
  );
  const slot = h("div");
  const results = h("div", {}, pagers[0].node, empty, level === "types" && grantedBuckets(signal), slot, pagers[1].node);
  const restorePlace = keepPlace(results, signal);
  const filter = filterButton(route);
  filter.hidden = true;
  let hasValues = true;
  const { problem, refresh } = loader(signal, async () => {
    const read = level === "keys" && hasValues ? getWithValues : get;
    const page = await read(`${pathOf(names)}/${level}`, [["prefix", prefix], ["after", after]], signal);
    hasValues = Boolean(page.objects);
    // A search cannot express a binary prefix, and a query has no prefix at all.
    const canSearch = (await hasIndex) && typeof prefix !== "object";
    const canQuery = !prefix && page.objects?.some((/** @type {any} */ { type }) => type === "map");
    filter.hidden = !canQuery;
    if (hasValues) table.show(page.objects, canSearch ? "search" : canQuery ? "query" : undefined);
    else showNames(page[level]);
    const shown = hasValues ? table.node : list;
    if (!shown.parentNode) fill(slot, shown);
    empty.hidden = page[level].length > 0 || page.next !== null;
    for (const pager of pagers) pager.show(page.next);
    restorePlace();
  });
  refresh();

  const editor = bytesEditor(`${title} that begin with`, prefix);
  const search = form([editor.node], [h("button", {}, "List")], () => {
    const link = linkTo({ names, prefix: editor.read() });
    hasValues = true;
    if (link === location.hash) refresh();
    else location.hash = link;
  });
  search.setAttribute("role", "search");
  const buttons = h(
    "span",
    { class: "end" },
    filter,
    button("Open by name", () => openByName(names)),
    names.length > 0 && button("New key", () => createKey(names), { class: "primary" }),
  );
  const state = level === "keys" && followKeys(route, signal, refresh);
  const byFields = hasIndex && searchBox(route, hasIndex, refresh);
  return [heading(names, state, buttons), level === "keys" && propertiesPanel(names, signal), h("div", { class: "card" }, search, byFields, problem, results)];
}
