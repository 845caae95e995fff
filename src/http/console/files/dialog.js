// Questions in a modal dialog. It stands outside the view, so live changes leave what is typed alone.

import { button, form, h, messageOf, notice } from "./dom.js";

/**
 * The dialog stays open until `submit` succeeds. If it asks before a loss, the focus starts on Cancel.
 * @param {object} question
 * @param {string} question.title
 * @param {import("./dom.js").Child[]} question.content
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
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}
