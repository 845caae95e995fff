// The buttons that add to a number.

import { ask } from "./dialog.js";
import { button, h } from "./dom.js";
import { numberEditor } from "./editors.js";

/**
 * @param {string} name of the number
 * @param {(amount: unknown) => Promise<void>} add
 */
export function counterButtons(name, add) {
  function addAmount() {
    const { node, read } = numberEditor("Amount");
    const hint = h("p", { class: "hint" }, "A negative amount subtracts.");
    ask({ title: `Add to ${name}`, content: [node, hint], verb: "Add", submit: () => add(read()) });
  }
  return [
    button("−1", () => add(-1), { "aria-label": `Subtract 1 from ${name}` }),
    button("+1", () => add(1), { "aria-label": `Add 1 to ${name}` }),
    button("Add", addAmount, { "aria-label": `Add an amount to ${name}` }),
  ];
}
