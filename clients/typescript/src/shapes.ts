// The types with which TypeScript checks the values and changes of a typed bucket.

import type { Items, Operation, Siblings } from "./values.js";
import type { Decimal } from "./wire.js";

type Leaf = string | number | bigint | Decimal | boolean | null | Date | Uint8Array | Set<string> | Siblings;
export type Value = Leaf | Value[] | Fields;
export interface Fields {
  [name: string]: Value;
}

type Change<V> = V extends number | bigint | Decimal
  ? V | Decimal | Operation<"number">
  : V extends Date
    ? V | Operation<"time">
    : V extends Set<string>
      ? V | Items
      : V extends readonly (infer Item)[]
        ? V | Items<Item>
        : V extends Leaf | undefined
          ? V
          : Changes<V> | Operation<{ object: V }>;

/** Changes to a map of the shape T. A name whose change is undefined stays unchanged. */
export type Changes<T = Fields> = string extends keyof T
  ? object
  : { [K in keyof T]?: Change<T[K]> | Operation<"any"> };

/** A whole map of the shape T. */
export type Contents<T> = string extends keyof T
  ? object
  : { [K in keyof T]: T[K] | (Date extends T[K] ? Operation<"time"> : never) };
