// Shows when a key expires.

import { h } from "./dom.js";
import { changing } from "./show.js";

/** @param {string} [time] the `expires_at` of an object */
export function showExpiry(time) {
  const text = time && new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "long" });
  return time && h("time", { datetime: time, title: time }, text);
}

/** A line that is empty unless the key expires. */
export function expiryNote() {
  const node = h("div", { class: "kind" });
  const draw = changing(node, (/** @type {string} */ time) => [time && "Expires ", showExpiry(time)], false);
  return { node, show: (time = "") => draw(time) };
}
