// Requests to /v1, and the login that they carry.
//
// Stored pages have the console's origin. So the login lives in this module alone, and neither it nor an answer may
// reach what the browser shares within an origin: cookies, storage, remembered logins, or the cache.

import { percentEncode, toArray, toBase64, toSegment } from "./bytes.js";

/** @import { Bytes } from "./bytes.js" */
/** @typedef {[string, Bytes | number | null | undefined][]} Query */
/** @typedef {{"If-Match": string} | {"If-None-Match": "*"}} Condition */
/** @typedef {{method?: string, body?: unknown, json?: string, condition?: Condition, signal?: AbortSignal, login?: string}} Options */

/** @type {string | undefined} */
let currentLogin;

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
  /** @param {{status: number, code?: string, title?: string, detail?: string}} problem status 0 if there was no answer */
  constructor({ status, code = "", title, detail }) {
    const reason = detail || title || `The server returned status ${status}.`;
    super([ADVICE[code], reason[0].toUpperCase() + reason.slice(1)].filter(Boolean).join(" "));
    this.status = status;
    this.code = code;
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

export function noAnswer(method = "GET") {
  const doubt = method === "GET" || method === "HEAD" ? "" : " The change may or may not have been made.";
  return new Problem({ status: 0, detail: `The server is not responding.${doubt}` });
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
 * @param {Options} options `json` is a body that is sent as it is
 */
export async function request(path, { method = "GET", body, json = JSON.stringify(body), condition, signal, login = currentLogin } = {}) {
  const headers = new Headers(condition);
  // A standby serves its data only on request.
  headers.set("Cache-Control", "no-cache, max-stale");
  if (login) headers.set("Authorization", login);
  if (json !== undefined) headers.set("Content-Type", "application/json");
  /** @type {RequestInit} */
  const init = { method, headers, signal, body: json, credentials: "omit", cache: "no-store" };
  const response = await fetch(`${location.origin}/v1${path}`, init).catch(() => Promise.reject(noAnswer(method)));
  if (response.ok) return response;
  if (response.status === 401 && login === currentLogin) logins.dispatchEvent(new Event("needed"));
  throw new Problem({ ...(await response.json().catch(() => ({}))), status: response.status });
}

/**
 * @param {string} path
 * @param {Query} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function get(path, query = [], signal) {
  const response = await request(path + queryOf(query), { signal });
  return response.json().catch(() => Promise.reject(noAnswer()));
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
