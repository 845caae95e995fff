// The values of a plain object, side by side.

import { exceedsBlock } from "./block.js";
import { button, h, keyedRows, setText } from "./dom.js";
import { askToReplace, objectEditor } from "./object.js";
import { changing, plural } from "./show.js";
import { marked, showMetadata, showValue } from "./sibling.js";
import { download, showWhole } from "./whole.js";

/** @import { Part } from "./part.js" */
/** @import { Marked } from "./sibling.js" */
/** @typedef {{seen: import("./object.js").Version, siblings: Marked[], index: number}} Choice one sibling among all */

/**
 * @param {Part} key
 * @param {Choice} choice
 */
function keep(key, { seen, siblings, index }) {
  const content = [showValue(siblings[index]), h("p", {}, `This discards ${plural(siblings.length - 1, "other sibling")}.`)];
  askToReplace(key, seen, { title: `Keep only sibling ${index + 1}?`, content, verb: "Keep", loss: true }, () => siblings[index]);
}

/**
 * @param {Part} key
 * @param {Choice} choice
 */
function edit(key, { seen, siblings, index }) {
  const { node, read } = objectEditor(siblings[index]);
  if (siblings.length === 1) return askToReplace(key, seen, { title: "Edit the value", content: [node], verb: "Save" }, read);
  const hint = h("p", {}, `The result has the metadata of sibling ${index + 1}, and also replaces these:`);
  const others = siblings.flatMap((other, i) => (i === index ? [] : [showValue(other)]));
  askToReplace(key, seen, { title: `Merge into sibling ${index + 1}`, content: [node, hint, ...others], verb: "Save" }, read);
}

/**
 * @param {Part} key
 * @param {string} name of the key
 * @param {Choice} current
 * @param {boolean} writable
 * @returns {import("./dom.js").Row<Choice>}
 */
function card(key, name, current, writable) {
  const title = h("h2");
  const body = h("div");
  const draw = changing(body, (/** @type {Marked} */ sibling) => [showValue(sibling), showMetadata(sibling)]);
  const keeping = button("Keep this one", () => keep(key, current));
  const editing = button("", () => edit(key, current));
  const value = () => current.siblings[current.index].value ?? "";
  const showing = button("Show all", () => showWhole(name, value()));
  const saving = button("Download", () => download(name, value()));
  const node = h("li", { class: "card" }, title, body, h("div", { class: "tools" }, keeping, editing, showing, saving));

  /** @param {Choice} choice */
  function show(choice) {
    current = choice;
    const sibling = choice.siblings[choice.index];
    const alone = choice.siblings.length === 1;
    setText(title, alone ? "Value" : `Sibling ${choice.index + 1}`);
    setText(editing, alone ? "Edit" : "Merge into this one");
    keeping.hidden = alone || !writable;
    editing.hidden = Boolean(sibling.deleted) || !writable;
    showing.hidden = !exceedsBlock(value());
    saving.hidden = Boolean(sibling.deleted);
    draw(sibling);
  }
  return { node, show };
}

/**
 * @param {Part} key
 * @param {string} name of the key
 * @param {boolean} writable false beside a data type, whose bucket takes no plain values
 */
export function siblingsPanel(key, name, writable) {
  const hint = h("p", { class: "hint" });
  const list = h("ul", { class: "siblings", "aria-label": "Values" });
  const showCards = keyedRows(list, (_, i) => String(i), (/** @type {Choice} */ choice) => card(key, name, choice, writable));

  /** @param {import("./watch.js").State} state */
  function show(state) {
    const siblings = marked(state.siblings ?? []);
    if (!writable) setText(hint, siblings.length ? "This key also has plain values." : "");
    else setText(hint, siblings.length > 1 ? `Concurrent writes created ${siblings.length} siblings. Their differences are marked.` : "");
    showCards(siblings.map((_, index) => ({ seen: state, siblings, index })));
  }
  return { node: h("div", {}, hint, list), show };
}
