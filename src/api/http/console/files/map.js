// A map as a tree, with one row for each name. Each open node reads its own page, so the size of the map does not matter.

import { fromArray, toArray } from "./bytes.js";
import { ask } from "./dialog.js";
import { keyOf, nameOf } from "./document.js";
import { button, h, keyedRows, notice } from "./dom.js";
import { bytesEditor, fieldEditor } from "./editors.js";
import { leafCells, showValue } from "./leaf.js";
import { PAGE_SIZE, countButton, jsonButton, pager } from "./part.js";
import { addMemberButton, setPanel } from "./set.js";
import { changing, showBytes, spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Panel, Part } from "./part.js" */
/** @typedef {{type: string, value?: any}} Typed a set or an object has no value here */
/** @typedef {Typed & {name: string, siblings?: Typed[]}} Field */
/** @typedef {{toOpen: number}} Tree how many more sets and objects open by themselves */

/**
 * What a value puts into its row.
 * @typedef {object} Cells
 * @property {HTMLElement} [value]
 * @property {HTMLElement[]} buttons
 * @property {HTMLElement} [below]
 * @property {(value: any) => void} show
 */

/** @param {Field} field */
const valuesOf = (field) => field.siblings ?? [field];

/**
 * @param {Part} part
 * @param {string} name of the part
 */
function addFieldButton(part, name) {
  function add() {
    const { node, read } = fieldEditor();
    async function submit() {
      const [key, value] = read();
      await part.child(key).update(value, { isNew: true });
      notice("Added.");
    }
    ask({ title: `Add a field to ${name}`, content: [node], verb: "Add", submit });
  }
  return button("Add field", add, { "aria-label": `Add field to ${name}` });
}

/**
 * @param {Part} part the field
 * @param {string} name
 * @param {string} type
 * @param {Tree} tree
 * @returns {Cells}
 */
function branchCells(part, name, type, tree) {
  const panel = type === "object" ? mapPanel(part, name, tree) : setPanel(part, name);
  const below = h("div", { class: "branch", hidden: tree.toOpen <= 0 }, panel.node);
  const adding = (type === "object" ? addFieldButton : addMemberButton)(part, name);
  return { buttons: [adding], below, show: () => below.hidden || panel.refresh() };
}

/**
 * @param {Part} part the field
 * @param {Bytes} name
 * @param {boolean} hasBranch
 */
async function askToRemove(part, name, hasBranch) {
  // A removal with the context of this read spares later writes. Reading a set or an object could take long.
  const seen = hasBranch ? undefined : await part.read("value");
  const extent = seen ? showValue(seen.value) : "This removes the entire field, including changes that you have not seen.";
  const submit = () => (seen ? part.remove({ $unset: true }, seen.context, "value") : part.update({ $unset: true }));
  ask({ title: "Remove this field?", content: [h("p", {}, showBytes(name)), h("p", {}, extent)], verb: "Remove", loss: true, submit });
}

/**
 * @param {Part} map
 * @param {Field} field
 * @param {Tree} tree
 * @returns {import("./dom.js").Row<Field>}
 */
function fieldRow(map, field, tree) {
  const [part, name] = [map.child(field.name), nameOf(field.name)];
  const title = spell(name);
  const types = valuesOf(field).map(({ type }) => type);
  const all = types.map((type) => (["set", "object"].includes(type) ? branchCells(part, title, type, tree) : leafCells(part, title, type, !field.siblings)));
  const branches = all.flatMap(({ below }) => below ?? []);
  tree.toOpen -= branches.length;
  const label = branches.length ? button(showBytes(name), toggle, { class: "toggle" }) : h("span", { class: "leaf" }, showBytes(name));
  function toggle() {
    for (const branch of branches) branch.hidden = !branch.hidden;
    show(field);
  }
  /** @param {Field} now */
  function show(now) {
    field = now;
    if (branches.length) label.ariaExpanded = String(!branches[0].hidden);
    valuesOf(now).forEach(({ value }, at) => all[at].show(value));
  }
  const removal = button("Remove", () => askToRemove(part, name, branches.length > 0), { class: "loss", "aria-label": `Remove field ${title}` });
  const json = branches.length > 0 && !field.siblings && jsonButton(part, title);
  const row = h(
    "div",
    { class: "field", role: "group", "aria-label": `${field.type} ${title}` },
    h("span", { class: "name" }, label, h("span", { class: "kind" }, field.siblings ? `siblings: ${types.join(", ")}` : field.type)),
    ...all.map(({ value }) => value),
    h("span", { class: "actions" }, json, ...all.flatMap(({ buttons }) => buttons), removal),
  );
  return { node: h("li", {}, row, ...branches), show };
}

/**
 * A position just before a name. No text lies between the two, because UTF-8 never has the byte 255.
 * @param {Bytes} name
 */
function before(name) {
  const bytes = [...toArray(name)];
  const last = bytes.pop();
  return last === undefined ? undefined : keyOf(fromArray(Uint8Array.from(last ? [...bytes, last - 1, 255] : bytes)));
}

/**
 * A page begins after its position. One that was sought begins with that name itself, if the map has it.
 * @param {Part} part
 * @param {{after?: Bytes, sought?: boolean}} position
 * @returns {Promise<{fields: Field[], next: string | null, missing: Bytes | null}>}
 */
async function readPage(part, { after, sought }) {
  const name = after ?? "";
  /** @type {{fields: Field[], next: string | null}} */
  const { fields, next } = await part.read("fields", [["after", sought ? before(name) : after], ["limit", PAGE_SIZE]]);
  return { fields, next, missing: sought && !fields.some((field) => field.name === keyOf(name)) ? name : null };
}

/**
 * @param {Part} part
 * @param {string} name of the part
 * @param {Tree} tree
 * @returns {Panel}
 */
export function mapPanel(part, name, tree = { toOpen: 12 }) {
  const list = h("ul", { class: "fields", "aria-label": `Fields of ${name}` });
  const showFields = keyedRows(list, (/** @type {Field} */ field) => JSON.stringify([field.name, valuesOf(field).map(({ type }) => type)]), (field) => fieldRow(part, field, tree));
  const hint = h("p", { class: "hint", role: "status" });
  const showHint = changing(
    hint,
    (/** @type {{missing: Bytes | null, empty: boolean}} */ { missing, empty }) =>
      missing === null ? [empty && "No fields here."] : ["No field is named ", showBytes(missing), ".", !empty && " The next entries are:"],
    false,
  );
  const large = h("span", { class: "pager", hidden: true }, button("Find", find), countButton(part, "field"));
  const pages = pager(part, readPage.bind(null, part), ({ fields, missing, next }) => {
    showFields(fields);
    showHint({ missing, empty: fields.length === 0 });
    large.hidden &&= next === null;
  });

  function find() {
    const { node, read } = bytesEditor("Field name");
    const advice = h("p", { class: "hint" }, "Enter a name or a prefix.");
    ask({ title: `Find a field of ${name}`, content: [node, advice], verb: "Find", submit: () => pages.seek(read()) });
  }

  const own = part.fields.length === 0 ? [addFieldButton(part, name), jsonButton(part, name)] : [];
  const tools = h("div", { class: "tools" }, ...own, large, pages.node);
  return { node: h("div", {}, tools, pages.problem, hint, list), refresh: pages.refresh };
}
