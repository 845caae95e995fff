// The counters, registers and flags of a map.

import { hasCode } from "./api.js";
import { compared, showBlock } from "./block.js";
import { splitField } from "./bytes.js";
import { counterButtons } from "./counter.js";
import { button, h } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { askToOverwrite } from "./overwrite.js";
import { changing, showBytes, showInteger, spell } from "./show.js";
import { showAllButton } from "./whole.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Cells, Field } from "./map.js" */
/** @import { Part } from "./part.js" */

/**
 * @param {Part} part
 * @param {string} name
 * @param {Bytes} seen
 */
function editRegister(part, name, seen) {
  const editor = bytesEditor("Value", seen, /\\[nr]|.{60}/.test(JSON.stringify(seen)) ? 8 : 1);
  askToOverwrite(part, { title: `Edit ${name}`, content: [editor.node], verb: "Save" }, {
    read: () => part.read("value").then(({ value }) => value ?? "", (error) => (hasCode(error, "no_such_field") ? null : Promise.reject(error))),
    conflict(/** @type {Bytes | null} */ now) {
      if (JSON.stringify(now) === JSON.stringify(seen)) return undefined;
      return [now === null ? h("p", {}, "Removed from the map.") : showBlock(now, { runs: compared([now, seen])[0] })];
    },
    write: (_, tag) => part.update(editor.read(), undefined, tag),
  });
}

/**
 * The page lags behind quick presses. So they take turns, and each reads the flag.
 * @param {Part} part
 * @param {string} name
 */
function flagSwitch(part, name) {
  async function flip() {
    // A press counts even if the view is left before its turn.
    const { value, context } = await part.read("value", [], new AbortController().signal);
    await part.update(!value, value ? context : undefined);
  }
  let last = Promise.resolve();
  return button("", () => (last = last.then(flip, flip)), { role: "switch", "aria-label": name });
}

/**
 * @param {Part} part the field
 * @param {Field} current
 * @returns {Cells}
 */
export function leafCells(part, current) {
  const { name, kind } = splitField(current.name);
  const title = spell(name);
  const flag = kind === "flag" && flagSwitch(part, title);
  const value = h("span", { class: "value" }, flag);
  const draw = changing(value, (now) => [kind === "counter" ? showInteger(now) : showBytes(now)]);
  const more = h("span");
  const drawMore = changing(more, (now) => [showAllButton(title, now)], false);

  /** @param {Field} field */
  function show(field) {
    // A register that was never assigned is null.
    current = { ...field, value: field.value ?? "" };
    if (flag) flag.setAttribute("aria-checked", current.value);
    else draw(current.value);
    if (kind === "register") drawMore(current.value);
  }
  /** @type {HTMLElement[]} */
  const buttons = kind === "counter" ? counterButtons(title, (amount) => part.update(amount)) : [];
  if (kind === "register") buttons.push(more, button("Edit", () => editRegister(part, title, current.value), { "aria-label": `Edit ${title}` }));
  return { label: h("span", { class: "leaf" }, showBytes(name)), value, buttons, show };
}
