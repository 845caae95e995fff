// The dialog that edits a whole map as JSON.

import { DELETED, getData, hasCode, write } from "./api.js";
import { showBlock } from "./block.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { jsonEditor } from "./editors.js";
import { warning } from "./warning.js";

/** @param {import("./part.js").Part} key */
async function read(key) {
  const map = await getData(key.path, [], key.signal).catch((error) => Promise.reject(hasCode(error, "not_found") ? new Error(DELETED) : error));
  return { text: JSON.stringify(map.value ?? {}, null, 2), context: map.context };
}

/**
 * The PUT carries the context of the last value that the user has seen, so it fails if the map has changed since.
 * @param {import("./part.js").Part} key
 * @param {string} name
 */
export async function editAsJson(key, name) {
  let seen = await read(key);
  const editor = jsonEditor("Fields", seen.text);
  const newer = warning("Overwrite the other change");
  async function submit() {
    const json = `{"value": ${editor.read()}, "context": ${JSON.stringify(seen.context)}}`;
    newer.check();
    try {
      await write("PUT", key.path, { json });
    } catch (error) {
      if (!hasCode(error, "precondition_failed")) throw error;
      seen = await read(key);
      newer.raise(seen.context, h("p", {}, "The map has changed since you opened the dialog. It is now:"), showBlock(seen.text));
      throw new Error("Nothing was saved, because another client has changed the map.", { cause: error });
    }
  }
  const hint = h("p", { class: "hint" }, 'Fields that you leave out are removed. A set is {"$set": [...]}, and a time is {"$time": "..."}.');
  ask({ title: `Edit ${name} as JSON`, content: [editor.node, hint, newer.node], verb: "Save", submit });
}
