// calls.mjs URL: makes the calls in its input with the TypeScript library, as calls.py describes.

import { json } from "node:stream/consumers";
import { Ombak } from "ombak";
import { tag, untag } from "./tagged.mjs";

const db = new Ombak(process.argv[2]);

async function make(kind, type, name, method, key, value, options) {
  const bucket = db[kind](name, { type });
  if (method !== "get") {
    const { content_type: contentType, ...rest } = untag(options);
    return await bucket[method](key, untag(value), contentType ? { contentType, ...rest } : rest);
  }
  const item = await bucket.get(key);
  if (kind === "objects") return item.siblings.map((it) => tag([it.value, it.contentType, it.meta, it.indexes]));
  return tag(item.value);
}

const results = [];
for (const call of await json(process.stdin)) results.push(await make(...call));
console.log(JSON.stringify(results));
