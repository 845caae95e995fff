// The members of a set or gset, a page at a time.

import { hasCode } from "./api.js";
import { toSegment } from "./bytes.js";
import { ask } from "./dialog.js";
import { asString } from "./document.js";
import { button, h, keyedRows, notice } from "./dom.js";
import { bytesEditor } from "./editors.js";
import { PAGE_SIZE, countButton, jsonButton, pager } from "./part.js";
import { changing, showBytes, spell } from "./show.js";
import { showAllButton } from "./whole.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Panel, Part } from "./part.js" */
/** @typedef {{member: Bytes, context: string}} Member */

/**
 * @param {Part} part a set in a document, or a whole key
 * @param {"add" | "remove"} verb
 * @param {Bytes} member
 */
function changeOf(part, verb, member) {
  return part.fields.length ? { [`$${verb}`]: [asString(member)] } : { [verb]: [member] };
}

/**
 * @param {Part} part
 * @param {string} name of the part
 */
export function addMemberButton(part, name) {
  function add() {
    const { node, read } = bytesEditor("Member");
    const submit = () => part.update(changeOf(part, "add", read())).then(() => notice("Added."));
    ask({ title: `Add a member to ${name}`, content: [node], verb: "Add", submit });
  }
  return button("Add member", add, { "aria-label": `Add member to ${name}` });
}

/**
 * @param {Part} part
 * @param {Member} current
 * @param {boolean} removable
 * @returns {import("./dom.js").Row<Member>}
 */
function memberRow(part, current, removable) {
  function remove() {
    const { member, context } = current;
    const submit = () => part.remove(changeOf(part, "remove", member), context, `members/${toSegment(member)}`);
    ask({ title: "Remove this member?", content: [h("p", {}, showBytes(member))], verb: "Remove", loss: true, submit });
  }
  const label = `Remove ${spell(current.member)}`;
  const cross = removable && button("×", remove, { class: "loss", "aria-label": label, title: "Remove" });
  const node = h("li", {}, showBytes(current.member), showAllButton("member", current.member), cross);
  return { node, show: (member) => (current = member) };
}

/**
 * A page begins after its position. One that was sought begins with that member itself, if the set has it.
 * @param {Part} part
 * @param {{after?: Bytes, sought?: boolean}} position
 * @returns {Promise<{members: Member[], next: Bytes | null, missing: Bytes | null}>}
 */
async function readPage(part, { after, sought }) {
  /** @type {{members: Bytes[], next: Bytes | null, context: string}} */
  const page = await part.read("members", [["after", after], ["limit", PAGE_SIZE]]);
  const members = page.members.map((member) => ({ member, context: page.context }));
  if (sought && after !== undefined) {
    try {
      members.unshift(await part.read(`members/${toSegment(after)}`));
    } catch (error) {
      if (!hasCode(error, "no_such_member")) throw error;
      return { members, next: page.next, missing: after };
    }
  }
  return { members, next: page.next, missing: null };
}

/**
 * @param {Part} part
 * @param {string} name of the part
 * @returns {Panel}
 */
export function setPanel(part, name, removable = true) {
  const list = h("ul", { class: "members", "aria-label": `Members of ${name}` });
  const showMembers = keyedRows(
    list,
    (/** @type {Member} */ { member }) => JSON.stringify(member),
    (member) => memberRow(part, member, removable),
  );
  const hint = h("p", { class: "hint", role: "status" });
  const showHint = changing(
    hint,
    (/** @type {{missing: Bytes | null, empty: boolean}} */ { missing, empty }) =>
      missing === null ? [empty && "No members here."] : [showBytes(missing), " is not a member.", !empty && " The next entries are:"],
    false,
  );
  const large = h("span", { class: "pager", hidden: true }, button("Find", find), countButton(part, "member"));
  const pages = pager(
    part,
    readPage.bind(null, part),
    ({ members, missing, next }) => {
      showMembers(members);
      showHint({ missing, empty: members.length === 0 });
      large.hidden &&= next === null;
    },
  );

  function find() {
    const { node, read } = bytesEditor("Member");
    ask({ title: `Find a member of ${name}`, content: [node], verb: "Find", submit: () => pages.seek(read()) });
  }

  const own = part.fields.length === 0 ? [addMemberButton(part, name), jsonButton(part, name)] : [];
  const tools = h("div", { class: "tools" }, ...own, large, pages.node);
  return { node: h("div", {}, tools, pages.problem, hint, list), refresh: pages.refresh };
}
