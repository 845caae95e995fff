// Time limits, and the idempotency keys that expire by a server's clock.

import { randomId } from "./wire.js";

const DATE_VALID_MS = 10_000;
const DATE_REFRESH_MS = 3000;
/** A Date header is rounded down, and may have been cached for a second. */
const DATE_ERROR_MS = 2000;
const REPEAT_MS = 60_000;
const DISTRUST_MS = 600_000;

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
  readonly #lifetimeMs: number;
  /** The prefix of keys, when it was requested, and the age at which it is replaced. */
  #known = { prefix: "", since: new Deadline(0), keptMs: 0 };

  constructor(timeoutMs: number) {
    this.#lifetimeMs = DATE_ERROR_MS + DATE_VALID_MS + timeoutMs + REPEAT_MS;
  }

  /** The date's age counts from the start of the call, because the response may have been delayed. */
  read(date: string | null, call: Deadline): void {
    if (!date || this.#known.since.elapsed() < this.#known.keptMs) return;
    const until = Math.ceil((Date.parse(date) + this.#lifetimeMs) / 1000);
    this.#known = { prefix: until > 0 ? `until=${until}:` : "", since: call, keptMs: DATE_REFRESH_MS };
  }

  /** A key has expired too early, so the dates may come from a proxy whose clock is behind. */
  distrust(): void {
    this.#known = { prefix: "", since: new Deadline(0), keptMs: DISTRUST_MS };
  }

  newKey(): string {
    return (this.#known.since.elapsed() < DATE_VALID_MS ? this.#known.prefix : "") + randomId();
  }
}
