// Bytes as the API writes them, and their forms in URLs.

/** @typedef {string | {base64: string}} Bytes */

const MARK = "base64:";
const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @param {Bytes} bytes */
export function toArray(bytes) {
  if (typeof bytes === "string") return new TextEncoder().encode(bytes);
  const binary = atob(bytes.base64);
  return new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
}

/** @param {Uint8Array} array */
export function toBase64(array) {
  return btoa(Array.from(array, (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * @param {Uint8Array} array
 * @returns {Bytes}
 */
export function fromArray(array) {
  try {
    return utf8.decode(array);
  } catch {
    return { base64: toBase64(array) };
  }
}

/** @param {number} byte */
function digits(byte) {
  return byte.toString(16).padStart(2, "0");
}

/** @param {Uint8Array} array */
export function toHex(array) {
  return Array.from(array, digits).join(" ");
}

/** @param {string} hex */
export function fromHex(hex) {
  const packed = hex.replace(/\s/g, "");
  if (packed.length % 2 || /[^0-9a-f]/i.test(packed)) throw new Error("Hex needs two digits for each byte, as in ff 00.");
  return fromArray(Uint8Array.from(packed.match(/../g) ?? [], (pair) => parseInt(pair, 16)));
}

/** @param {Bytes} bytes */
export function percentEncode(bytes) {
  return Array.from(toArray(bytes), (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w.~-]/.test(character) ? character : `%${digits(byte).toUpperCase()}`;
  }).join("");
}

/** @param {string} text */
export function percentDecode(text) {
  const pieces = text.split(/%([0-9a-f]{2})/i);
  return fromArray(Uint8Array.from(pieces.flatMap((piece, i) => (i % 2 ? [parseInt(piece, 16)] : [...toArray(piece)]))));
}

/** @param {Bytes} name */
function mark(name) {
  return MARK + toBase64(toArray(name)).replaceAll("/", "_").replaceAll("+", "-");
}

/** @param {Bytes} name */
function unmark(name) {
  const marked = typeof name === "string" && name.startsWith(MARK);
  return marked ? fromArray(toArray({ base64: name.slice(MARK.length).replaceAll("_", "/").replaceAll("-", "+") })) : name;
}

/**
 * A name as a segment of a path. Browsers or proxies would change the names that get a mark.
 * @param {Bytes} name
 */
export function toSegment(name) {
  const encoded = percentEncode(name);
  return /^(\.{0,2}$|base64%3A)|%(2F|5C|00)/.test(encoded) ? percentEncode(mark(name)) : encoded;
}

/** @param {string} segment */
export function fromSegment(segment) {
  return unmark(percentDecode(segment));
}
