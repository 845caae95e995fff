// Time limits, and the idempotency keys that expire by a server's clock.

import { randomId } from "./wire.js";

const TIME_VALID_MS = 10_000;
/** A server's time is rounded down. */
const TIME_ERROR_MS = 1000;
const REPEAT_MS = 60_000;

/** Uses both clocks, because the monotonic one stops while the machine sleeps. */
export class Deadline {
  readonly #monotonic = performance.now();
  readonly #wall = Date.now();

  constructor(readonly ms: number) {}

  elapsed(): number {
    return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
  }

  left(): number {
    return this.ms - this.elapsed();
  }
}

/** Generates keys that one server keeps only as long as their retries need. The client's clock may be wrong. */
export class ServerClock {
  readonly #lifetimeSeconds: number;
  /** The prefix of keys, and when its time was requested. */
  #known = { prefix: "", since: new Deadline(0) };

  constructor(timeoutMs: number) {
    this.#lifetimeSeconds = Math.ceil((TIME_ERROR_MS + TIME_VALID_MS + timeoutMs + REPEAT_MS) / 1000);
  }

  /** The time's age counts from the start of the call, because the response may have been delayed. */
  read(seconds: number, call: Deadline): void {
    if (seconds > 0) this.#known = { prefix: `until=${seconds + this.#lifetimeSeconds}:`, since: call };
  }

  newKey(): string {
    return (this.#known.since.elapsed() < TIME_VALID_MS ? this.#known.prefix : "") + randomId();
  }
}
