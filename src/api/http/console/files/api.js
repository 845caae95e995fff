// Requests to /v1, and the login that they carry.
//
// Stored pages have the console's origin. So the login lives in this module alone, and neither it nor an answer may
// reach what the browser shares within an origin: cookies, storage, remembered logins, or the cache.

import { percentEncode, toArray, toBase64, toSegment } from "./bytes.js";
import { notice } from "./dom.js";
import { parseExactly } from "./json.js";

/** @import { Bytes } from "./bytes.js" */
/** @typedef {[string, Bytes | number | null | undefined][]} Query */
/** @typedef {{"If-Match": string} | {"If-None-Match": "*"}} Condition */
/** @typedef {{method?: string, json?: string, headers?: Record<string, string>, signal?: AbortSignal, login?: string}} Options */

const WRITE_ATTEMPTS = 3;
const WRITE_PATIENCE_MS = 10000;

/** @type {string | undefined} */
let currentLogin;
/** @type {Map<string, string>} the idempotency key of each write whose outcome is still unknown */
const unresolved = new Map();

/** Has the event `needed` when the server refuses the current login, or the lack of one. */
export const logins = new EventTarget();

/** @type {Record<string, string>} */
const ADVICE = {
  forbidden: "You do not have permission to do this.",
  insecure: "Open the console at the server's HTTPS address.",
  not_present: "This item no longer exists.",
};

export const DELETED = "This key has been deleted and can no longer be edited.";

export class Problem extends Error {
  /** @param {{status: number, code?: string, title?: string, detail?: string, outcome?: string}} problem status 0 if there was no answer */
  constructor({ status, code = "", title, detail, outcome }) {
    const reason = detail || title || `The server returned status ${status}.`;
    super([ADVICE[code], reason[0].toUpperCase() + reason.slice(1)].filter(Boolean).join(" "));
    this.status = status;
    this.code = code;
    // A response without a code comes from a proxy, which may have passed the request on.
    this.outcome = outcome ?? (code === "" && (status === 0 || status >= 500) ? "unknown" : undefined);
  }
}

/**
 * Whether the same request may succeed later.
 * @param {unknown} error
 */
export function isPassing(error) {
  return error instanceof Problem && (error.status === 0 || error.status === 429 || error.status >= 500);
}

/**
 * @param {unknown} error
 * @param {string[]} codes
 */
export function hasCode(error, ...codes) {
  return error instanceof Problem && codes.includes(error.code);
}

export function noAnswer() {
  return new Problem({ status: 0, detail: "The server is not responding." });
}

/** @param {Bytes[]} names a bucket type, a bucket and a key, or the first of these */
export function pathOf(names) {
  return names.map((name, level) => `/${["types", "buckets", "keys"][level]}/${toSegment(name)}`).join("");
}

/** @param {Query} query */
export function queryOf(query) {
  const pairs = query.flatMap(([name, value]) =>
    value === null || value === undefined ? [] : `${name}=${typeof value === "number" ? value : percentEncode(value)}`,
  );
  return pairs.length ? `?${pairs.join("&")}` : "";
}

/**
 * @param {string} path below /v1
 * @param {Options} options
 */
export async function request(path, { method = "GET", json, headers: own, signal, login = currentLogin } = {}) {
  const headers = new Headers(own);
  // A standby serves its data only on request.
  headers.set("Cache-Control", "no-cache, max-stale");
  if (login) headers.set("Authorization", login);
  if (json !== undefined) headers.set("Content-Type", "application/json");
  /** @type {RequestInit} */
  const init = { method, headers, signal, body: json, credentials: "omit", cache: "no-store" };
  const response = await fetch(`${location.origin}/v1${path}`, init).catch(() => Promise.reject(noAnswer()));
  if (response.ok) return response;
  if (response.status === 401 && login === currentLogin) logins.dispatchEvent(new Event("needed"));
  throw new Problem({ ...(await response.json().catch(() => ({}))), status: response.status });
}

/**
 * Applies a write at most once, also if the browser or the user repeats it after a lost response.
 * @param {string} method
 * @param {string} path of a key
 * @param {{body?: unknown, json?: string, condition?: Condition, context?: string}} parts `json` is sent as it is
 */
export async function write(method, path, { body, json = JSON.stringify(body), condition, context }) {
  const target = path + queryOf([["document", "true"], ["final", "true"], ["context", context]]);
  const id = JSON.stringify([method, target, json, condition]);
  const isRepeated = unresolved.has(id);
  const key = unresolved.get(id) ?? toBase64(crypto.getRandomValues(new Uint8Array(18)));
  unresolved.delete(id);
  for (let attempt = 1, isUnknown = isRepeated; ; attempt++) {
    try {
      const signal = AbortSignal.timeout(WRITE_PATIENCE_MS);
      const response = await request(target, { method, json, headers: { ...condition, "Idempotency-Key": key }, signal });
      if (response.status !== 204) throw noAnswer();
      if (isRepeated && response.headers.has("Idempotent-Replayed")) notice("The earlier attempt had already made this change.");
      return;
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      isUnknown = error.outcome === "unknown" || (isUnknown && error.outcome !== "refused");
      if (!isUnknown) throw error;
      if (attempt < WRITE_ATTEMPTS && isPassing(error)) continue;
      unresolved.set(id, key);
      const advice = "The change may or may not have been made. If you repeat it, it is applied only once.";
      throw new Error(`${error.message} ${advice}`, { cause: error });
    }
  }
}

/** @param {Response} response */
async function jsonText(response) {
  const text = await response.text().catch(() => Promise.reject(noAnswer()));
  if (!response.headers.get("Content-Type")?.includes("json")) throw noAnswer();
  return text;
}

/**
 * @param {string} path
 * @param {unknown} body
 * @param {AbortSignal} signal
 */
export async function postQuery(path, body, signal) {
  return parseExactly(await jsonText(await request(path, { method: "POST", json: JSON.stringify(body), signal })));
}

/**
 * @param {string} path
 * @param {Query} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function get(path, query = [], signal) {
  const text = await jsonText(await request(path + queryOf(query), { signal }));
  return query.some(([name]) => name === "document") ? parseExactly(text) : JSON.parse(text);
}

/**
 * Reads maps as documents.
 * @type {typeof get}
 */
export function getData(path, query = [], signal) {
  return get(path, [...query, ["document", "true"]], signal);
}

/**
 * @param {string} user
 * @param {string} password
 */
export async function logIn(user, password) {
  const login = `Basic ${toBase64(toArray(`${user}:${password}`))}`;
  await request("/status", { login });
  currentLogin = login;
}

export function logOut() {
  currentLogin = undefined;
}
