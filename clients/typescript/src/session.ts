// Sends requests: chooses the server, retries, and decides whether a failed write may have been applied.

import { ConditionFailed, NotApplied, OmbakError, OutcomeUnknown, Unavailable } from "./errors.js";
import * as wire from "./wire.js";
import type { Body } from "./wire.js";

export interface ClientOptions {
  user?: string;
  password?: string;
  /** A request is retried for this long. The default is 30 seconds. */
  timeoutMs?: number;
  /** Receives the reason for each retry. */
  onRetry?: (error: OmbakError) => unknown;
  /** Replaces the global `fetch`, for example to use a client certificate. */
  fetch?: typeof fetch;
}

export interface Request {
  method: string;
  target: string;
  body?: Body;
  headers?: Record<string, string>;
  /** Set for a write. */
  outcome?: Outcome;
  /** How long the server may stay silent on purpose. */
  waitMs?: number;
  /** Whether the body of a successful response is left in `stream`. The signal then ends it. */
  streams?: boolean;
  signal?: AbortSignal;
  explain?: (problem: Body) => OmbakError;
  /** Returns an error if a successful response is a reason to retry. */
  review?: (body: Body) => OmbakError | undefined;
}

export interface Reply {
  status: number;
  headers: Headers;
  text: string;
  stream: ReadableStream<Uint8Array> | null;
}

