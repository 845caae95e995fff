// Controls for bytes, numbers and the values of a document. `read` throws if the input is invalid.

import { fromHex, toArray, toHex } from "./bytes.js";
import { asBytes, asString, bytesOf, keyOf, typeOf } from "./document.js";
import { button, fill, h, labelled, messageOf, select } from "./dom.js";
import { indented, jsonFault, parseExactly } from "./json.js";

/** @import { Bytes } from "./bytes.js" */
/**
 * @template T
 * @typedef {{node: HTMLElement, read: () => T}} Editor
 */

/** Browsers stall on controls with much more. */
const EDITABLE_BYTES_MAX = 256 * 1024;
const LEAF_TYPES = ["string", "number", "boolean", "null", "time", "bytes", "list"];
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

/**
 * @param {string} label
 * @param {unknown} initial
 * @returns {Editor<unknown>} a number that keeps all its digits
 */
export function numberEditor(label, initial = 1) {
  const input = h("input", { ...VERBATIM, value: JSON.stringify(initial) });
  function read() {
    const text = input.value.trim().replace(/^\+/, "");
    if (!/^-?\d/.test(text) || jsonFault(text)) throw new Error("Enter a number, such as 5 or -3.");
    return parseExactly(text);
  }
  return { node: labelled(label, input), read };
}

/**
 * A choice of types, and below it the editor for the chosen one.
 * @template T
 * @param {string[]} types
 * @param {(type: string) => Editor<T>} editorFor
 * @returns {Editor<{type: string, content: T}>}
 */
export function typeEditor(types, editorFor, first = types[0]) {
  const choice = select(types);
  choice.value = first;
  let editor = editorFor(first);
  const slot = h("div", {}, editor.node);
  choice.addEventListener("change", () => {
    editor = editorFor(choice.value);
    fill(slot, editor.node);
  });
  return {
    node: h("div", {}, types.length > 1 && labelled("Type", choice), slot),
    read: () => ({ type: choice.value, content: editor.read() }),
  };
}

/**
 * @template T, U
 * @param {Editor<T>} editor
 * @param {(value: T) => U} convert
 * @returns {Editor<U>}
 */
export function converted({ node, read }, convert) {
  return { node, read: () => convert(read()) };
}

/**
 * @param {string} type
 * @param {any} [initial] a value of that type
 * @returns {Editor<unknown>}
 */
function editorOfType(type, initial) {
  switch (type) {
    case "string":
    case "bytes": {
      const bytes = bytesOf(initial ?? "");
      const editor = bytesEditor("Value", bytes, /\\[nr]|.{60}/.test(JSON.stringify(bytes)) ? 8 : 1);
      return converted(editor, type === "string" ? asString : asBytes);
    }
    case "number":
      return numberEditor("Value", initial);
    case "boolean": {
      const choice = select(initial === false ? ["false", "true"] : ["true", "false"]);
      return { node: labelled("Value", choice), read: () => choice.value === "true" };
    }
    case "null":
      return { node: h("div"), read: () => null };
    case "time": {
      const input = h("input", { ...VERBATIM, value: initial?.$time ?? new Date().toISOString() });
      return { node: labelled("Value", input), read: () => ({ $time: input.value.trim() }) };
    }
    case "list":
      return converted(jsonEditor("Value", indented(JSON.stringify(initial ?? []))), (text) => {
        if (!text.trim().startsWith("[")) throw new Error("A list must be a JSON array, such as [1, 2].");
        return parseExactly(text);
      });
    case "set":
      return converted(bytesEditor("Member"), (member) => ({ $set: [asString(member)] }));
    default: {
      const { node, read } = fieldEditor();
      const fields = h("fieldset", {}, h("legend", {}, "First field of the object"), node);
      return { node: fields, read: () => Object.fromEntries([read()]) };
    }
  }
}

/**
 * Edits a value that is neither a set nor an object. The user may also change its type.
 * @param {unknown} initial
 */
export function leafEditor(initial) {
  const own = typeOf(initial);
  const editor = typeEditor(LEAF_TYPES, (type) => editorOfType(type, type === own ? initial : undefined), own);
  editor.node.lastElementChild?.querySelector("input, textarea, select")?.setAttribute("autofocus", "");
  return converted(editor, ({ content }) => content);
}

/** @returns {Editor<[string, unknown]>} the key and the value of a new field */
export function fieldEditor() {
  const name = bytesEditor("Field name");
  const value = typeEditor([...LEAF_TYPES, "set", "object"], editorOfType);
  /** @returns {[string, unknown]} */
  function read() {
    if (name.read() === "") throw new Error("Enter a name for the field.");
    return [keyOf(name.read()), value.read().content];
  }
  return { node: h("div", {}, name.node, value.node), read };
}
