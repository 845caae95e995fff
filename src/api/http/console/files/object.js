// Writes of a plain object.

import { get, write } from "./api.js";
import { h, notice } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { isJsonType, jsonFault } from "./json.js";
import { askToOverwrite } from "./overwrite.js";
import { marked, showMetadata, showValue } from "./sibling.js";
import { warning } from "./warning.js";

/** @import { Sibling } from "./sibling.js" */
/** @typedef {{siblings?: Sibling[], context?: string}} Version */

/**
 * @param {Sibling} sibling
 * @returns {import("./editors.js").Editor<Sibling>}
 */
export function objectEditor(sibling = { content_type: "text/plain" }) {
  const valueEditor = bytesEditor("Value", sibling.value, 8);
  const typeEditor = bytesEditor("Content type", sibling.content_type);
  const invalid = warning("Save it anyway");
  for (const { node } of [valueEditor, typeEditor]) node.addEventListener("input", invalid.clear);
  function read() {
    const value = valueEditor.read();
    const content_type = typeEditor.read() || undefined;
    const isEncoded = sibling.content_encoding && typeof value !== "string";
    const fault = isJsonType(content_type) && !isEncoded && jsonFault(value);
    if (fault) invalid.raise(fault, h("p", {}, `This is not valid JSON. ${fault}.`));
    invalid.check();
    return { ...sibling, value, content_type };
  }
  return { node: h("div", {}, valueEditor.node, typeEditor.node, invalid.node), read };
}

/**
 * @param {string} path of the key
 * @param {Sibling} sibling
 * @param {import("./api.js").Condition} condition
 * @param {string} [context]
 */
export function put(path, { value = "", content_type, charset, content_encoding, meta, indexes, links }, condition, context) {
  const body = { value, content_type, charset, content_encoding, meta, indexes, links, context };
  return write("PUT", path, { body, condition });
}

/**
 * @param {import("./part.js").Part} key
 * @param {import("./api.js").Condition} [condition]
 * @param {string} [context]
 */
export async function deleteKey(key, condition, context) {
  await write("DELETE", key.path, { condition, context });
  const remains = (await key.tag().catch(() => "*")) !== "*";
  notice(remains ? "The key still exists, because another client has written a value that you had not seen." : "Deleted.", remains);
}

/**
 * Replaces the siblings that were seen. If later writes have only added siblings, the old context spares those.
 * @param {import("./part.js").Part} key
 * @param {Version} seen
 * @param {Parameters<typeof askToOverwrite>[1]} question
 * @param {() => Sibling} replacement
 */
export function askToReplace(key, { siblings: seen = [], context }, question, replacement) {
  /** @param {Version} now */
  function isIntact({ siblings = [] }) {
    const present = new Set(siblings.map((sibling) => JSON.stringify(sibling)));
    return seen.every((sibling) => present.has(JSON.stringify(sibling)));
  }
  askToOverwrite(key, question, {
    read: () => get(key.path),
    conflict(/** @type {Version} */ now) {
      if (isIntact(now)) return undefined;
      const newer = marked([...seen, ...(now.siblings ?? [])]).slice(seen.length);
      return newer.flatMap((sibling) => [showValue(sibling), showMetadata(sibling)]);
    },
    save(now, tag) {
      const sibling = replacement();
      const condition = { "If-Match": tag };
      const covered = isIntact(now) ? context : now.context;
      return sibling.deleted ? deleteKey(key, condition, covered) : put(key.path, sibling, condition, covered);
    },
  });
}
