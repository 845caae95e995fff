// The values of a plain object, side by side. A write carries the context of what was on the page when its dialog
// opened, so it does not cover values that arrive later.

import { queryOf, request } from "./api.js";
import { toArray } from "./bytes.js";
import { ask } from "./dialog.js";
import { button, h, keyedRows, setText } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { changing, plural, showBlock, showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/**
 * @typedef {object} Sibling
 * @property {Bytes} [value]
 * @property {Bytes} [content_type]
 * @property {Bytes} [charset]
 * @property {Bytes} [content_encoding]
 * @property {number} [last_modified_us]
 * @property {Bytes[][]} [meta]
 * @property {Bytes[][]} [indexes]
 * @property {Bytes[][]} [links]
 * @property {boolean} [deleted]
 */
/** @typedef {{siblings: Sibling[], index: number, context?: string}} Choice one sibling among all */

/**
 * @param {Sibling} sibling
 * @returns {import("./editors.js").Editor<Sibling>}
 */
export function objectEditor(sibling = { content_type: "text/plain" }) {
  const value = bytesEditor("Value", sibling.value, 8);
  const type = bytesEditor("Content type", sibling.content_type);
  return {
    node: h("div", {}, value.node, type.node),
    read: () => ({ ...sibling, value: value.read(), content_type: type.read() || undefined }),
  };
}

/**
 * @param {string} path of the key
 * @param {Sibling} sibling
 * @param {string} [context]
 */
export function put(path, { value = "", content_type, charset, content_encoding, meta, indexes, links }, context) {
  const body = { value, content_type, charset, content_encoding, meta, indexes, links, context };
  return request(path, { method: "PUT", body });
}

/**
 * @param {string} path of the key
 * @param {string} [context]
 */
export function deleteKey(path, context) {
  return request(path + queryOf([["context", context]]), { method: "DELETE" });
}

/** @param {Sibling} sibling */
function showValue({ deleted, value = "" }) {
  return deleted ? h("p", { class: "hint" }, "A client has deleted the object.") : showBlock(value);
}

/** @param {Sibling} sibling */
function showMetadata(sibling) {
  const list = h("dl");
  /** @type {(term: string, parts: (Bytes | null | undefined)[], separator?: string) => void} */
  const add = (term, parts, separator = "") => {
    if (parts.every((part) => part === undefined)) return;
    const shown = parts.flatMap((part, i) => [i > 0 && separator, showBytes(part ?? "")]);
    list.append(h("dt", {}, term), h("dd", {}, ...shown));
  };
  const time = new Date((sibling.last_modified_us ?? NaN) / 1000).toJSON();
  add("Written", [time?.replace("T", " ").replace("Z", " UTC")]);
  if (!sibling.deleted) add("Size", [plural(toArray(sibling.value ?? "").length, "byte")]);
  add("Content type", [sibling.content_type]);
  add("Charset", [sibling.charset]);
  add("Encoding", [sibling.content_encoding]);
  for (const pair of sibling.meta ?? []) add("Metadata", pair, " = ");
  for (const pair of sibling.indexes ?? []) add("Index", pair, " = ");
  for (const link of sibling.links ?? []) add("Link", link, " / ");
  return list;
}

/**
 * @param {string} path
 * @param {Choice} choice
 */
function keep(path, { siblings, index, context }) {
  const sibling = siblings[index];
  const content = [showValue(sibling), h("p", {}, `This discards ${plural(siblings.length - 1, "other sibling")}.`)];
  const submit = () => (sibling.deleted ? deleteKey(path, context) : put(path, sibling, context));
  ask({ title: `Keep only sibling ${index + 1}?`, content, verb: "Keep", loss: true, submit });
}

/**
 * @param {string} path
 * @param {Choice} choice
 */
function edit(path, { siblings, index, context }) {
  const { node, read } = objectEditor(siblings[index]);
  const submit = () => put(path, read(), context);
  if (siblings.length === 1) return ask({ title: "Edit the value", content: [node], verb: "Save", submit });
  const hint = h("p", {}, `The result has the metadata of sibling ${index + 1}, and also replaces these:`);
  const others = siblings.flatMap((other, i) => (i === index ? [] : [showValue(other)]));
  ask({ title: `Merge into sibling ${index + 1}`, content: [node, hint, ...others], verb: "Save", submit });
}

/** @param {Sibling} sibling */
function download({ value = "" }) {
  // With its own media type, a stored page could run under this URL.
  const href = URL.createObjectURL(new Blob([toArray(value)], { type: "application/octet-stream" }));
  h("a", { href, download: "value" }).click();
  URL.revokeObjectURL(href);
}

/**
 * @param {string} path
 * @param {Choice} current
 * @param {boolean} writable
 * @returns {import("./dom.js").Row<Choice>}
 */
function card(path, current, writable) {
  const title = h("h2");
  const body = h("div");
  const draw = changing(body, (/** @type {Sibling} */ sibling) => [showValue(sibling), showMetadata(sibling)]);
  const keeping = button("Keep this one", () => keep(path, current));
  const editing = button("", () => edit(path, current));
  const saving = button("Download", () => download(current.siblings[current.index]));
  const node = h("li", { class: "card" }, title, body, h("div", { class: "tools" }, keeping, editing, saving));

  /** @param {Choice} choice */
  function show(choice) {
    current = choice;
    const sibling = choice.siblings[choice.index];
    const alone = choice.siblings.length === 1;
    setText(title, alone ? "Value" : `Sibling ${choice.index + 1}`);
    setText(editing, alone ? "Edit" : "Merge into this one");
    keeping.hidden = alone || !writable;
    editing.hidden = Boolean(sibling.deleted) || !writable;
    saving.hidden = Boolean(sibling.deleted);
    draw(sibling);
  }
  return { node, show };
}

/**
 * @param {string} path of the key
 * @param {boolean} writable false beside a data type, whose bucket takes no plain values
 */
export function siblingsPanel(path, writable) {
  const hint = h("p", { class: "hint" });
  const list = h("ul", { class: "siblings", "aria-label": "Values" });
  const showCards = keyedRows(list, (_, i) => String(i), (/** @type {Choice} */ choice) => card(path, choice, writable));

  /** @param {import("./watch.js").State} state */
  function show({ siblings = [], context }) {
    if (!writable) setText(hint, siblings.length ? "This key also has plain values." : "");
    else setText(hint, siblings.length > 1 ? `Concurrent writes have left ${siblings.length} siblings.` : "");
    showCards(siblings.map((_, index) => ({ siblings, index, context })));
  }
  return { node: h("div", {}, hint, list), show };
}