const SERVER_URL = /^https?:\/\/([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(\/[^?#\s]*)?$/;
const PAUSE_MIN_MS = 50;
const PAUSE_MAX_MS = 1000;
/** With several servers, a former primary may still serve old data, so the choice is checked this often. */
const RECHECK_MS = 1000;
/** Node's codes for a request that was not sent. Browsers do not tell. */
const NOT_SENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$|CERT|UNABLE_TO_VERIFY|WRONG_VERSION/;
const TRANSIENT = ["unavailable", "slow_body", "unreachable", "uncertain", "no_response"];
const UNCERTAIN = ["uncertain", "no_response", "fault"];
/** The server has stored these refusals under the idempotency key, or gives them to every attempt. */
const FINAL = [
  "precondition_failed",
  "not_present",
  "malformed",
  "invalid",
  "over_limit",
  "wrong_type",
  "idempotency_key_reused",
];

export function problem({ code, detail, entry }: Body): OmbakError {
  const other = code === "precondition_failed" ? ConditionFailed : code === "applied" ? OmbakError : NotApplied;
  return Object.assign(new (TRANSIENT.includes(code) ? Unavailable : other)(detail, code), { entry });
}

export function bodyOf({ text }: Reply): Body {
  const body = wire.parseOr(text, null);
  if (!wire.isPlainObject(body)) throw new Unavailable("the response is not from Ombak's JSON API", "no_response");
  return body;
}

/** What the attempts of one write have shown so far. */
export class Outcome {
  #isUncertain = false;

  constructor(readonly idempotencyKey?: string) {}

  note(error: OmbakError): void {
    this.#isUncertain ||= UNCERTAIN.includes(error.code);
  }

  conclude(error: OmbakError, idempotencyKey = this.idempotencyKey): OmbakError {
    const isKnown = !this.#isUncertain || FINAL.includes(error.code) || !(error instanceof NotApplied);
    return isKnown ? error : new OutcomeUnknown(error, idempotencyKey);
  }
}

export class Session {
  readonly #urls: string[];
  readonly #headers: Record<string, string> = {};
  readonly #timeoutMs: number;
  readonly #options: ClientOptions;
  #url: string;
  #trustedUntil = 0;

  constructor(urls: string | readonly string[], options: ClientOptions) {
    const { user, password, timeoutMs = 30_000 } = options;
    this.#urls = [urls].flat().map((url) => url.replace(/\/+$/, ""));
    if (this.#urls.length === 0 || !this.#urls.every((url) => SERVER_URL.test(url))) {
      throw new TypeError("a server's URL must look like http://127.0.0.1:8098, without a login");
    }
    if (!(timeoutMs > 0 && timeoutMs <= 1_800_000)) {
      throw new RangeError("timeoutMs must be at most 30 minutes, because the server forgets idempotency keys");
    }
    if (user === undefined && password !== undefined) throw new TypeError("a password needs a user");
    if (user !== undefined) {
      if (!this.#urls.every((url) => /^(https:|http:\/\/(localhost|127[.\d]+|\[::1\])([:/]|$))/.test(url))) {
        throw new TypeError("a login needs an https:// URL");
      }
      this.#headers.Authorization = `Basic ${wire.base64(wire.textBytes(`${user}:${password ?? ""}`))}`;
    }
    this.#timeoutMs = timeoutMs;
    this.#options = options;
    this.#url = this.#urls[0];
  }

  async read(target: string, options: Partial<Request> = {}): Promise<Body> {
    return bodyOf(await this.send({ method: "GET", target, ...options }));
  }

  /** Returns a successful response. */
  async send(request: Request): Promise<Reply> {
    const { outcome, signal } = request;
    const deadline = performance.now() + this.#timeoutMs;
    // A lost request must leave time for another attempt, but a slow one must get longer each time.
    let limitMs = this.#timeoutMs / 3;
    for (let pauseMs = PAUSE_MIN_MS; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS)) {
      const began = performance.now();
      try {
        return await this.#attempt(request, limitMs, deadline);
      } catch (error) {
        if (!(error instanceof OmbakError)) throw error;
        outcome?.note(error);
        if (!(error instanceof Unavailable) || performance.now() + pauseMs >= deadline) {
          throw outcome?.conclude(error) ?? error;
        }
        if (performance.now() - began >= 0.9 * limitMs) limitMs *= 2;
        await this.pause(error, signal, pauseMs);
      }
    }
  }

  /** Waits before a retry. */
  async pause(error: OmbakError, signal?: AbortSignal, pauseMs = PAUSE_MAX_MS): Promise<void> {
    signal?.throwIfAborted();
    this.#trustedUntil = 0;
    await this.#options.onRetry?.(error);
    await new Promise((resolve) => setTimeout(resolve, (pauseMs * (1 + Math.random())) / 2));
  }

  async #attempt(request: Request, limitMs: number, deadline: number): Promise<Reply> {
    const url = await this.#chooseServer(limitMs / 2, deadline);
    const body = request.body && wire.stringify(request.body);
    const headers = { ...this.#headers, ...request.headers, ...(body && { "Content-Type": "application/json" }) };
    const timeoutMs = timeLeft(limitMs, deadline) + (request.waitMs ?? 0);
    const init = { method: request.method, headers, body };
    const reply = await this.#fetch(url, `/v1${request.target}`, init, timeoutMs, request);
    const { status } = reply;
    if (status === 200 || status === 204) {
      const error = request.review?.(bodyOf(reply));
      if (error) throw error;
      return reply;
    }
    if (reply.headers.get("Content-Type") === "application/problem+json") {
      throw (request.explain ?? problem)(bodyOf(reply));
    }
    // A proxy may have passed the request on.
    if (status >= 500 || status === 408 || status === 429) {
      throw new Unavailable(`${url}: HTTP status ${status}`, "no_response");
    }
    throw new NotApplied(`${url}: HTTP status ${status}: ${JSON.stringify(reply.text.slice(0, 200))}`, "http");
  }

  async #fetch(url: string, target: string, init: RequestInit, timeoutMs: number, request?: Request): Promise<Reply> {
    const signal = request?.signal;
    const controller = new AbortController();
    const abort = () => controller.abort(new Error("the server did not respond in time"));
    signal?.throwIfAborted();
    const timer = setTimeout(abort, timeoutMs);
    signal?.addEventListener("abort", abort);
    try {
      const send = this.#options.fetch ?? fetch;
      const response = await send(url + target, { ...init, redirect: "manual", signal: controller.signal });
      const { status, headers, body } = response;
      const streams = request?.streams && status === 200;
      return { status, headers, text: streams ? "" : await response.text(), stream: streams ? body : null };
    } catch (cause) {
      signal?.throwIfAborted();
      const { code = "", message }: Body = (cause as Error).cause ?? (cause as Error);
      throw new Unavailable(`${url}: ${message || code}`, NOT_SENT.test(code) ? "unreachable" : "no_response", {
        cause,
      });
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  async #chooseServer(limitMs: number, deadline: number): Promise<string> {
    if (this.#urls.length === 1 || performance.now() < this.#trustedUntil) return this.#url;
    // Concurrent requests need not repeat a routine check.
    if (this.#trustedUntil) this.#trustedUntil = performance.now() + RECHECK_MS;
    const reasons = [];
    for (const url of new Set([this.#url, ...this.#urls])) {
      try {
        const { status } = await this.#fetch(url, "/writez", { cache: "no-store" }, timeLeft(limitMs, deadline));
        if (status === 200) {
          this.#url = url;
          this.#trustedUntil = performance.now() + RECHECK_MS;
          return url;
        }
        reasons.push(`${url}: HTTP status ${status}`);
      } catch (error) {
        reasons.push((error as Error).message);
      }
    }
    this.#trustedUntil = 0;
    throw new Unavailable(`no server passes /writez (${reasons.join("; ")})`, "unreachable");
  }
}

const timeLeft = (limitMs: number, deadline: number) =>
  Math.max(Math.min(limitMs, deadline - performance.now()), PAUSE_MIN_MS);
