// Asks for the server's status each second, and turns its totals into rates and percentiles.

import { get } from "./api.js";
import { sleep, whileVisible } from "./live.js";

/**
 * @typedef {object} Status
 * @property {string} version
 * @property {string} node
 * @property {string | null} user
 * @property {{type: string, bucket: string}[]} granted_buckets
 * @property {boolean} ready
 * @property {{name: string, problem: string | null}[]} checks
 * @property {{name: string, text: string, problem: string | null}[]} notices
 * @property {Record<"memory_bytes" | "data_bytes" | "disk_free_bytes" | "disk_size_bytes" | "connections", number | null>} resources
 * @property {{door: string, count: number, errors: number}[]} requests
 * @property {{up_to_seconds: number, count: number}[]} latency
 */
/** @typedef {{time: number, values: Record<string, number | undefined>}} Sample without values, a gap in the charts */

export const HISTORY_MS = 120000;
const INTERVAL_MS = 1000;
const PATIENCE_MS = 10000;

/** What is known of the server. `events` has the event `change` after each attempt to ask it. */
export const server = {
  events: new EventTarget(),
  status: /** @type {Status | undefined} */ (undefined),
  error: /** @type {unknown} */ (undefined),
  samples: /** @type {Sample[]} */ ([]),
};

/**
 * Assumes that the requests are spread evenly between two bounds.
 * @param {Status["latency"]} histogram
 * @param {number} share
 */
function percentile(histogram, share) {
  const rank = share * (histogram.at(-1)?.count ?? 0);
  if (rank === 0) return undefined;
  const index = histogram.findIndex(({ count }) => count >= rank);
  const low = histogram[index - 1] ?? { up_to_seconds: 0, count: 0 };
  const high = histogram[index];
  return low.up_to_seconds + ((high.up_to_seconds - low.up_to_seconds) * (rank - low.count)) / (high.count - low.count);
}

/**
 * @param {Status} before
 * @param {Status} now
 * @param {number} seconds
 * @returns {Sample["values"]} requests per second by door, errors per second, and percentiles in seconds
 */
export function between(before, now, seconds) {
  /** @type {Record<string, number>} */
  const rates = { pbc: 0, http: 0, grpc: 0, errors: 0 };
  for (const { door, count, errors } of now.requests) {
    const old = before.requests.find((other) => other.door === door);
    rates[door] = (count - (old?.count ?? 0)) / seconds;
    rates.errors += (errors - (old?.errors ?? 0)) / seconds;
  }
  const histogram = now.latency.map((bound, i) => ({ ...bound, count: bound.count - (before.latency[i]?.count ?? 0) }));
  const restarted = [...Object.values(rates), ...histogram.map(({ count }) => count)].some((change) => change < 0);
  if (restarted) return {};
  return { ...rates, p50: percentile(histogram, 0.5), p95: percentile(histogram, 0.95), p99: percentile(histogram, 0.99) };
}

/** @param {AbortSignal} signal */
export function followStatus(signal) {
  Object.assign(server, { status: undefined, error: undefined, samples: [] });
  whileVisible(signal, async (visible) => {
    /** @type {{status: Status, time: number} | undefined} */
    let last;
    while (!visible.aborted) {
      const answer = await get("/status", [], AbortSignal.any([visible, AbortSignal.timeout(PATIENCE_MS)])).then(
        (status) => ({ status, error: undefined }),
        (error) => ({ status: undefined, error }),
      );
      if (visible.aborted) return;
      const time = performance.now();
      const values = last && answer.status ? between(last.status, answer.status, (time - last.time) / 1000) : {};
      const samples = [...server.samples.filter((sample) => sample.time > time - HISTORY_MS), { time, values }];
      last = answer.status && { status: answer.status, time };
      Object.assign(server, answer, { samples });
      server.events.dispatchEvent(new Event("change"));
      await sleep(INTERVAL_MS);
    }
  });
}
