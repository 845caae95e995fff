// Tells when a page of keys is to be read again. It takes one change from the feed, and skips those that follow, as the next
// reading covers them. So it never falls behind, however busy the bucket is.

import { get, hasCode, isPassing, pathOf } from "./api.js";
import { h, messageOf, setText } from "./dom.js";
import { sleep, whileVisible } from "./live.js";

const PACE_MS = 1000;
const WAIT_MS = 10000;
/** After this time without an answer, the connection is taken for broken. */
const SILENCE_MS = 30000;

/**
 * @param {import("./route.js").Route} route of a bucket
 * @param {AbortSignal} signal
 * @param {() => void} refresh
 * @returns {HTMLElement} says whether the page is live
 */
export function followKeys({ names, prefix }, signal, refresh) {
  const state = h("span", { class: "state", role: "status" });
  let wasLive = false;
  function show(text = "", reason = "") {
    setText(state, text);
    state.classList.toggle("good", text === "Live");
    state.title = reason;
  }

  /** @param {AbortSignal} visible */
  async function refreshAndWait(visible) {
    /** @param {import("./api.js").Query} query */
    const poll = (...query) =>
      get(`${pathOf(names)}/changes`, [...query, ["prefix", prefix], ["limit", 1]], AbortSignal.any([visible, AbortSignal.timeout(SILENCE_MS)]));
    let page = await poll(["since", "now"]);
    // Only a reading that begins after the token was made leaves no gap.
    refresh();
    wasLive = true;
    show("Live");
    await sleep(PACE_MS);
    do page = await poll(["since", page.next], ["wait_ms", WAIT_MS]);
    while (page.changes.length === 0);
  }

  whileVisible(signal, async (visible) => {
    // A refusal by the feed would count as an error in the charts. A user who may not read properties has to try it.
    const properties = await get(`${pathOf(names)}/props`, [], visible).catch(() => ({}));
    if (!wasLive && properties.changes_retention_ms === null) return show("Not live: the bucket has no change feed");
    while (!visible.aborted) {
      try {
        await refreshAndWait(visible);
      } catch (error) {
        if (visible.aborted) return;
        const goesOn = isPassing(error) || hasCode(error, "gone");
        show(goesOn && wasLive ? "Reconnecting" : "Not live", messageOf(error));
        if (!goesOn) return;
        await sleep(PACE_MS);
      }
    }
  });
  return state;
}
