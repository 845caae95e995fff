// Reads server-sent events. Unlike EventSource, this works in Node and with a login.

import { noResponse } from "./session.js";
import { onAbort } from "./transport.js";

/** Yields the name and data of each event. It throws Unavailable when the stream ends or stays silent for too long. */
export async function* events(stream: ReadableStream<Uint8Array>, silenceMs: number, signal?: AbortSignal) {
  const reader = stream.getReader();
  const decoder = new TextDecoder();
  const cancel = () => reader.cancel().catch(() => undefined);
  const forget = onAbort(signal, cancel);
  try {
    for (let received = ""; ;) {
      signal?.throwIfAborted();
      const timer = setTimeout(cancel, silenceMs);
      const chunk = await reader
        .read()
        .catch(() => undefined)
        .finally(() => clearTimeout(timer));
      if (!chunk?.value) throw noResponse("the watch was interrupted");
      const texts = (received + decoder.decode(chunk.value, { stream: true })).split("\n\n");
      received = texts.pop() ?? "";
      for (const text of texts) {
        const [, name, data] = /^event: (\w+)\ndata: (.*)$/s.exec(text) ?? [];
        if (name) yield { name, data };
      }
    }
  } finally {
    forget();
    await cancel();
  }
}
