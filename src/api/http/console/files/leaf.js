// The values of a document that are neither sets nor objects.

import { hasCode } from "./api.js";
import { compared, showBlock } from "./block.js";
import { counterButtons } from "./counter.js";
import { bytesOf, outline, typeOf } from "./document.js";
import { button, h } from "./dom.js";
import { leafEditor } from "./editors.js";
import { askToOverwrite } from "./overwrite.js";
import { changing, showBytes, showSummary } from "./show.js";
import { showAllButton } from "./whole.js";

/** @import { Part } from "./part.js" */

/** @param {unknown} value */
function contentOf(value) {
  return ["string", "bytes"].includes(typeOf(value)) ? bytesOf(value) : JSON.stringify(value);
}

/** @param {unknown} value */
export function showValue(value) {
  return ["string", "bytes"].includes(typeOf(value)) ? showBytes(bytesOf(value)) : showSummary(outline(value).replace(/[\r\n]\s*/g, " "));
}

/**
 * @param {Part} part
 * @param {string} name
 * @param {unknown} seen
 */
function edit(part, name, seen) {
  const editor = leafEditor(seen);
  const REMOVED = "removed";
  askToOverwrite(part, { title: `Edit ${name}`, content: [editor.node], verb: "Save" }, {
    read: () => part.read("value").then(({ value }) => [value], (error) => (hasCode(error, "no_such_field") ? REMOVED : Promise.reject(error))),
    conflict(now) {
      if (now === REMOVED) return [h("p", {}, "Removed from the map.")];
      if (JSON.stringify(now[0]) === JSON.stringify(seen)) return undefined;
      return [showBlock(contentOf(now[0]), { runs: compared([now[0], seen].map(contentOf))[0] })];
    },
    save: (_, tag) => part.update(editor.read(), { tag }),
  });
}

/**
 * Each press writes the opposite of what the switch shows. Quick presses are written in their order.
 * @param {Part} part
 * @param {string} name
 */
function booleanSwitch(part, name) {
  let stored = false;
  let pending = 0;
  let last = Promise.resolve();
  /** @param {boolean} value */
  function show(value) {
    stored = value;
    if (pending === 0) node.ariaChecked = String(value);
  }
  async function press() {
    const wanted = node.ariaChecked !== "true";
    node.ariaChecked = String(wanted);
    pending++;
    const written = last.then(() => part.update(wanted));
    last = written.catch(() => {});
    try {
      await written;
      // Another client may have written since, and its event may have arrived already.
      stored = await part.read("value").then(({ value }) => value === true, () => wanted);
    } finally {
      pending--;
      show(stored);
    }
  }
  const node = button("", press, { role: "switch", "aria-label": name });
  return { node, show };
}

/**
 * @param {Part} part the field
 * @param {string} name
 * @param {string} type
 * @param {boolean} isAlone false if the name has siblings
 * @returns {import("./map.js").Cells}
 */
export function leafCells(part, name, type, isAlone) {
  /** @type {unknown} */
  let current;
  const toggle = type === "boolean" && isAlone && booleanSwitch(part, name);
  const value = h("span", { class: "value" }, toggle && toggle.node);
  const draw = toggle ? toggle.show : changing(value, (now) => [showValue(now)]);
  const more = h("span");
  const drawMore = changing(more, (now) => [showAllButton(name, contentOf(now))], false);
  const adding = type === "number" && isAlone ? counterButtons(name, ($increment) => part.update({ $increment })) : [];
  const editing = isAlone ? [button("Edit", () => edit(part, name, current), { "aria-label": `Edit ${name}` })] : [];
  return {
    value,
    buttons: [...adding, more, ...editing],
    show(now) {
      current = now;
      draw(now);
      drawMore(now);
    },
  };
}
