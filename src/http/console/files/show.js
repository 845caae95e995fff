// Shows bytes and numbers. What is not literal text, such as hex or an invisible character, stands in a tag.

import { toArray, toHex } from "./bytes.js";
import { fill, h } from "./dom.js";

/** @import { Bytes } from "./bytes.js" */

const INVISIBLE_IN_LINE = /((?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]|^ | $)/u;
const INVISIBLE_IN_BLOCK = /((?![ \n\t])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}])/u;
/** @type {Record<string, string>} */
const ESCAPES = { "\n": "\\n", "\r": "\\r", "\t": "\\t", " ": "space" };

/** @param {string} text */
export function tag(text) {
  return h("span", { class: "tag" }, text);
}

/** @param {number | string} number a string for more digits than a number holds */
export function showInteger(number) {
  return BigInt(number).toLocaleString("en");
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function plural(count, noun) {
  return `${showInteger(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** @param {string} character */
function escaped(character) {
  return tag(ESCAPES[character] ?? `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`);
}

/**
 * @param {Bytes} bytes
 * @param {number} room in characters
 * @param {RegExp} invisible
 */
function pieces(bytes, room, invisible) {
  const cut = () => tag(`… ${plural(toArray(bytes).length, "byte")} in all`);
  if (bytes === "") return [tag("empty")];
  if (typeof bytes !== "string") {
    const array = toArray(bytes);
    return [tag("hex"), ` ${toHex(array.subarray(0, room / 4))}`, array.length > room / 4 && cut()];
  }
  const start = bytes.slice(0, room).replace(/[\ud800-\udbff]$/, "");
  return [...start.split(invisible).map((piece, i) => (i % 2 ? escaped(piece) : piece)), bytes.length > room && cut()];
}

/** @param {Bytes} bytes */
export function showBytes(bytes) {
  return h("bdi", { class: "bytes" }, ...pieces(bytes, 200, INVISIBLE_IN_LINE));
}

/** @param {Bytes} bytes */
export function showBlock(bytes) {
  return h("pre", { tabindex: 0 }, ...pieces(bytes, 4000, INVISIBLE_IN_BLOCK));
}

/**
 * For labels and titles, which cannot have tags.
 * @param {Bytes} bytes
 */
export function spell(bytes) {
  return showBytes(bytes).textContent ?? "";
}

/**
 * Returns a function that draws a value in `element` whenever it differs from the last one.
 * @template T
 * @param {HTMLElement} element
 * @param {(value: T) => import("./dom.js").Child[]} draw
 * @returns {(value: T) => void}
 */
export function changing(element, draw, flash = true) {
  /** @type {string | undefined} */
  let shown;
  return (value) => {
    const next = JSON.stringify(value);
    if (next === shown) return;
    fill(element, ...draw(value));
    if (flash && shown !== undefined && !matchMedia("(prefers-reduced-motion)").matches) {
      element.animate({ backgroundColor: ["#fab00566", "transparent"] }, 900);
    }
    shown = next;
  };
}
