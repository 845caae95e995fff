// Finds the keys of a bucket by their fields, if it has a search index.

import { get, pathOf } from "./api.js";
import { toSegment } from "./bytes.js";
import { fill, form, h, labelled, setText } from "./dom.js";
import { loader } from "./live.js";
import { keepPlace, pageLinks } from "./place.js";
import { getWithValues } from "./previews.js";
import { heading, linkTo } from "./route.js";
import { plural, showBytes, spell } from "./show.js";
import { bucketTable } from "./table.js";
import { unindexedPanel } from "./unindexed.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Route } from "./route.js" */

/**
 * @param {Bytes[]} bucket with its type
 * @param {AbortSignal} signal
 * @returns {Promise<string | undefined>}
 */
export async function indexOf(bucket, signal) {
  const { search_index } = (await get(`${pathOf(bucket)}/props`, [], signal)).props;
  return search_index === "_dont_index_" ? undefined : search_index;
}

/** @param {Bytes} bytes */
function textOf(bytes) {
  return typeof bytes === "string" ? bytes : spell(bytes);
}

/**
 * An empty query leads back to the list of keys. A new query keeps the prefix and the sort order.
 * @param {Route} route
 * @param {() => void} refresh
 */
function queryForm({ names, prefix, query = "", sort }, refresh) {
  const input = h("input", { placeholder: "age:[18 TO *]", spellcheck: "false", autocapitalize: "off" });
  input.value = textOf(query);
  const node = form([labelled("Keys whose fields match", input)], [h("button", {}, "Search")], () => {
    const link = linkTo({ names, prefix, query: input.value.trim(), sort });
    if (link === location.hash) refresh();
    else location.hash = link;
  });
  node.setAttribute("role", "search");
  node.setAttribute("aria-label", "By fields");
  return node;
}

/**
 * It stays empty unless the bucket has an index.
 * @param {Route} route
 * @param {Promise<boolean>} hasIndex
 * @param {() => void} refresh
 */
export function searchBox(route, hasIndex, refresh) {
  const node = h("div");
  hasIndex.then((found) => found && fill(node, queryForm(route, refresh)));
  return node;
}

/**
 * @param {Route} route of a bucket, with a query or a sort order
 * @param {AbortSignal} signal
 */
export function searchView(route, signal) {
  const { names, prefix, query, sort, after } = route;
  /** @type {import("./api.js").Query} other buckets may share the index */
  const scope = [["type", names[0]], ["bucket", names[1]]];
  const filter = prefix ? `_yz_rk:${textOf(prefix).replace(/\W/gu, "\\$&")}*` : undefined;
  const warnings = h("div", { class: "warnings" });
  const [count, slot] = [h("p", { class: "hint", role: "status" }), h("div")];
  const pager = pageLinks(route, "Pages");
  const results = h("div", {}, warnings, count, slot, pager.node);
  const restorePlace = keepPlace(results, signal);
  const { problem, refresh } = loader(signal, async () => {
    const index = await indexOf(names, signal);
    if (!index) throw new Error("This bucket has no search index.");
    if (typeof prefix === "object") throw new Error("A search cannot be limited to a binary prefix.");
    const path = `/search/${toSegment(index)}`;
    const page = await getWithValues(path, [...scope, ["q", query], ["filter", filter], ["sort", sort], ["fields", "_yz_rk"], ["start", after]], signal);
    /** @param {{message: string}} warning */
    const show = ({ message }) => h("p", { class: "warning", role: "alert" }, `Warning: ${message}`);
    fill(warnings, ...(page.warnings ?? []).map(show), "missing" in page && unindexedPanel(path, scope, page, signal));
    // Each sibling that matches is a hit.
    /** @type {any[]} */
    const items = [...new Map((page.objects ?? page.hits).map((/** @type {any} */ item) => [item.key, item])).values()];
    if (page.objects) {
      const table = bucketTable(route);
      table.show(items, "search");
      fill(slot, table.node);
    } else {
      const links = items.map(({ key }) => h("li", {}, h("a", { href: linkTo({ names: [...names, key] }) }, showBytes(key))));
      fill(slot, h("ul", { class: "names", "aria-label": "Keys" }, ...links));
    }
    setText(count, plural(page.total, "hit") + (prefix ? ` among the keys that begin with ${spell(prefix)}` : ""));
    pager.show(page.next === null ? null : String(page.next));
    restorePlace();
  });
  refresh();
  const back = h("a", { class: "end", href: linkTo({ names }) }, "All keys");
  return [heading(names, back), h("div", { class: "card" }, queryForm(route, refresh), problem, results)];
}
