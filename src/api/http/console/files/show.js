// Shows bytes and numbers. What is not literal text, such as hex or an invisible character, stands in a tag.

import { toArray, toHex } from "./bytes.js";
import { fill, h } from "./dom.js";

/** @import { Bytes } from "./bytes.js" */

const LINE_CHARACTERS_MAX = 200;
const LINE_BYTES_MAX = 50;

/** Invisible characters that shape their neighbours. After an ASCII letter, a joiner would only make two names look alike. */
const SHAPING = [
  /(?<=[^\P{L}a-zA-Z])\p{Join_Control}(?=[\p{L}\p{M}])/u,
  /(?<=[^\P{M}\p{Default_Ignorable_Code_Point}])\p{Join_Control}/u,
  /(?<=\p{Extended_Pictographic}(?:\ufe0f|\p{Emoji_Modifier})?)\u200d(?=\p{Extended_Pictographic})/u,
  /(?<=[\p{Extended_Pictographic}\p{Ideographic}\p{Script=Mongolian}])\p{Variation_Selector}/u,
  // Keycaps, and the flags of regions.
  /(?<=[\d#*])\ufe0f(?=\u20e3)/u,
  /(?<=\u{1f3f4}[\u{e0030}-\u{e007a}]{0,6})[\u{e0030}-\u{e007f}]/u,
].map(({ source }) => source);
const INVISIBLE = String.raw`(?=[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}])(?!${SHAPING.join("|")})[^]`;
const INVISIBLE_IN_LINE = new RegExp(`((?! )${INVISIBLE}|^ | $)`, "u");
const INVISIBLE_IN_BLOCK = new RegExp(`((?![ \\n\\t])${INVISIBLE})`, "u");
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
 * @param {string} text
 * @param {RegExp} invisible
 */
function pieces(text, invisible) {
  const fragment = new DocumentFragment();
  text.split(invisible).forEach((piece, i) => piece && fragment.append(i % 2 ? escaped(piece) : piece));
  return fragment;
}

/**
 * A part of a text, without halves of characters.
 * @param {string} text
 * @param {number} start
 * @param {number} [end]
 */
export function slice(text, start, end) {
  return text.slice(start, end).replace(/^[\udc00-\udfff]|[\ud800-\udbff]$/g, "");
}

/** @param {Bytes} bytes */
export function cutTag(bytes) {
  return tag(`… ${plural(toArray(bytes).length, "byte")} in all`);
}

/** @param {Bytes} bytes */
export function exceedsLine(bytes) {
  return typeof bytes === "string" ? bytes.length > LINE_CHARACTERS_MAX : toArray(bytes).length > LINE_BYTES_MAX;
}

/** @param {Bytes} bytes */
function lineStart(bytes) {
  if (typeof bytes !== "string") return [tag("hex"), ` ${toHex(toArray(bytes).subarray(0, LINE_BYTES_MAX))}`];
  return [bytes === "" ? tag("empty") : pieces(slice(bytes, 0, LINE_CHARACTERS_MAX), INVISIBLE_IN_LINE)];
}

/** @param {Bytes} bytes */
export function showBytes(bytes) {
  return h("bdi", { class: "bytes" }, ...lineStart(bytes), exceedsLine(bytes) && cutTag(bytes));
}

/** @param {string} text a summary, whose size means nothing */
export function showSummary(text) {
  return h("bdi", { class: "bytes" }, ...lineStart(text), exceedsLine(text) && "…");
}

/** @param {string} text */
export function showLines(text) {
  return pieces(text, INVISIBLE_IN_BLOCK);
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

export const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds >= 1) return `${short(seconds)} s`;
  return seconds >= 0.001 || seconds === 0 ? `${short(seconds * 1e3)} ms` : `${short(seconds * 1e6)} µs`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["bytes", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(bytes || 1) / 10);
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${units[power]}`;
}
