// A whole value: in a dialog, on the clipboard or in a file.

import { WHOLE_CHARACTERS_MAX, showBlock } from "./block.js";
import { toArray } from "./bytes.js";
import { tell } from "./dialog.js";
import { button, h, setText } from "./dom.js";
import { exceedsLine } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

/**
 * @param {string} name of the file; the browser replaces what a file's name cannot have
 * @param {Bytes} bytes
 */
export function download(name, bytes) {
  // With its own media type, a stored page could run under this URL.
  const href = URL.createObjectURL(new Blob([toArray(bytes)], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/**
 * Unlike `navigator.clipboard`, this also works without HTTPS.
 * @param {string} text
 */
function copy(text) {
  /** @param {ClipboardEvent} event */
  function supply(event) {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  }
  document.addEventListener("copy", supply);
  const copied = document.execCommand("copy");
  document.removeEventListener("copy", supply);
  return copied;
}

/**
 * @param {string} name
 * @param {Bytes} bytes
 */
export function showWhole(name, bytes) {
  const outcome = h("span", { class: "hint", role: "status" });
  tell(name, showBlock(bytes, { room: WHOLE_CHARACTERS_MAX }), [
    outcome,
    typeof bytes === "string" && button("Copy", () => setText(outcome, copy(bytes) ? "Copied." : "The browser blocked access to the clipboard.")),
    button("Download", () => download(name, bytes)),
  ]);
}

/**
 * A button for bytes that `showBytes` cuts.
 * @param {string} name
 * @param {Bytes} bytes
 */
export function showAllButton(name, bytes) {
  return exceedsLine(bytes) && button("Show all", () => showWhole(name, bytes), { "aria-label": `Show all of ${name}` });
}
