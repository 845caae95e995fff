// Controls for bytes, amounts and the first content of a data type. `read` throws if the input is invalid.

import { fromHex, joinField, toArray, toHex } from "./bytes.js";
import { fill, h, labelled, messageOf, select } from "./dom.js";

/** @import { Bytes } from "./bytes.js" */
/**
 * @template T
 * @typedef {{node: HTMLElement, read: () => T}} Editor
 */

/** Browsers stall on controls with much more. */
const EDITABLE_BYTES_MAX = 256 * 1024;
const VERBATIM = { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };

/**
 * Takes text or hex. Bytes that a control would alter or hide, such as a carriage return, can only be edited as hex.
 * @param {string} label
 * @param {Bytes} initial
 * @returns {Editor<Bytes>}
 */
export function bytesEditor(label, initial = "", lines = 1) {
  if (toArray(initial).length > EDITABLE_BYTES_MAX) throw new Error("The console edits values of up to 256 KiB.");
  const input = lines > 1 ? h("textarea", { ...VERBATIM, rows: lines }) : h("input", VERBATIM);
  const format = select(["text", "hex"], { "aria-label": `Format of ${label}` });
  const unfit = lines > 1 ? /(?![\n\t])\p{Cc}/u : /\p{Cc}/u;
  let hex = false;
  const read = () => (hex ? fromHex(input.value) : input.value);

  /**
   * @param {Bytes} bytes
   * @param {boolean} asHex
   */
  function write(bytes, asHex) {
    const text = typeof bytes === "string" && !asHex && !unfit.test(bytes) ? bytes : undefined;
    hex = text === undefined;
    input.value = text ?? toHex(toArray(bytes));
  }

  const problem = h("p", { class: "problem", role: "alert" });
  format.addEventListener("change", () => {
    try {
      write(read(), format.value === "hex");
      problem.textContent = hex && format.value === "text" ? "These bytes can only be edited as hex." : "";
    } catch (error) {
      problem.textContent = messageOf(error);
    }
    format.value = hex ? "hex" : "text";
  });
  write(initial, false);
  format.value = hex ? "hex" : "text";
  return { node: h("div", {}, labelled(label, input, format), problem), read };
}

/** @returns {Editor<string>} digits, as a number would be rounded beyond 2^53 */
export function amountEditor() {
  const input = h("input", { ...VERBATIM, value: 1 });
  function read() {
    if (!/^\s*[-+]?\d+\s*$/.test(input.value)) throw new Error("The amount must be a whole number, such as 5 or -3.");
    return BigInt(input.value).toString();
  }
  return { node: labelled("Amount", input), read };
}

/**
 * A choice of kinds, and below it the editor for the chosen one.
 * @template T
 * @param {string[]} kinds
 * @param {(kind: string) => Editor<T>} editorFor
 * @returns {Editor<{kind: string, content: T}>}
 */
export function kindEditor(kinds, editorFor) {
  const kind = select(kinds);
  let editor = editorFor(kind.value);
  const slot = h("div", {}, editor.node);
  kind.addEventListener("change", () => {
    editor = editorFor(kind.value);
    fill(slot, editor.node);
  });
  return {
    node: h("div", {}, kinds.length > 1 && labelled("Kind", kind), slot),
    read: () => ({ kind: kind.value, content: editor.read() }),
  };
}

/** @returns {Editor<object>} the operation that writes one field of a map */
export function fieldEditor() {
  const name = bytesEditor("Field name");
  const value = kindEditor(["register", "counter", "flag", "set", "map"], operationEditor);
  function read() {
    const { kind, content } = value.read();
    return { update: { [joinField(name.read(), kind)]: content } };
  }
  return { node: h("div", {}, name.node, value.node), read };
}

/**
 * @param {string} kind of a field, or a data type
 * @returns {Editor<unknown>} the operation that gives it some content
 */
export function operationEditor(kind) {
  switch (kind) {
    case "register":
      return bytesEditor("Value");
    case "counter":
      return amountEditor();
    case "flag":
      // To disable a flag is a removal, which needs a context.
      return { node: h("p", { class: "hint" }, "A new flag is on."), read: () => true };
    case "map": {
      const { node, read } = fieldEditor();
      return { node: h("fieldset", {}, h("legend", {}, "First field of the map"), node), read };
    }
    default: {
      const { node, read } = bytesEditor("Member");
      return { node, read: () => ({ add: [read()] }) };
    }
  }
}
