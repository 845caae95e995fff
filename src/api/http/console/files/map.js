// A map as a tree. Each open node reads its own page, so the size of the map does not matter.

import { hasCode } from "./api.js";
import { joinField, splitField } from "./bytes.js";
import { ask } from "./dialog.js";
import { button, h, keyedRows, notice } from "./dom.js";
import { bytesEditor, fieldEditor } from "./editors.js";
import { leafCells } from "./leaf.js";
import { PAGE_SIZE, countButton, jsonButton, pager } from "./part.js";
import { addMemberButton, setPanel } from "./set.js";
import { changing, showBytes, spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Panel, Part } from "./part.js" */
/** @typedef {{name: string, value?: any, context: string}} Field with the context of its page */
/** @typedef {{toOpen: number}} Tree how many more sets and maps open by themselves */

/**
 * What a kind of field puts into its row.
 * @typedef {object} Cells
 * @property {HTMLElement} label
 * @property {HTMLElement} [value]
 * @property {HTMLElement[]} buttons
 * @property {HTMLElement} [below]
 * @property {(field: Field) => void} show
 */

/**
 * @param {Part} part
 * @param {string} name of the part
 */
function addFieldButton(part, name) {
  function add() {
    const { node, read } = fieldEditor();
    const submit = () => part.update(read()).then(() => notice("Added."));
    const hint = h("p", { class: "hint" }, "If a field with this name and kind already exists, it is updated.");
    ask({ title: `Add a field to ${name}`, content: [node, hint], verb: "Add", submit });
  }
  return button("Add field", add, { "aria-label": `Add field to ${name}` });
}

/**
 * @param {Part} part the field
 * @param {Field} field
 * @param {Tree} tree
 * @returns {Cells}
 */
function branchCells(part, field, tree) {
  const { name, kind } = splitField(field.name);
  const title = spell(name);
  const panel = kind === "map" ? mapPanel(part, title, tree) : setPanel(part, title);
  const below = h("div", { class: "branch", hidden: tree.toOpen-- <= 0 }, panel.node);
  const label = button(showBytes(name), toggle, { class: "toggle" });
  function toggle() {
    below.hidden = !below.hidden;
    show();
  }
  function show() {
    label.setAttribute("aria-expanded", String(!below.hidden));
    if (!below.hidden) panel.refresh();
  }
  const buttons = [jsonButton(part, title), (kind === "map" ? addFieldButton : addMemberButton)(part, title)];
  return { label, buttons, below, show };
}

/**
 * @param {Part} map
 * @param {Field} current
 * @param {Tree} tree
 * @returns {import("./dom.js").Row<Field>}
 */
function fieldRow(map, current, tree) {
  const { name, kind } = splitField(current.name);
  const isBranch = kind === "set" || kind === "map";
  const cells = (isBranch ? branchCells : leafCells)(map.child(current.name), current, tree);

  function remove() {
    // The context of a page does not cover what is inside its sets and maps.
    const context = isBranch ? undefined : current.context;
    const warning = isBranch && h("p", {}, "This removes the entire field, including changes that you have not seen.");
    const submit = () => map.update({ remove: [current.name] }, context);
    ask({ title: `Remove this ${kind}?`, content: [h("p", {}, showBytes(name)), warning], verb: "Remove", loss: true, submit });
  }
  const removal = button("Remove", remove, { class: "loss", "aria-label": `Remove ${kind} ${spell(name)}` });
  const row = h(
    "div",
    { class: "field", role: "group", "aria-label": `${kind} ${spell(name)}` },
    h("span", { class: "name" }, cells.label, h("span", { class: "kind" }, kind)),
    cells.value,
    h("span", { class: "actions" }, ...cells.buttons, removal),
  );
  return { node: h("li", {}, row, cells.below), show: (field) => cells.show((current = field)) };
}

/**
 * A page begins after its position. One that was sought begins with the fields of that name, of which the counter is first.
 * @param {Part} part
 * @param {{after?: Bytes, sought?: boolean}} position
 * @returns {Promise<{fields: Field[], next: string | null, missing: Bytes | null}>}
 */
async function readPage(part, { after, sought }) {
  const name = after ?? "";
  const counter = joinField(name, "counter");
  /** @type {{fields: Field[], next: string | null, context: string}} */
  const page = await part.read("fields", [["after", sought ? counter : after], ["limit", PAGE_SIZE]]);
  const fields = page.fields.map((field) => ({ ...field, context: page.context }));
  if (!sought) return { fields, next: page.next, missing: null };
  try {
    fields.unshift({ ...(await part.child(counter).read("value")), name: counter });
  } catch (error) {
    if (!hasCode(error, "no_such_field")) throw error;
  }
  const found = fields.some((field) => field.name === joinField(name, splitField(field.name).kind));
  return { fields, next: page.next, missing: found ? null : name };
}

/**
 * @param {Part} part
 * @param {string} name of the part
 * @param {Tree} tree
 * @returns {Panel}
 */
export function mapPanel(part, name, tree = { toOpen: 12 }) {
  const list = h("ul", { class: "fields", "aria-label": `Fields of ${name}` });
  const showFields = keyedRows(list, (/** @type {Field} */ field) => field.name, (field) => fieldRow(part, field, tree));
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
    const advice = h("p", { class: "hint" }, "Enter a name or prefix, without a suffix such as _set.");
    ask({ title: `Find a field of ${name}`, content: [node, advice], verb: "Find", submit: () => pages.seek(read()) });
  }

  const own = part.fields.length === 0 ? [addFieldButton(part, name), jsonButton(part, name)] : [];
  const tools = h("div", { class: "tools" }, ...own, large, pages.node);
  return { node: h("div", {}, tools, pages.problem, hint, list), refresh: pages.refresh };
}
