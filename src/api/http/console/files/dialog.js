// Questions in a modal dialog. It stands outside the view, so live changes leave what is typed alone.

import { button, form, h, messageOf, notice } from "./dom.js";

/** @import { Child } from "./dom.js" */

/**
 * Does nothing if a dialog is open, as after a double click, or when content was slow to come.
 * @param {HTMLDialogElement} dialog
 * @returns {AbortSignal} ends with the dialog
 */
function open(dialog) {
  if (document.querySelector("dialog[open]")) return AbortSignal.abort();
  const life = new AbortController();
  /** @type {HTMLElement[]} */
  const containers = [];
  for (let node = document.activeElement?.parentElement; node; node = node.parentElement) {
    if (node.hasAttribute("tabindex")) containers.push(node);
  }
  dialog.addEventListener("close", () => {
    dialog.remove();
    // A live change may have removed the button that opened the dialog.
    if (document.activeElement === document.body) {
      (containers.find((node) => node.isConnected) ?? document.querySelector("h1"))?.focus({ preventScroll: true });
    }
    life.abort();
  });
  document.body.append(dialog);
  dialog.showModal();
  return life.signal;
}

/**
 * The dialog stays open until `submit` succeeds. It cannot be cancelled while `submit` runs, because a write that was
 * sent cannot be taken back. If it asks before a loss, the focus starts on Cancel.
 * @param {object} question
 * @param {string} question.title
 * @param {Child[]} question.content
 * @param {string} question.verb
 * @param {boolean} [question.loss]
 * @param {() => unknown} question.submit
 */
export function ask({ title, content, verb, loss = false, submit }) {
  const dialog = h("dialog", { "aria-label": title }, h("h2", {}, title));
  const cancel = button("Cancel", () => dialog.close(), { autofocus: loss });
  /** @param {boolean} isBusy */
  function setBusy(isBusy) {
    cancel.ariaDisabled = String(isBusy);
    dialog.setAttribute("closedby", isBusy ? "none" : "closerequest");
  }
  dialog.addEventListener("cancel", (event) => cancel.ariaDisabled === "true" && event.preventDefault());
  dialog.append(
    form(content, [cancel, h("button", { class: loss ? "primary loss" : "primary" }, verb)], async () => {
      setBusy(true);
      try {
        await submit();
      } catch (error) {
        if (dialog.open) throw error;
        notice(messageOf(error), true);
      } finally {
        setBusy(false);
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
  const dialog = h("dialog", { class: "wide", "aria-label": title }, h("h2", {}, title), content);
  dialog.append(h("div", { class: "buttons" }, ...buttons, button("Close", () => dialog.close(), { class: "primary" })));
  open(dialog);
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}
