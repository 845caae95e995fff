// The TypeScript counterpart of worker.py.

import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { Ombak, increment } from "ombak";

const maps = new Ombak(process.argv.slice(3), { timeoutMs: 300_000 }).maps("counted");
const mirror = new Map();

async function follow() {
  for await (const { key, item } of maps.changes({ onGap: () => mirror.clear() })) {
    if (item) mirror.set(key, item.value);
    else mirror.delete(key);
  }
}

async function work(numbers) {
  for (const number of numbers) {
    await maps.update(`key-${number % 20}`, { typescript: increment() });
    if (number % 10 === 0) await maps.update(`typescript-${number}`, { number });
    if (number % 20 === 0) await maps.delete(`typescript-${number}`);
    console.log();
  }
}

follow();
const numbers = Array(Number(process.argv[2])).keys();
await Promise.all(Array.from({ length: 6 }, () => work(numbers)));
await once(process.stdin, "data");
const bucket = new Map();
for await (const { key, value } of maps.items()) bucket.set(key, value);
while (!isDeepStrictEqual(mirror, bucket)) await setTimeout(20);
process.exit(0);
