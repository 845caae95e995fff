// Filters and sorts a bucket of maps with a query.

import { pathOf, postQuery } from "./api.js";
import { ask } from "./dialog.js";
import { button, fill, h, labelled, select } from "./dom.js";
import { leafEditor } from "./editors.js";
import { followKeys } from "./feed.js";
import { parseExactly } from "./json.js";
import { loader } from "./live.js";
import { keepPlace, pageLinks } from "./place.js";
import { VALUE_BYTES_MAX } from "./previews.js";
import { propertiesPanel } from "./properties.js";
import { heading, linkTo } from "./route.js";
import { spell } from "./show.js";
import { bucketTable, sortOf } from "./table.js";

/** @import { Route } from "./route.js" */

const COMPARISONS = ["equals", "not_equals", "at_least", "at_most", "greater_than", "less_than", "contains", "lacks", "exists"];

/**
 * @param {Route} route
 * @returns {Record<string, unknown>[]}
 */
function conditionsOf({ where = "[]" }) {
  return parseExactly(String(where));
}

/**
 * Goes to the first page of another filter.
 * @param {Route} route
 * @param {unknown[]} conditions
 */
function filterBy({ names, sort }, conditions) {
  location.hash = linkTo({ names, where: JSON.stringify(conditions), sort });
}

/** @param {Route} route of a bucket */
export function filterButton(route) {
  return button("Filter", () => {
    const field = h("input", { placeholder: "address.city", required: true, autofocus: true, spellcheck: "false", autocapitalize: "off" });
    const [comparison, operand] = [select(COMPARISONS), leafEditor("")];
    const submit = () => filterBy(route, [...conditionsOf(route), { field: field.value, [comparison.value]: operand.read() }]);
    ask({ title: "Add a condition", content: [labelled("Field", field), labelled("Comparison", comparison), operand.node], verb: "Apply", submit });
  });
}

/** @param {Route} route */
function conditionRows(route) {
  return conditionsOf(route).map(({ field, ...comparison }, at, all) => {
    const text = spell([field, ...Object.entries(comparison).flatMap(([name, operand]) => [name, JSON.stringify(operand)])].join(" "));
    const remove = () => filterBy(route, all.filter((_, other) => other !== at));
    return h("li", {}, h("code", {}, text), " ", button("Remove", remove, { "aria-label": `Remove ${text}` }));
  });
}

/**
 * @param {Route} route of a bucket, with conditions
 * @param {AbortSignal} signal
 */
export function queryView(route, signal) {
  const { names, after } = route;
  const conditions = h("ul", { class: "names", "aria-label": "Conditions" });
  const empty = h("p", { class: "hint", hidden: true }, "No maps match.");
  const [table, pager] = [bucketTable(route), pageLinks(route, "Pages")];
  const results = h("div", {}, empty, table.node, pager.node);
  const restorePlace = keepPlace(results, signal);
  const { problem, refresh } = loader(signal, async () => {
    if (!conditions.firstChild) fill(conditions, ...conditionRows(route));
    const { field, order } = sortOf(route);
    // In a list, the server accepts any name.
    const where = conditionsOf(route).map((condition) => ({ ...condition, field: [condition.field].flat() }));
    const body = { where, sort: field ? [[field]] : [], reverse: order === "descending", after };
    const page = await postQuery(`${pathOf(names)}/query?value_bytes_max=${VALUE_BYTES_MAX}`, body, signal);
    table.show(page.objects, "query");
    empty.hidden = page.objects.length > 0 || page.next !== null;
    pager.show(page.next);
    restorePlace();
  });
  refresh();
  const buttons = h("span", { class: "end" }, h("a", { href: linkTo({ names }) }, "All keys"), filterButton(route));
  return [heading(names, followKeys(route, signal, refresh), buttons), propertiesPanel(names, signal), h("div", { class: "card" }, conditions, problem, results)];
}
