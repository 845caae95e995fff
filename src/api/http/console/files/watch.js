// Follows a key. It reads the events with fetch, because EventSource cannot send a login.

import { Problem, isPassing, noAnswer, request } from "./api.js";
import { RETRY_MS, sleep, whileVisible } from "./live.js";

/**
 * @typedef {object} State
 * @property {"map" | "set" | "gset" | "counter" | "hll" | "object" | null} type
 * @property {any} [value]
 * @property {import("./sibling.js").Sibling[]} [siblings]
 * @property {string} [context]
 * @property {string} [expires_at]
 * @property {boolean} [too_large]
 */

/** The server sends a comment every five seconds. After this much silence, the stream is taken for broken. */
const SILENCE_MS = 20000;

/**
 * The states of one stream, whose end is an error.
 * @param {string} path of the key
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<State, never>}
 */
async function* states(path, signal) {
  const stream = new AbortController();
  const response = await request(`${path}/watch`, { signal: AbortSignal.any([signal, stream.signal]) });
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let event = "";
  try {
    for (;;) {
      const timer = setTimeout(() => stream.abort(), SILENCE_MS);
      const chunk = await reader.read().catch(() => undefined);
      clearTimeout(timer);
      if (!chunk || chunk.done) throw noAnswer();
      const lines = (rest + chunk.value).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("event:")) event = line.slice("event:".length).trim();
        if (!line.startsWith("data:")) continue;
        const data = JSON.parse(line.slice("data:".length));
        if (event === "error") throw new Problem(data);
        if (event === "state") yield data;
      }
    }
  } finally {
    stream.abort();
  }
}

/**
 * Reports the present state and later ones. It connects again after each failure that may pass. A hidden tab gives its
 * connection back, as browsers allow only six for a server.
 * @param {string} path of the key
 * @param {AbortSignal} signal
 * @param {(state: State) => void} onState
 * @param {(error: unknown) => void} onError
 */
export function watch(path, signal, onState, onError) {
  whileVisible(signal, async (visible) => {
    while (!visible.aborted) {
      try {
        for await (const state of states(path, visible)) onState(state);
      } catch (error) {
        if (visible.aborted) return;
        onError(error);
        if (!isPassing(error)) return;
      }
      await sleep(RETRY_MS);
    }
  });
}
