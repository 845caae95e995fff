// The view of one key, which follows its changes.

import { get, hasCode, isPassing, pathOf } from "./api.js";
import { counterButtons } from "./counter.js";
import { createKey } from "./create.js";
import { ask } from "./dialog.js";
import { button, fill, h, messageOf, setText } from "./dom.js";
import { expiryNote } from "./expiry.js";
import { loader } from "./live.js";
import { mapPanel } from "./map.js";
import { askToReplace, deleteKey } from "./object.js";
import { Part } from "./part.js";
import { editAsJson } from "./replace.js";
import { heading } from "./route.js";
import { addMemberButton, setPanel } from "./set.js";
import { changing, showBytes, showInteger, spell } from "./show.js";
import { siblingsPanel } from "./siblings.js";
import { watch } from "./watch.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { State } from "./watch.js" */
/** @typedef {{node: HTMLElement, show: (state: State) => void}} Body */

/**
 * @param {string} caption
 * @param {HTMLElement[]} buttons
 * @returns {Body}
 */
function numberBody(caption, buttons) {
  const number = h("output", { class: "number", "aria-label": caption, "aria-live": "off" });
  const draw = changing(number, (/** @type {number | string} */ value) => [showInteger(value)]);
  const node = h("div", {}, h("h2", {}, caption), number, h("div", { class: "tools" }, ...buttons));
  return { node, show: (state) => draw(state.value) };
}

/**
 * @param {Exclude<State["type"], "object" | null>} type
 * @param {Part} part
 * @param {string} name
 * @returns {Body}
 */
function dataTypeBody(type, part, name) {
  if (type === "counter") return numberBody("Value", counterButtons(name, (increment) => part.update({ increment })));
  if (type === "hll") return numberBody("Estimated number of members", [addMemberButton(part, name)]);
  const { node, refresh } = type === "map" ? mapPanel(part, name) : setPanel(part, name, type === "set");
  return { node, show: refresh };
}

/**
 * @param {State["type"]} type
 * @param {Bytes[]} names
 * @param {Part} part
 * @returns {Body}
 */
function bodyFor(type, names, part) {
  const name = spell(names[2]);
  if (type === "object") return siblingsPanel(part, name, true);
  if (type === null) {
    const text = h("p", {}, "This key does not exist. Its value will appear here when a client writes it.");
    const create = button("Create it", () => createKey(names), { class: "primary" });
    return { node: h("div", { class: "card" }, text, create), show() {} };
  }
  const bodies = [dataTypeBody(type, part, name), siblingsPanel(part, name, false)];
  return {
    node: h("div", {}, h("div", { class: "card" }, bodies[0].node), bodies[1].node),
    show: (state) => bodies.forEach((body) => body.show(state)),
  };
}

/**
 * @param {Part} key
 * @param {Bytes} name
 * @param {State} shown
 */
function askToDelete(key, name, shown) {
  const isPlain = shown.type === "object";
  const extent = isPlain ? "This deletes the values that you see." : "This deletes the entire value, including changes that you have not seen.";
  const question = { title: "Delete this key?", content: [h("p", {}, showBytes(name)), h("p", {}, extent)], verb: "Delete", loss: true };
  if (isPlain) askToReplace(key, shown, question, () => ({ deleted: true }));
  else ask({ ...question, submit: () => deleteKey(key) });
}

/**
 * Sets and maps read their own parts. The other types need the value that an event may lack.
 * @param {State} state
 * @param {Part} part
 * @returns {Promise<State>}
 */
async function completed(state, part) {
  if (!state.too_large || state.type === "map" || state.type === "set" || state.type === "gset") return state;
  return get(part.path, [], part.signal).catch((error) => (hasCode(error, "not_found") ? { type: null } : Promise.reject(error)));
}

/**
 * @param {Bytes[]} names
 * @param {AbortSignal} signal
 */
export function keyView(names, signal) {
  const part = new Part(pathOf(names), signal);
  /** @type {State} */
  let latest;
  /** @type {State} */
  let shown;
  /** @type {Body | undefined} */
  let body;
  const kind = h("span", { class: "kind" });
  const link = h("span", { class: "state", role: "status" });
  const expiry = expiryNote();
  const edit = button("Edit as JSON", () => editAsJson(part, spell(names[2])), { hidden: true });
  const deletion = button("Delete key", () => askToDelete(part, names[2], shown), { class: "loss", hidden: true });
  const ended = h("p", { class: "problem", role: "alert" });
  const slot = h("div", { tabindex: -1 });

  const { problem, refresh } = loader(signal, async () => {
    const state = await completed(latest, part);
    if (!body || state.type !== shown.type) {
      if ([slot, edit, deletion].some((node) => node.contains(document.activeElement))) slot.focus();
      body = bodyFor(state.type, names, part);
      fill(slot, body.node);
      setText(kind, state.type ?? "");
      edit.hidden = state.type !== "map";
      deletion.hidden = state.type === null;
    }
    shown = state;
    expiry.show(state.expires_at);
    body.show(state);
    part.events.dispatchEvent(new Event("change"));
  });

  /**
   * @param {string} text
   * @param {string} failure
   */
  function showLink(text, failure = "") {
    setText(link, text);
    link.classList.toggle("good", text === "Live");
    setText(ended, failure);
  }
  watch(
    part.path,
    signal,
    (state) => {
      latest = state;
      showLink("Live");
      refresh();
    },
    (error) => showLink(isPassing(error) ? "Reconnecting" : "Not live", messageOf(error)),
  );
  return [heading(names, kind, link, expiry.node, h("span", { class: "end" }, edit, deletion)), ended, problem, slot];
}
