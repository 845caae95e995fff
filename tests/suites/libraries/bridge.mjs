// Calls the TypeScript library for test_values.py. Each line of input has a method, a key and a tagged value.

import { createInterface } from "node:readline";
import { Ombak } from "ombak";
import { tag, untag } from "./tagged.mjs";

const maps = new Ombak(process.argv[2]).maps("values");
for await (const line of createInterface({ input: process.stdin })) {
  const [method, key, value] = JSON.parse(line);
  const item = await maps[method](key, untag(value), method === "put" ? { overwrite: true } : undefined);
  console.log(JSON.stringify(tag(item?.value ?? null)));
}
