// When to ask the server again.

import { isPassing } from "./api.js";
import { h, messageOf, setText } from "./dom.js";

export const RETRY_MS = 1000;
const GAP_MS = 250;

/** @param {number} milliseconds */
export function sleep(milliseconds) {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/**
 * Runs `work` whenever the tab becomes visible, and aborts it when the tab is hidden.
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => unknown} work
 */
export function whileVisible(signal, work) {
  let visible = new AbortController();
  const follow = () => {
    visible.abort();
    visible = new AbortController();
    if (!document.hidden) work(AbortSignal.any([signal, visible.signal]));
  };
  document.addEventListener("visibilitychange", follow, { signal });
  follow();
}

/**
 * `refresh` runs `load` soon. Calls in quick succession are joined, and a load always begins after the last of them.
 * After a failure that may pass, it tries again for as long as `problem`, which shows the failure, is on the page.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} load
 */
export function loader(signal, load) {
  const problem = h("p", { class: "problem", role: "alert" });
  let wanted = false;
  let running = false;
  async function run() {
    running = true;
    while (wanted && !signal.aborted) {
      wanted = false;
      try {
        await load();
        setText(problem, "");
        await sleep(GAP_MS);
      } catch (error) {
        setText(problem, messageOf(error));
        await sleep(RETRY_MS);
        wanted ||= isPassing(error) && problem.isConnected;
      }
    }
    running = false;
  }
  function refresh() {
    wanted = true;
    if (!running) run();
  }
  return { problem, refresh };
}
