// Conditions for the `require` option of a write.

import type { Item } from "./items.js";
import { encode, encodeName } from "./values.js";

/** Made by `field`, `exists`, `missing` or `unchanged`. */
export class Condition {
  declare private readonly isCondition: true;
  constructor(
    /** @internal */ readonly json: string,
    /** @internal `if_match` or `if_none_match`, and its value. */ readonly tag?: [string, string],
  ) {}
}

/** A value of a map, by the names that lead to it. Without names, this is the counter or set itself. */
export function field(...path: string[]) {
  const names = path.length > 0 ? `"field":[${path.map(encodeName).join(",")}],` : "";
  const comparison = (name: string) => (operand: unknown) => new Condition(`{${names}"${name}":${encode(operand)}}`);
  return {
    equals: comparison("equals"),
    notEquals: comparison("not_equals"),
    /** Takes the values as arguments, or as one array. */
    oneOf: (...values: unknown[]) => comparison("one_of")(values.length === 1 ? values.flat() : values),
    atLeast: comparison("at_least"),
    atMost: comparison("at_most"),
    greaterThan: comparison("greater_than"),
    lessThan: comparison("less_than"),
    contains: comparison("contains"),
    lacks: comparison("lacks"),
    exists: () => comparison("exists")(true),
    missing: () => comparison("exists")(false),
  };
}

/** The object exists. */
export const exists = (): Condition => new Condition("", ["if_match", "*"]);

/** The object does not exist. */
export const missing = (): Condition => new Condition("", ["if_none_match", "*"]);

/** Nobody has written to the object since this item was read. */
export function unchanged(item: Item): Condition {
  if (!item) throw new TypeError("unchanged() needs an item: for an object that did not exist, use missing()");
  if (!item.raw.etag) throw new TypeError("an item from a watch has no version: read the object with get()");
  return new Condition("", ["if_match", item.raw.etag]);
}
