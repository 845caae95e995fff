// Conditions for the `require` option of a write.

import type { Item } from "./items.js";
import { KINDS, encodeLeaf, isNumber } from "./values.js";
import * as wire from "./wire.js";
import type { Body } from "./wire.js";

/** Made by `field`, `exists`, `missing` or `unchanged`. */
export class Condition {
  private readonly isCondition = true;
  /** @internal The server's conditions, each with the message for its failure. */
  readonly checks: [Body, string][];
  /** @internal `if_match` or `if_none_match`, and its value. */
  readonly tag?: [string, string];

  /** @internal */
  constructor(checks: [Body, string][], tag?: [string, string]) {
    this.checks = checks;
    this.tag = tag;
  }
}

/**
 * A field of a map, by the names that lead to it. Without names, this is the counter or set itself. A comparison fails
 * if the field holds a value of another type.
 */
export function field(...path: string[]) {
  const { stringify, fromName } = wire;
  const names = path.map(wire.fromFieldName);
  const maps = names.slice(0, -1).map((name) => `${name}_map`);

  /** The name may be stored only as `kinds`. Each test has the kind of field, the comparison and its operand. */
  function condition(shown: string, kinds: string[], ...tests: [string, string, unknown][]): Condition {
    for (const kind of KINDS) if (path.length > 0 && !kinds.includes(kind)) tests.push([kind, "exists", false]);
    const message = `${path.join(".") || "the value"} must ${shown}`;
    const field = (kind: string) => (path.length > 0 ? [...maps, `${names.at(-1)}_${kind}`] : undefined);
    return new Condition(tests.map(([kind, test, operand]) => [{ field: field(kind), [test]: operand }, message]));
  }

  function compare(shown: string, value: unknown, ...tests: string[]): Condition {
    if (!isNumber(value)) throw new TypeError(`only numbers can be compared by size, not ${String(value)}`);
    const prefix = path.length > 0 ? "sum_" : "";
    const sums = tests.map((test): [string, string, string] => ["register", prefix + test, stringify(value)]);
    return condition(`${shown} ${value}`, ["register", "counter"], ...sums);
  }

  return {
    /** Compares a number or a counter. A missing field counts as 0. */
    atLeast: (value: number | bigint) => compare("be at least", value, "at_least"),
    /** Compares a number or a counter. A missing field counts as 0. */
    atMost: (value: number | bigint) => compare("be at most", value, "at_most"),
    /** A missing field equals 0 and false. */
    equals(value: string | number | bigint | boolean | null): Condition {
      const shown = `equal ${stringify(value)}`;
      if (isNumber(value)) return compare("equal", value, "at_least", "at_most");
      if (typeof value === "boolean") return condition(shown, ["flag"], ["flag", "equals", value]);
      if (value !== null && typeof value !== "string") throw new TypeError(`a field cannot be required to ${shown}`);
      const kinds = value === null ? ["register"] : ["register", "flag"];
      return condition(shown, kinds, ["register", "equals", encodeLeaf(value).register]);
    },
    contains: (member: string) =>
      condition(`contain ${stringify(member)}`, ["set"], ["set", "contains", fromName(member)]),
    /** Fails for an array or another assigned value, because the server cannot look inside it. */
    lacks: (member: string) =>
      condition(`be a set without ${stringify(member)}`, ["set"], ["set", "lacks", fromName(member)]),
    missing: (): Condition => (path.length > 0 ? condition("be missing", []) : missing()),
  };
}

/** The object exists. */
export const exists = (): Condition => new Condition([], ["if_match", "*"]);

/** The object does not exist. */
export const missing = (): Condition => new Condition([], ["if_none_match", "*"]);

/** Nobody has written to the object since this item was read. */
export function unchanged(item: Item): Condition {
  if (!item) throw new TypeError("unchanged() needs an item: for an object that did not exist, use missing()");
  if (!item.raw.etag) throw new TypeError("an item from a watch has no version: read the object with get()");
  return new Condition([], ["if_match", item.raw.etag]);
}
