// The entry point for Node. It sends requests with undici's dispatcher, which is several times as fast as `fetch`.

import { Agent } from "undici";
import { Ombak as Base } from "./client.js";
import { type HttpResponse, NotSent, type Transport, onAbort, withFetch } from "./transport.js";

export * from "./index.js";

const agent = new Agent({ headersTimeout: 0, bodyTimeout: 0 });
const forStreams = withFetch();

const transport: Transport = (request) => {
  if (request.streams) return forStreams(request);
  return new Promise((resolve, reject) => {
    const { url, target, method, headers, body, timeoutMs, signal } = request;
    const response: HttpResponse = { status: 0, contentType: "", isReplayed: false, text: "" };
    const chunks: Buffer[] = [];
    let abort: ((error: Error) => void) | undefined;
    let failure: Error | undefined;
    const fail = (cause: Error & { code?: string }) => {
      if (failure) return;
      failure = new (abort ? Error : NotSent)(cause.message || cause.code, { cause });
      settle(reject, failure);
      abort?.(failure);
    };
    const timeOut = () => fail(new Error("the server did not respond in time"));
    const timer = setTimeout(timeOut, timeoutMs);
    const forget = onAbort(signal, timeOut);
    const settle = <T>(end: (result: T) => void, result: T) => {
      clearTimeout(timer);
      forget();
      end(result);
    };
    const pathStart = `${url}/`.indexOf("/", "https://".length);
    const options = {
      origin: url.slice(0, pathStart),
      path: url.slice(pathStart) + target,
      headers,
      body,
      reset: false,
    };
    agent.dispatch(
      { ...options, method: method as "GET", idempotent: false },
      {
        onConnect: (stop) => (failure ? stop(failure) : (abort = stop)),
        onHeaders(status, lines) {
          response.status = status;
          for (let at = 0; at < lines.length; at += 2) {
            // Only a name of the right length is worth decoding.
            const name = [12, 19].includes(lines[at].length) && lines[at].toString("latin1").toLowerCase();
            if (name === "content-type") response.contentType = lines[at + 1].toString("latin1");
            response.isReplayed ||= name === "idempotent-replayed";
          }
          return true;
        },
        onData: (chunk) => chunks.push(chunk) > 0,
        onComplete() {
          response.text = (chunks.length === 1 ? chunks[0] : Buffer.concat(chunks)).toString();
          settle(resolve, response);
        },
        onError: fail,
      },
    );
  });
};

export class Ombak extends Base {
  /** @internal */
  protected static override readonly transport = transport;
}
