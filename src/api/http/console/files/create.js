// The dialog that creates a key.

import { get, hasCode, pathOf, write } from "./api.js";
import { ask } from "./dialog.js";
import { bytesEditor, converted, fieldEditor, numberEditor, typeEditor } from "./editors.js";
import { objectEditor, put } from "./object.js";
import { linkTo } from "./route.js";
import { spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

/**
 * What keys of a bucket type can hold. Users who may not list the type must choose for themselves.
 * @param {Bytes} type
 * @returns {Promise<string[]>}
 */
async function kindsOf(type) {
  const [first] = (await get("/types", [["prefix", type], ["limit", 1]])).types;
  const listed = JSON.stringify(first?.name) === JSON.stringify(type);
  return listed ? [first.datatype ?? "object"] : ["object", "map", "set", "gset", "counter", "hll"];
}

/**
 * @param {string} type of the new key
 * @returns {import("./editors.js").Editor<unknown>} its first value, or the operation that writes that value
 */
function contentEditor(type) {
  if (type === "object") return objectEditor();
  if (type === "map") return converted(fieldEditor(), (field) => ({ update: Object.fromEntries([field]) }));
  if (type === "counter") return converted(numberEditor("Amount"), (increment) => ({ increment }));
  return converted(bytesEditor("Member"), (member) => ({ add: [member] }));
}

/** @param {Bytes[]} known a bucket type, and perhaps a bucket and a key; the dialog asks for the rest */
export async function createKey(known) {
  const rest = ["Bucket", "Key"].slice(known.length - 1).map((label) => bytesEditor(label));
  const first = typeEditor(await kindsOf(known[0]), contentEditor);

  async function submit() {
    const names = [...known, ...rest.map((editor) => editor.read())];
    const path = pathOf(names);
    const { type, content } = first.read();
    const condition = /** @type {const} */ ({ "If-None-Match": "*" });
    try {
      if (type === "object") await put(path, /** @type {import("./sibling.js").Sibling} */ (content), condition);
      else await write("POST", path, { body: content, condition });
    } catch (error) {
      throw hasCode(error, "precondition_failed") ? new Error("This key already exists.") : error;
    }
    location.hash = linkTo({ names });
  }
  const content = [...rest.map((editor) => editor.node), first.node];
  ask({ title: `New key in ${known.slice(0, 2).map(spell).join(" / ")}`, content, verb: "Create", submit });
}
