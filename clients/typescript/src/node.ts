// The entry point for Node. It sends requests on its own sockets, which is much faster than `fetch` or undici.

import * as net from "node:net";
import * as tls from "node:tls";
import { HTTPParser, type OnHeadersCompleteParser } from "http-parser-js";
import { Ombak as Base } from "./client.js";
import { type HttpRequest, type HttpResponse, NotSent, type Transport, onAbort, withFetch } from "./transport.js";

export * from "./index.js";

const IDLE_CONNECTIONS_MAX = 100;
/** A proxy may drop a connection that is idle for longer, just when it is used again. */
const IDLE_MS_MAX = 4000;
/** A larger body waits for the server's consent, because Node discards a refusal that arrives while it writes. */
const UNASKED_BODY_BYTES_MAX = 1 << 20;
/** Some proxies never send that consent. */
const CONSENT_MS = 1000;
/** All connections share it, because each handles its data at once. */
const buffer = Buffer.allocUnsafe(1 << 16);
const idle = new Map<string, Connection[]>();
const forStreams = withFetch();

type Head = Parameters<OnHeadersCompleteParser>[0];

function header({ headers }: Head, name: string): string | null {
  for (let at = 0; at < headers.length; at += 2) {
    if (headers[at].length === name.length && headers[at].toLowerCase() === name) return headers[at + 1];
  }
  return null;
}

class Connection {
  readonly #socket: net.Socket;
  readonly #parser = new HTTPParser(HTTPParser.RESPONSE);
  readonly #host: string;
  readonly #prefix: string;
  #isConnected = false;
  #usedAt = 0;
  #chunks: Buffer[] = [];
  #unsentBody = "";
  /** Ends the current request. */
  #settle?: (result: HttpResponse | Error) => void;

  constructor(
    url: string,
    private readonly pool: Connection[],
  ) {
    const { protocol, host, hostname, port, pathname } = new URL(url);
    const isSecure = protocol === "https:";
    const name = hostname.replace(/[[\]]/g, "");
    const onread = { buffer, callback: (length: number) => (this.#receive(length), true) };
    const options = { host: name, port: Number(port || (isSecure ? 443 : 80)), onread };
    this.#host = host;
    this.#prefix = pathname.replace(/\/$/, "");
    const servername = net.isIP(name) ? "" : name;
    this.#socket = isSecure ? tls.connect({ ...options, servername }) : net.connect(options);
    // The timer of a request keeps the process alive.
    this.#socket.setNoDelay().unref();
    this.#socket.once(isSecure ? "secureConnect" : "connect", () => (this.#isConnected = true));
    this.#socket.on("error", (error) => this.#fail(error));
    this.#socket.on("end", () => this.#parser.finish());
    this.#socket.on("close", () => this.#fail(new Error("the connection was closed before the response ended")));
    this.#parser[HTTPParser.kOnBody] = (chunk) => this.#chunks.push(Buffer.from(chunk));
    // This avoids the callback for headers, whose arguments depend on a global mode of the parser.
    const state = this.#parser as unknown as { info: Head };
    this.#parser[HTTPParser.kOnMessageComplete] = () => this.#complete(state.info);
  }

  /** Closes the connection if it is no longer usable. */
  check(): boolean {
    if (performance.now() - this.#usedAt > IDLE_MS_MAX) this.#socket.destroy();
    return this.#socket.writable;
  }

  exchange({ target, method, headers, body = "", timeoutMs, signal }: HttpRequest): Promise<HttpResponse> {
    let head = `${method} ${this.#prefix}${target} HTTP/1.1\r\nHost: ${this.#host}\r\n`;
    for (const name of Object.keys(headers)) head += `${name}: ${headers[name]}\r\n`;
    const length = Buffer.byteLength(body);
    if (body) head += `Content-Length: ${length}\r\n`;
    const asks = length > UNASKED_BODY_BYTES_MAX;
    this.#unsentBody = asks ? body : "";
    this.#socket.write(asks ? `${head}Expect: 100-continue\r\n\r\n` : `${head}\r\n${body}`);
    const consent = asks ? setTimeout(() => this.#sendBody(), CONSENT_MS) : undefined;
    return new Promise((resolve, reject) => {
      const timeOut = () => this.#fail(new Error("the server did not respond in time"));
      const timer = setTimeout(timeOut, timeoutMs);
      const forget = onAbort(signal, timeOut);
      this.#settle = (result) => {
        this.#settle = undefined;
        clearTimeout(timer);
        clearTimeout(consent);
        forget();
        return result instanceof Error ? reject(result) : resolve(result);
      };
    });
  }

  #sendBody(): void {
    if (this.#unsentBody) this.#socket.write(this.#unsentBody);
    this.#unsentBody = "";
  }

  #receive(length: number): void {
    const parsed = this.#settle ? this.#parser.execute(buffer, 0, length) : new Error("no request was sent");
    if (parsed instanceof Error) this.#fail(new Error(`the response is not HTTP: ${parsed.message}`));
  }

  #complete(head: Head): void {
    if (head.statusCode < 200) return this.#sendBody();
    const text = (this.#chunks.length === 1 ? this.#chunks[0] : Buffer.concat(this.#chunks)).toString();
    this.#chunks = [];
    this.#usedAt = performance.now();
    // A server that refuses a large body responds before it has read the body.
    const isReusable = this.#settle && head.shouldKeepAlive && !this.#unsentBody && this.#socket.writableLength === 0;
    if (isReusable && this.pool.length < IDLE_CONNECTIONS_MAX) this.pool.push(this);
    else this.#socket.destroy();
    this.#settle?.({
      status: head.statusCode,
      contentType: header(head, "content-type") ?? "",
      time: header(head, "ombak-time"),
      isReplayed: header(head, "idempotent-replayed") !== null,
      text,
    });
  }

  #fail(cause: Error & { code?: string }): void {
    this.#socket.destroy();
    this.#settle?.(new (this.#isConnected ? Error : NotSent)(cause.message || cause.code, { cause }));
  }
}

const transport: Transport = (request) => {
  if (request.streams) return forStreams(request);
  if (Object.values(request.headers).some((it) => /[\r\n]/.test(it))) throw new NotSent("a header has a line break");
  const pool = idle.getOrInsertComputed(request.url, () => []);
  let connection = pool.pop();
  while (connection && !connection.check()) connection = pool.pop();
  return (connection ?? new Connection(request.url, pool)).exchange(request);
};

export class Ombak extends Base {
  /** @internal */
  protected static override readonly transport = transport;
}
