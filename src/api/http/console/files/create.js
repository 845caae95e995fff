// The dialog that creates a key.

import { get, hasCode, pathOf, request } from "./api.js";
import { ask } from "./dialog.js";
import { bytesEditor, kindEditor, operationEditor } from "./editors.js";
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

/** @param {Bytes[]} known a bucket type, and perhaps a bucket and a key; the dialog asks for the rest */
export async function createKey(known) {
  const rest = ["Bucket", "Key"].slice(known.length - 1).map((label) => bytesEditor(label));
  const first = kindEditor(await kindsOf(known[0]), (kind) => (kind === "object" ? objectEditor() : operationEditor(kind)));

  async function submit() {
    const names = [...known, ...rest.map((editor) => editor.read())];
    const path = pathOf(names);
    const { kind, content } = first.read();
    const condition = /** @type {const} */ ({ "If-None-Match": "*" });
    try {
      if (kind === "object") await put(path, /** @type {import("./sibling.js").Sibling} */ (content), condition);
      else await request(path, { method: "POST", body: kind === "counter" ? { increment: content } : content, condition });
    } catch (error) {
      throw hasCode(error, "precondition_failed") ? new Error("This key already exists.") : error;
    }
    location.hash = linkTo({ names });
  }
  const content = [...rest.map((editor) => editor.node), first.node];
  ask({ title: `New key in ${known.slice(0, 2).map(spell).join(" / ")}`, content, verb: "Create", submit });
}
