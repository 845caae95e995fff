// A map as a tree. Each open node reads its own page, so the size of the map does not matter.

import { splitField } from "./bytes.js";
import { counterButtons } from "./counter.js";
import { ask } from "./dialog.js";
import { button, h, keyedRows, notice } from "./dom.js";
import { bytesEditor, fieldEditor } from "./editors.js";
import { PAGE_SIZE, countButton, pager } from "./part.js";
import { addMemberButton, setPanel } from "./set.js";
import { changing, showBytes, showInteger, spell } from "./show.js";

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
    const hint = h("p", { class: "hint" }, "If a field has this name and kind already, it is updated.");
    ask({ title: `Add a field to ${name}`, content: [node, hint], verb: "Add", submit });
  }
  return button("Add field", add, { "aria-label": `Add field to ${name}` });
}

/**
 * @param {Part} part the field
 * @param {Field} current
 * @returns {Cells}
 */
function leafCells(part, current) {
  const { name, kind } = splitField(current.name);
  const title = spell(name);
  const value = h("span", { class: "value" });
  const draw = changing(value, (now) => [kind === "counter" ? showInteger(now) : showBytes(now)]);

  function edit() {
    const { node, read } = bytesEditor("Value", current.value, /\\n|.{60}/.test(JSON.stringify(current.value)) ? 8 : 1);
    ask({ title: `Edit ${title}`, content: [node], verb: "Save", submit: () => part.update(read()) });
  }
  const flip = () => (current.value ? part.update(false, current.context) : part.update(true));
  const flag = kind === "flag" && button("", flip, { role: "switch", "aria-label": title });
  if (flag) value.append(flag);

  /** @param {Field} field */
  function show(field) {
    current = field;
    if (flag) flag.setAttribute("aria-checked", field.value);
    else draw(field.value);
  }
  const buttons = kind === "counter" ? counterButtons(title, (amount) => part.update(amount)) : [];
  if (kind === "register") buttons.push(button("Edit", edit, { "aria-label": `Edit ${title}` }));
  return { label: h("span", { class: "leaf" }, showBytes(name)), value, buttons, show };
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
  return { label, buttons: [(kind === "map" ? addFieldButton : addMemberButton)(part, title)], below, show };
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
    const warning = isBranch && h("p", {}, "This removes all that it holds at that moment, even what you have not seen.");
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
 * @param {Part} part
 * @param {string} name of the part
 * @param {Tree} tree
 * @returns {Panel}
 */
export function mapPanel(part, name, tree = { toOpen: 12 }) {
  const list = h("ul", { class: "fields", "aria-label": `Fields of ${name}` });
  const showFields = keyedRows(list, (/** @type {Field} */ field) => field.name, (field) => fieldRow(part, field, tree));
  const empty = h("p", { class: "hint", hidden: true }, "No fields here.");
  const large = h("span", { hidden: true }, countButton(part, "field"));
  const pages = pager(
    part,
    ({ after }) => part.read("fields", [["after", after], ["limit", PAGE_SIZE]]),
    (/** @type {{fields: Field[], next: string | null, context: string}} */ { fields, next, context }) => {
      showFields(fields.map((field) => ({ ...field, context })));
      empty.hidden = fields.length > 0;
      large.hidden &&= next === null;
    },
  );
  const tools = h("div", { class: "tools" }, part.fields.length === 0 && addFieldButton(part, name), large, pages.node);
  return { node: h("div", {}, tools, pages.problem, empty, list), refresh: pages.refresh };
}
