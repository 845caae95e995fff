// The lists of bucket types, buckets and keys.

import { get, pathOf } from "./api.js";
import { createKey } from "./create.js";
import { ask } from "./dialog.js";
import { button, fill, form, h } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { loader } from "./live.js";
import { keepPlace, pageLinks } from "./place.js";
import { getWithValues, keyTable } from "./previews.js";
import { propertiesPanel } from "./properties.js";
import { heading, linkTo } from "./route.js";
import { showBytes } from "./show.js";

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
  const results = h("div");
  const restorePlace = keepPlace(results, signal);
  const read = level === "keys" ? getWithValues : get;
  const { problem, refresh } = loader(signal, async () => {
    const page = await read(`${pathOf(names)}/${level}`, [["prefix", prefix], ["after", after]], signal);
    /** @type {any[]} */
    const items = page[level];
    const entries = () => items.map((item) => (names.length ? entry(names, item) : entry([], item.name, item.datatype ?? "object")));
    const none = names.length ? `No ${level}` : "No bucket types that you may list";
    fill(
      results,
      pageLinks(route, page.next, "Pages"),
      items.length === 0 && page.next === null && h("p", { class: "hint" }, `${none}${prefix ? " with this prefix" : ""}.`),
      page.objects ? keyTable(names, page) : h("ul", { class: "names", "aria-label": title }, ...entries()),
      pageLinks(route, page.next, "Pages, below the list"),
    );
    restorePlace();
  });
  refresh();

  const editor = bytesEditor(`${title} that begin with`, prefix);
  const search = form([editor.node], [h("button", {}, "List")], () => {
    const link = linkTo({ names, prefix: editor.read() });
    if (link === location.hash) refresh();
    else location.hash = link;
  });
  search.setAttribute("role", "search");
  const buttons = h(
    "span",
    { class: "end" },
    button("Open by name", () => openByName(names)),
    names.length > 0 && button("New key", () => createKey(names), { class: "primary" }),
  );
  return [heading(names, buttons), level === "keys" && propertiesPanel(names, signal), h("div", { class: "card" }, search, problem, results)];
}
