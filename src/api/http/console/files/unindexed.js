// Lists the objects that are missing from a search index or only partly indexed.

import { get } from "./api.js";
import { button, h } from "./dom.js";
import { loader } from "./live.js";
import { linkTo } from "./route.js";
import { plural, showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

/** @param {{type: Bytes, bucket: Bytes, key: Bytes, state: string, reasons: string[]}} object */
function entry({ type, bucket, key, state, reasons }) {
  const link = h("a", { href: linkTo({ names: [type, bucket, key] }) }, showBytes(key));
  return h("li", {}, link, " ", h("span", { class: "kind" }, state), ...reasons.map((reason) => h("div", { class: "hint" }, reason)));
}

/**
 * The list is loaded when the user opens it.
 * @param {string} path of the index
 * @param {import("./api.js").Query} scope selects the bucket
 * @param {{missing: number, incomplete: number}} counts
 * @param {AbortSignal} signal
 */
export function unindexedPanel(path, scope, { missing, incomplete }, signal) {
  const list = h("ul", { "aria-label": "Indexing problems" });
  /** @type {string | null | undefined} null after the last page */
  let after;
  const { problem, refresh } = loader(signal, async () => {
    if (after === null) return;
    const page = await get(`${path}/problems`, [...scope, ["after", after]], signal);
    list.append(...page.objects.map(entry));
    after = page.next;
    more.hidden = after === null;
  });
  const more = button("Show more", refresh, { hidden: true });
  const summary = `Results may be incomplete: this bucket has ${plural(missing, "missing object")} and ${plural(incomplete, "incomplete object")} in the index.`;
  const node = h("details", { class: "warning" }, h("summary", {}, summary), list, problem, more);
  node.addEventListener("toggle", refresh, { once: true });
  return node;
}
