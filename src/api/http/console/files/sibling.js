// Shows one value of a plain object and its metadata, with marks where its siblings differ.

import { compared, showBlock } from "./block.js";
import { toArray } from "./bytes.js";
import { h } from "./dom.js";
import { plural, showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/**
 * @typedef {object} Sibling
 * @property {Bytes} [value]
 * @property {Bytes} [content_type]
 * @property {Bytes} [charset]
 * @property {Bytes} [content_encoding]
 * @property {number} [last_modified_us]
 * @property {Bytes[][]} [meta]
 * @property {Bytes[][]} [indexes]
 * @property {Bytes[][]} [links]
 * @property {boolean} [deleted]
 */
/** @typedef {{term: string, parts: Bytes[], separator: string, differs?: boolean}} Fact */
/** @typedef {Sibling & {runs?: import("./diff.js").Run[], facts: Fact[]}} Marked */

/**
 * @param {Sibling} sibling
 * @returns {Fact[]}
 */
function factsOf({ content_type, charset, content_encoding, meta = [], indexes = [], links = [] }) {
  const single = Object.entries({ "Content type": content_type, Charset: charset, Encoding: content_encoding });
  return [
    ...single.flatMap(([term, part]) => (part === undefined ? [] : [{ term, parts: [part], separator: "" }])),
    ...meta.map((parts) => ({ term: "Metadata", parts, separator: " = " })),
    ...indexes.map((parts) => ({ term: "Index", parts, separator: " = " })),
    ...links.map((parts) => ({ term: "Link", parts, separator: " / " })),
  ];
}

/**
 * @param {Sibling[]} siblings
 * @returns {Marked[]}
 */
export function marked(siblings) {
  const live = siblings.filter(({ deleted }) => !deleted);
  const runs = compared(live.map(({ value = "" }) => value));
  const known = live.map((sibling) => new Set(factsOf(sibling).map((fact) => JSON.stringify(fact))));
  return siblings.map((sibling) => ({
    ...sibling,
    runs: runs[live.indexOf(sibling)],
    facts: factsOf(sibling).map((fact) => ({ ...fact, differs: !known.every((facts) => facts.has(JSON.stringify(fact))) })),
  }));
}

/** @param {Marked} sibling */
export function showValue({ deleted, value = "", runs }) {
  return deleted ? h("p", { class: "hint" }, "A client has deleted the object.") : showBlock(value, { runs });
}

/** @param {Marked} sibling */
export function showMetadata({ last_modified_us = NaN, deleted, value = "", facts }) {
  const list = h("dl");
  /** @type {(term: string, content: import("./dom.js").Child) => void} */
  const add = (term, content) => list.append(h("dt", {}, term), h("dd", {}, content));
  const time = new Date(last_modified_us / 1000).toJSON();
  if (time) add("Written", time.replace("T", " ").replace("Z", " UTC"));
  if (!deleted) add("Size", plural(toArray(value).length, "byte"));
  for (const { term, parts, separator, differs } of facts) {
    add(term, h(differs ? "mark" : "span", {}, ...parts.flatMap((part, i) => [i > 0 && separator, showBytes(part ?? "")])));
  }
  return list;
}
