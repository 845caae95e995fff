// Sends one HTTP request with `fetch`. In Node, node.ts has a faster transport for everything but streams.

export interface HttpRequest {
  /** The URL of the server, with its path prefix. */
  url: string;
  target: string;
  method: string;
  headers: Record<string, string>;
  body?: string;
  timeoutMs: number;
  /** Whether the body of a response with the status 200 is left in `stream`. */
  streams?: boolean;
  signal?: AbortSignal;
}

export interface HttpResponse {
  status: number;
  contentType: string;
  time: string | null;
  isReplayed: boolean;
  text: string;
  stream?: ReadableStream<Uint8Array> | null;
}

/** It throws NotSent if no byte of the request has left this process. */
export type Transport = (request: HttpRequest) => Promise<HttpResponse>;

export class NotSent extends Error {}

/** Node's codes for a request that was not sent. Browsers do not tell. */
const NOT_SENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$|CERT|UNABLE_TO_VERIFY|WRONG_VERSION/;
/** A browser has six connections to a server for all its tabs. Watches and feeds may hold half of them. */
const HELD_CONNECTIONS_MAX = 3;

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Returns a function that removes the listener. All share one event listener, because Node warns of more than ten. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (!signal) return () => {};
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) signal.addEventListener("abort", () => all.forEach((it) => it()), { once: true });
  listeners.set(signal, all.add(listener));
  return () => all.delete(listener);
}

export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(forget()), ms);
    const forget = onAbort(signal, () => {
      clearTimeout(timer);
      reject(signal?.reason);
    });
  });
}

export function withFetch(send: typeof fetch = (...given) => fetch(...given)): Transport {
  return async ({ url, target, method, headers, body, timeoutMs, streams, signal }) => {
    const controller = new AbortController();
    const abort = () => controller.abort(new Error("the server did not respond in time"));
    const timer = setTimeout(abort, timeoutMs);
    const forget = onAbort(signal, abort);
    try {
      const response = await send(url + target, {
        method,
        headers,
        body,
        redirect: "manual",
        signal: controller.signal,
      });
      const stream = streams && response.status === 200 ? response.body : null;
      return {
        status: response.status,
        contentType: response.headers.get("Content-Type") ?? "",
        time: response.headers.get("Ombak-Time"),
        isReplayed: response.headers.has("Idempotent-Replayed"),
        text: stream ? "" : await response.text(),
        stream,
      };
    } catch (error) {
      const cause = ((error as Error).cause ?? error) as { code?: string; message?: string };
      throw new (NOT_SENT.test(cause.code ?? "") ? NotSent : Error)(cause.message || cause.code, { cause });
    } finally {
      clearTimeout(timer);
      forget();
    }
  };
}

/**
 * Asks for the right to keep a connection open, and returns a function that gives it back. Without that right, the
 * caller must poll. Only pages from HTTPS or localhost can coordinate their tabs, so other pages never get it.
 */
export async function holdConnection(): Promise<(() => void) | undefined> {
  if (!("importScripts" in globalThis || "document" in globalThis)) return () => {};
  for (let slot = 0; globalThis.navigator?.locks && slot < HELD_CONNECTIONS_MAX; slot++) {
    const release = await new Promise<(() => void) | undefined>((resolve) => {
      const hold = (lock: unknown) => (lock ? new Promise<void>((release) => resolve(release)) : resolve(undefined));
      navigator.locks.request(`ombak-connection-${slot}`, { ifAvailable: true }, hold).catch(() => resolve(undefined));
    });
    if (release) return release;
  }
  return undefined;
}
