// Parses and indents JSON without rounding its numbers.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
const INDENTED_CHARACTERS_MAX = 1024 * 1024;
/** Without a limit, the text would grow with the square of its depth. */
const LEVELS_MAX = 32;

/** @param {import("./bytes.js").Bytes} [contentType] */
export function isJsonType(contentType) {
  return typeof contentType === "string" && /^[^;]*[/+]json\s*(;|$)/i.test(contentType);
}

/**
 * @param {import("./bytes.js").Bytes} bytes
 * @returns {string | undefined} why they are not JSON
 */
export function jsonFault(bytes) {
  if (typeof bytes !== "string") return "The bytes are not UTF-8";
  try {
    JSON.parse(bytes);
    return undefined;
  } catch (error) {
    return /** @type {Error} */ (error).message;
  }
}

/**
 * Like `JSON.parse`, but `JSON.stringify` writes each number of the result with its original digits.
 * @param {string} text
 * @returns {any}
 */
export function parseExactly(text) {
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const keepDigits = (_, value, context) => {
    if (typeof value !== "number" || String(value) === context?.source) return value;
    if (!context) throw new Error("This browser would round numbers. The console needs a newer version.");
    return /** @type {any} */ (JSON).rawJSON(context.source);
  };
  return JSON.parse(text, keepDigits);
}

/**
 * Changes only the white space of a JSON object or array, and nothing in any other text.
 * @param {string} text
 */
export function indented(text) {
  if (text.length > INDENTED_CHARACTERS_MAX || !/^\s*[{[]/.test(text) || jsonFault(text)) return text;
  let depth = 0;
  const newLine = (step = 0) => `\n${"  ".repeat(Math.min((depth += step), LEVELS_MAX))}`;
  return text.replace(TOKEN, (token) => {
    if (token === "{" || token === "[") return token + newLine(1);
    if (token === "}" || token === "]") return newLine(-1) + token;
    if (token === ",") return token + newLine();
    if (token === ":") return ": ";
    return token.startsWith('"') ? token : token.replace(/\s/g, "");
  });
}
