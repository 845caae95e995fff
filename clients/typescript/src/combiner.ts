// Lets concurrent calls share a request of a batch route.

import type { Body } from "./wire.js";

/** Several requests can use several of the server's cores. */
const ENTRIES_MAX = 32;
/** With fewer calls, waiting for each other costs more than it saves. */
const CALLS_MIN = 8;
const SUSPENSION_MS = 1000;
/** In Node, this also waits for the calls that other sockets cause in the same turn of the event loop. */
const soon: (work: () => void) => unknown = globalThis.setImmediate ?? ((work) => queueMicrotask(work));

/** The unfinished calls that would use the same route of the same server. */
export class Group {
  calls = 0;
  #suspendedUntil = 0;
  #next?: { entries: string[]; results: Promise<Body[] | undefined> };

  combines(): boolean {
    return this.calls >= CALLS_MIN && performance.now() >= this.#suspendedUntil;
  }

  /** Combining wastes requests if their calls must be repeated separately. */
  suspend(): void {
    this.#suspendedUntil = performance.now() + SUSPENSION_MS;
  }

  /** Returns the entry's result, or undefined if it stayed alone. The first call's `send` sends all entries. */
  async join(entry: string, send: (entries: string[]) => Promise<Body[]>): Promise<Body | undefined> {
    if (!this.#next || this.#next.entries.length === ENTRIES_MAX) {
      const entries: string[] = [];
      const results = new Promise<void>(soon).then(() => {
        if (this.#next?.entries === entries) this.#next = undefined;
        return entries.length > 1 ? send(entries) : undefined;
      });
      this.#next = { entries, results };
    }
    const at = this.#next.entries.push(entry) - 1;
    return (await this.#next.results)?.[at];
  }
}
