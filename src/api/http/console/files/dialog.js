// Questions in a modal dialog. It stands outside the view, so live changes leave what is typed alone.

import { button, form, h, messageOf, notice } from "./dom.js";

/** @import { Child } from "./dom.js" */

/**
 * @param {HTMLDialogElement} dialog
 * @returns {AbortSignal} ends with the dialog
 */
function open(dialog) {
  const life = new AbortController();
  dialog.addEventListener("close", () => {
    dialog.remove();
    life.abort();
  });
  document.body.append(dialog);
  dialog.showModal();
  return life.signal;
}

/**
 * The dialog stays open until `submit` succeeds. If it asks before a loss, the focus starts on Cancel.
 * @param {object} question
 * @param {string} question.title
 * @param {Child[]} question.content
 * @param {string} question.verb
 * @param {boolean} [question.loss]
 * @param {() => unknown} question.submit
 */
export function ask({ title, content, verb, loss = false, submit }) {
  const dialog = h("dialog", { "aria-label": title }, h("h2", {}, title));
  const buttons = [
    button("Cancel", () => dialog.close(), { autofocus: loss }),
    h("button", { class: loss ? "primary loss" : "primary" }, verb),
  ];
  dialog.append(
    form(content, buttons, async () => {
      try {
        await submit();
      } catch (error) {
        if (dialog.open) throw error;
        notice(messageOf(error), true);
      }
      dialog.close();
    }),
  );
  return open(dialog);
}

/**
 * A dialog that only shows something.
 * @param {string} title
 * @param {Child} content
 * @param {Child[]} buttons
 */
export function tell(title, content, buttons) {
  // Content that was slow to come must not cover a dialog that has opened since.
  if (document.querySelector("dialog[open]")) return;
  const dialog = h("dialog", { class: "wide", "aria-label": title }, h("h2", {}, title), content);
  dialog.append(h("div", { class: "buttons" }, ...buttons, button("Close", () => dialog.close(), { class: "primary" })));
  open(dialog);
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}
