// Controls for bytes, amounts and the first content of a data type. `read` throws if the input is invalid.

import { fromHex, joinField, toArray, toHex } from "./bytes.js";
import { button, fill, h, labelled, messageOf, select } from "./dom.js";
import { indented, jsonFault } from "./json.js";
import { showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/**
 * @template T
 * @typedef {{node: HTMLElement, read: () => T}} Editor
 */

/** Browsers stall on controls with much more. */
const EDITABLE_BYTES_MAX = 256 * 1024;
const FIELD_KINDS = ["register", "counter", "flag", "set", "map"];
const VERBATIM = { autocomplete: "off", autocapitalize: "off", autocorrect: "off", spellcheck: "false" };

/** @param {Bytes} bytes */
function checkEditable(bytes) {
  if (toArray(bytes).length > EDITABLE_BYTES_MAX) throw new Error("Values larger than 256 KiB cannot be edited in the console.");
}

/**
 * @param {string} label
 * @param {string} initial
 * @returns {Editor<string>} the text as it was typed, because parsing would round numbers
 */
export function jsonEditor(label, initial) {
  checkEditable(initial);
  const input = h("textarea", { ...VERBATIM, class: "json", rows: 16 }, initial);
  function read() {
    const fault = jsonFault(input.value);
    if (fault) throw new Error(`This is not valid JSON: ${fault}`);
    return input.value;
  }
  return { node: labelled(label, input), read };
}

/**
 * Takes text or hex. Bytes that a control would alter or hide, such as mixed line endings, can only be edited as hex.
 * @param {string} label
 * @param {Bytes} initial
 * @returns {Editor<Bytes>}
 */
export function bytesEditor(label, initial = "", lines = 1) {
  checkEditable(initial);
  const input = lines > 1 ? h("textarea", { ...VERBATIM, rows: lines }) : h("input", VERBATIM);
  const format = select(["text", "hex"], { "aria-label": `Format of ${label}` });
  let hex = false;
  // A text area turns each line ending into a line feed.
  let ending = "\n";
  const read = () => (hex ? fromHex(input.value) : input.value.replaceAll("\n", ending));
  const indent = button("Indent JSON", () => {
    input.value = indented(input.value);
    input.focus();
    offerIndent();
  });
  const offerIndent = () => (indent.hidden = lines === 1 || indented(input.value) === input.value);
  input.addEventListener("input", offerIndent);

  /** @param {string} text */
  const fits = (text) => !/\p{Cc}/u.test(lines > 1 ? text.replaceAll(ending, "").replaceAll("\t", "") : text);

  /**
   * @param {Bytes} bytes
   * @param {boolean} asHex
   */
  function write(bytes, asHex) {
    if (typeof bytes === "string") ending = ["\r\n", "\r"].find((end) => bytes.includes(end)) ?? "\n";
    const text = typeof bytes === "string" && !asHex && fits(bytes) ? bytes : undefined;
    hex = text === undefined;
    input.value = text ?? toHex(toArray(bytes));
    offerIndent();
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
  return { node: h("div", {}, labelled(label, input, format), indent, problem), read };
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
 * @returns {Editor<{kind: string, content: T}> & {choice: HTMLSelectElement}}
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
    choice: kind,
    read: () => ({ kind: kind.value, content: editor.read() }),
  };
}

/**
 * A name may be typed with its suffix, as tables and queries show it. The suffix then selects the kind.
 * @returns {Editor<object>} the operation that writes one field of a map
 */
export function fieldEditor() {
  const name = bytesEditor("Field name");
  const value = kindEditor(FIELD_KINDS, operationEditor);
  const result = h("p", { class: "hint" });
  let isEdited = false;
  function fullName() {
    const [typed, kind] = [name.read(), value.choice.value];
    return joinField(typeof typed === "string" && typed.endsWith(`_${kind}`) ? typed.slice(0, -kind.length - 1) : typed, kind);
  }
  function showResult() {
    try {
      fill(result, "Stored as ", showBytes(fullName()));
    } catch {
      // The hexadecimal name is incomplete.
      fill(result);
    }
  }
  // This waits for the whole name, because "user_settings" passes through "user_set".
  name.node.addEventListener("change", ({ target }) => {
    const kind = FIELD_KINDS.find((kind) => target instanceof HTMLInputElement && target.value.endsWith(`_${kind}`));
    if (!kind || kind === value.choice.value || isEdited) return;
    value.choice.value = kind;
    value.choice.dispatchEvent(new Event("change"));
  });
  value.node.addEventListener("input", () => (isEdited = true));
  name.node.addEventListener("input", showResult);
  value.choice.addEventListener("change", showResult);
  return { node: h("div", {}, name.node, result, value.node), read: () => ({ update: { [fullName()]: value.read().content } }) };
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
      return { node: h("p", { class: "hint" }, "New flags are enabled."), read: () => true };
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
