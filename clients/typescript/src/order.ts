// Keeps the writes of one client to one key in the order of their calls, also during retries.

/** A write that has been called, and has not ended. */
export class Turn {
  readonly keys: Set<string>;
  readonly waiters: (() => void)[] = [];

  /** Writes that only increment commute, so they need not wait for each other. */
  constructor(
    keys: string[],
    readonly commutes: boolean,
  ) {
    this.keys = new Set(keys);
  }
}

export class Order {
  readonly #queues = new Map<string, Turn[]>();

  enter(turn: Turn): void {
    for (const key of turn.keys) {
      const queue = this.#queues.get(key);
      if (queue) queue.push(turn);
      else this.#queues.set(key, [turn]);
    }
  }

  /** An earlier write that must end first. */
  blocker(turn: Turn): Turn | undefined {
    for (const key of turn.keys) {
      const queue = this.#queues.get(key)!;
      for (let at = queue.indexOf(turn) - 1; at >= 0; at--) {
        if (!(turn.commutes && queue[at].commutes)) return queue[at];
      }
    }
    return undefined;
  }

  leave(turn: Turn): void {
    for (const key of turn.keys) {
      const queue = this.#queues.get(key)!;
      if (queue.length === 1) this.#queues.delete(key);
      else queue.splice(queue.indexOf(turn), 1);
    }
    turn.waiters.forEach((wake) => wake());
  }
}
