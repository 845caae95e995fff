// The entry point for Node. It sends requests with undici's dispatcher, which is several times as fast as `fetch`.

import { Agent, type Dispatcher } from "undici";
import { Ombak as Base } from "./client.js";
import { type HttpResponse, NotSent, type Transport, onAbort, withFetch } from "./transport.js";

export * from "./index.js";

const agent = new Agent({ headersTimeout: 0, bodyTimeout: 0, allowH2: false });
const forStreams = withFetch();

const transport: Transport = (request) => {
  if (request.streams) return forStreams(request);
  return new Promise((resolve, reject) => {
    const { url, target, method, headers, body, timeoutMs, signal } = request;
    const response: HttpResponse = { status: 0, contentType: "", date: null, isReplayed: false, text: "" };
    const chunks: Buffer[] = [];
    let started: Dispatcher.DispatchController | undefined;
    let failure: Error | undefined;
    const fail = (cause: Error & { code?: string }) => {
      if (failure) return;
      failure = new (started ? Error : NotSent)(cause.message || cause.code, { cause });
      settle(reject, failure);
      started?.abort(failure);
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
        onRequestStart(request) {
          if (failure) request.abort(failure);
          else started = request;
        },
        onResponseStart(_, status, headers) {
          response.status = status;
          response.contentType = String(headers["content-type"] ?? "");
          response.date = String(headers.date ?? "");
          response.isReplayed = "idempotent-replayed" in headers;
        },
        onResponseData: (_, chunk) => chunks.push(chunk),
        onResponseEnd() {
          response.text = (chunks.length === 1 ? chunks[0] : Buffer.concat(chunks)).toString();
          settle(resolve, response);
        },
        onResponseError: (_, error) => fail(error),
      },
    );
  });
};

export class Ombak extends Base {
  /** @internal */
  protected static override readonly transport = transport;
}
