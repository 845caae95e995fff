// The values of a map's document, in the JSON of `document=true`.

import { fromArray, toArray, toBase64 } from "./bytes.js";
import { plural, spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

const BASE64_NAME = "$base64:";
const TAGS = ["time", "bytes", "set", "siblings"];

/**
 * @param {string} key of a JSON object
 * @returns {Bytes}
 */
export function nameOf(key) {
  if (key.startsWith(BASE64_NAME)) return fromArray(toArray({ base64: key.slice(BASE64_NAME.length) }));
  return key.replace(/^\$\$/, "$");
}

/** @param {Bytes} name */
export function keyOf(name) {
  return typeof name === "string" ? name.replace(/^\$/, "$$$$") : BASE64_NAME + name.base64;
}

/**
 * @param {any} value
 * @returns {string}
 */
export function typeOf(value) {
  if (value === null) return "null";
  if (Array.isArray(value)) return "list";
  if (typeof value !== "object") return typeof value;
  // Only a number that keeps its digits has no prototype.
  if (Object.getPrototypeOf(value) === null) return "number";
  return TAGS.find((tag) => `$${tag}` in value) ?? "object";
}

/**
 * @param {any} value a string, or a value of the type `bytes`
 * @returns {Bytes}
 */
export function bytesOf(value) {
  return typeof value === "string" ? value : fromArray(toArray({ base64: value.$bytes }));
}

/** @param {Bytes} bytes */
export function asBytes(bytes) {
  return { $bytes: toBase64(toArray(bytes)) };
}

/** @param {Bytes} bytes */
export function asString(bytes) {
  return typeof bytes === "string" ? bytes : asBytes(bytes);
}

/**
 * The value on one line, without quotes.
 * @param {any} value
 * @returns {string}
 */
export function outline(value) {
  switch (typeOf(value)) {
    case "object":
      return `{${Object.entries(value).map(([key, inner]) => `${spell(nameOf(key))}: ${outline(inner)}`).join(", ")}}`;
    case "list":
    case "set":
      return `[${(value.$set ?? value).map(outline).join(", ")}]`;
    case "siblings":
      return value.$siblings.map(outline).join(" | ");
    case "number":
      return JSON.stringify(value).replace(/^-?\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ","));
    case "bytes":
      return plural(toArray(bytesOf(value)).length, "byte");
    default:
      return String(value?.$time ?? value);
  }
}
