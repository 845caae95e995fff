// A warning in a dialog, with a box that the user ticks to go on in spite of it.

import { fill, h } from "./dom.js";

/** @param {string} label of the box */
export function warning(label) {
  const box = h("input", { type: "checkbox" });
  const text = h("div", { role: "alert" });
  const node = h("div", { class: "warning", hidden: true }, text, h("label", {}, box, label));
  /** @type {string | undefined} */
  let shown;
  return {
    node,
    /**
     * @param {string} cause a tick holds only while this stays the same
     * @param {import("./dom.js").Child[]} content
     */
    raise(cause, ...content) {
      if (cause === shown && !node.hidden) return;
      shown = cause;
      box.checked = false;
      node.hidden = false;
      fill(text, ...content);
    },
    clear() {
      node.hidden = true;
    },
    /** Throws if there is a warning without a tick. */
    check() {
      if (node.hidden || box.checked) return;
      box.focus();
      throw new Error(`Nothing was changed. To continue, select “${label}”.`);
    },
  };
}
