// Sends requests: chooses the server, retries, and decides whether a failed write may have been applied.

import { Deadline, ServerClock } from "./clocks.js";
import { Group } from "./combiner.js";
import { ConditionFailed, NotApplied, OmbakError, OutcomeUnknown, Unavailable } from "./errors.js";
import { Order, type Turn } from "./order.js";
import { type HttpResponse, NotSent, type Transport, sleep, withFetch } from "./transport.js";
import * as wire from "./wire.js";
import type { Body } from "./wire.js";

export interface ClientOptions {
  user?: string;
  password?: string;
  /** A request is retried for this long. The default is 30 seconds. */
  timeoutMs?: number;
  /** Receives the reason for each retry. */
  onRetry?: (error: OmbakError) => unknown;
  /** Sends all requests with this function, for example to use a client certificate. */
  fetch?: typeof fetch;
}

export interface Request {
  method: string;
  target: string;
  /** A member of the JSON that a successful response has. Without it, the response must have the status 204. */
  expects?: string;
  /** A function is called when the outcome has its idempotency key. */
  body?: string | (() => string);
  headers?: Record<string, string>;
  /** Set for a write. */
  outcome?: Outcome;
  /** How long the server may stay silent on purpose. */
  waitMs?: number;
  /** Whether the body of a successful response is left in `stream`. The signal then ends it. */
  streams?: boolean;
  signal?: AbortSignal;
  /** Returns an error if a successful response is a reason to retry. */
  review?: (body: Body) => OmbakError | undefined;
  /** The batch route on which concurrent calls can share their first attempts, and this call's JSON for it. */
  shared?: { target: string; entry: (idempotencyKey?: string) => string };
}

const SERVER_URL = /^https?:\/\/([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(\/[^?#\s]*)?$/;
const PAUSE_MIN_MS = 50;
const PAUSE_MAX_MS = 1000;
/** With several servers, a former primary may still serve old data, so the choice is checked this often. */
const RECHECK_MS = 1000;
/** A slow object delays the other reads of a shared request only for this long. */
const SHARED_READ_MS = 1000;
const URL_BYTES_MAX = 65_534;

export function problem({ code, detail, entry, outcome, status }: Body): OmbakError {
  const byStatus = status === 412 ? ConditionFailed : status === 408 || status === 503 ? Unavailable : NotApplied;
  const type = outcome === "applied" || outcome === "key_used" ? OmbakError : byStatus;
  return Object.assign(new type(detail, code), { entry, outcome });
}

export function noResponse(message: string, cause?: unknown): Unavailable {
  return Object.assign(new Unavailable(message, "no_response", { cause }), { outcome: "unknown" });
}

/** Accepts only the response that the route defines, because a proxy may send a page of its own. */
function resultOf(url: string, { expects }: Request, response: HttpResponse): Body {
  const { status, contentType, text, stream } = response;
  if (status === 204 && !expects) return {};
  if (stream && contentType.startsWith("text/event-stream")) return { stream };
  stream?.cancel().catch(() => undefined);
  const body = wire.parseOr(text, null);
  if (wire.isPlainObject(body)) {
    if (status === 200 && expects && expects in body) return response.isReplayed ? { ...body, replayed: true } : body;
    if (contentType.startsWith("application/problem+json") && body.code && body.detail) throw problem(body);
  }
  // A proxy may have passed the request on.
  if ((status >= 200 && status < 300) || status >= 500 || status === 408 || status === 429) {
    throw noResponse(`${url}: the response, with the status ${status}, is not from Ombak's JSON API`);
  }
  throw new NotApplied(`${url}: HTTP status ${status}: ${JSON.stringify(text.slice(0, 200))}`, "http");
}

/** What the attempts of one write have shown so far. */
export class Outcome {
  #isUncertain = false;

  /** If the write is keyed and has no key, it gets one when it is first sent. */
  constructor(
    public idempotencyKey?: string,
    readonly isKeyed = false,
  ) {}

  key(clock: ServerClock): string {
    return (this.idempotencyKey ??= clock.newKey());
  }

  note(error: OmbakError): void {
    this.#isUncertain ||= error.outcome === "unknown";
  }

  /** `idempotencyKey` is that of a batch's write, if it has its own. */
  conclude(error: OmbakError, idempotencyKey = this.idempotencyKey): OmbakError {
    const isKnown = !this.#isUncertain || error.outcome === "refused" || !(error instanceof NotApplied);
    return isKnown ? error : new OutcomeUnknown(error, idempotencyKey);
  }
}

export class Session {
  readonly #urls: string[];
  readonly #headers: Record<string, string> = {};
  readonly #timeoutMs: number;
  readonly #options: ClientOptions;
  readonly #transport: Transport;
  readonly #order = new Order();
  readonly #groups = new Map<string, Group>();
  readonly #clocks: Map<string, ServerClock>;
  #url: string;
  #trustedUntil = 0;

  constructor(urls: string | readonly string[], options: ClientOptions, transport: Transport) {
    const { user, password, timeoutMs = 30_000 } = options;
    this.#urls = [urls].flat().map((url) => url.replace(/\/+$/, ""));
    if (this.#urls.length === 0 || !this.#urls.every((url) => SERVER_URL.test(url) && URL.canParse(url))) {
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
    this.#transport = options.fetch ? withFetch(options.fetch) : transport;
    this.#clocks = new Map(this.#urls.map((url) => [url, new ServerClock(timeoutMs)]));
    this.#url = this.#urls[0];
  }

  read(target: string, expects: string, options?: Partial<Request>): Promise<Body> {
    return this.send({ method: "GET", target, expects, ...options });
  }

  /** Runs a write after the earlier writes to its keys have ended. */
  async inOrder<T>(turn: Turn, write: () => Promise<T>): Promise<T> {
    this.#order.enter(turn);
    try {
      for (let blocker: Turn | undefined, deadline; (blocker = this.#order.blocker(turn));) {
        const ms = (deadline ??= new Deadline(this.#timeoutMs)).left();
        if (ms <= 0) throw new Unavailable("an earlier write to the same key has not ended in time", "unavailable");
        const { waiters } = blocker;
        await new Promise<void>((resolve) => {
          const timer = setTimeout(resolve, ms);
          waiters.push(() => resolve(clearTimeout(timer)));
        });
      }
      return await write();
    } finally {
      this.#order.leave(turn);
    }
  }

  /** Returns the body of a successful response. It has `replayed` if an earlier attempt has made the write. */
  async send(request: Request): Promise<Body> {
    const { outcome, signal, target } = request;
    if (target.length > URL_BYTES_MAX)
      throw new RangeError(`the key or query is too long for a URL of ${URL_BYTES_MAX} bytes`);
    const deadline = new Deadline(this.#timeoutMs);
    // A lost request must leave time for another attempt, but a slow one must get longer each time.
    let limitMs = this.#timeoutMs / 3;
    for (let pauseMs = PAUSE_MIN_MS; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS)) {
      const began = performance.now();
      try {
        if (this.#urls.length > 1 && began >= this.#trustedUntil) await this.#chooseServer(limitMs / 2, deadline);
        const isFirst = pauseMs === PAUSE_MIN_MS;
        if (isFirst && request.shared) return await this.#share(this.#url, request, limitMs, deadline);
        return await this.#attempt(this.#url, request, limitMs, deadline);
      } catch (error) {
        if (!(error instanceof OmbakError)) throw error;
        outcome?.note(error);
        if (!(error instanceof Unavailable) || deadline.left() <= pauseMs) throw outcome?.conclude(error) ?? error;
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
    await sleep((pauseMs * (1 + Math.random())) / 2, signal);
  }

  /** Makes an attempt together with concurrent calls. It continues alone if their request has no result for it. */
  async #share(url: string, request: Request, limitMs: number, deadline: Deadline): Promise<Body> {
    const { outcome } = request;
    const { target, entry } = request.shared!;
    const id = url + target;
    let group = this.#groups.get(id);
    if (!group) this.#groups.set(id, (group = new Group()));
    group.calls++;
    try {
      if (!group.combines()) return await this.#attempt(url, request, limitMs, deadline);
      const send = async (entries: string[]) => {
        const [list, expects] = outcome ? ["writes", "results"] : ["keys", "objects"];
        const all = { method: "POST", target, expects, body: `{"${list}":[${entries.join(",")}]}` };
        const body = await this.#attempt(url, all, outcome ? limitMs : Math.min(limitMs, SHARED_READ_MS), deadline);
        if (body[expects].length !== entries.length) throw noResponse(`${url}: the response lacks some results`);
        return body[expects];
      };
      let result;
      try {
        result = await group.join(entry(outcome?.key(this.#clocks.get(url)!)), send);
      } catch (error) {
        group.suspend();
        if (!(error instanceof OmbakError) || (outcome && error instanceof Unavailable)) throw error;
        outcome?.note(error);
      }
      if (result?.error && outcome) throw problem(result.error);
      if (result && wire.isWhole(result)) {
        delete result.key;
        return result;
      }
      if (result) group.suspend();
      return await this.#attempt(url, request, limitMs, deadline);
    } finally {
      if (--group.calls === 0) this.#groups.delete(id);
    }
  }

  async #attempt(url: string, request: Request, limitMs: number, deadline: Deadline): Promise<Body> {
    const { method, outcome, streams, signal, waitMs = 0 } = request;
    const clock = this.#clocks.get(url)!;
    const headers = { ...this.#headers, ...request.headers };
    if (outcome?.isKeyed) headers["Idempotency-Key"] = outcome.key(clock);
    const body = typeof request.body === "function" ? request.body() : request.body;
    if (body) headers["Content-Type"] = "application/json";
    // The process may have been frozen, and the server may have forgotten the idempotency key since.
    const leftMs = deadline.left();
    if (leftMs <= 0) throw new Unavailable(`${url}: the time limit has passed`, "unreachable");
    const timeoutMs = Math.max(Math.min(limitMs, leftMs), PAUSE_MIN_MS) + waitMs;
    let response;
    try {
      signal?.throwIfAborted();
      response = await this.#transport({
        url,
        target: `/v1${request.target}`,
        method,
        headers,
        body,
        timeoutMs,
        streams,
        signal,
      });
    } catch (cause) {
      signal?.throwIfAborted();
      const message = `${url}: ${(cause as Error).message}`;
      throw cause instanceof NotSent ? new Unavailable(message, "unreachable", { cause }) : noResponse(message, cause);
    }
    clock.read(Number(response.time), deadline);
    const result = resultOf(url, request, response);
    const error = request.review?.(result);
    if (error) throw error;
    return result;
  }

  async #chooseServer(limitMs: number, deadline: Deadline): Promise<void> {
    // Concurrent requests need not repeat a routine check.
    if (this.#trustedUntil) this.#trustedUntil = performance.now() + RECHECK_MS;
    const reasons = [];
    for (const url of new Set([this.#url, ...this.#urls])) {
      try {
        const timeoutMs = Math.max(Math.min(limitMs, deadline.left()), PAUSE_MIN_MS);
        const { status, text } = await this.#transport({
          url,
          target: "/writez",
          method: "GET",
          headers: {},
          timeoutMs,
        });
        if (status === 200 && text.trim() === "writable") {
          this.#url = url;
          this.#trustedUntil = performance.now() + RECHECK_MS;
          return;
        }
        reasons.push(`${url}: HTTP status ${status}`);
      } catch (error) {
        reasons.push(`${url}: ${(error as Error).message}`);
      }
    }
    this.#trustedUntil = 0;
    throw new Unavailable(`no server passes /writez (${reasons.join("; ")})`, "unreachable");
  }
}
