// Conditions for the `require` option of a write.

import type { Item } from "./items.js";
import { KINDS, encodeLeaf, isNumber } from "./values.js";
import * as wire from "./wire.js";
import type { Body } from "./wire.js";

/** Made by `field`, `counter`, `exists`, `missing` or `unchanged`. */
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

function fieldOf(path: string[], kind: string): Body {
  const suffixed = (name: string, at: number) => `${wire.fromFieldName(name)}_${at + 1 < path.length ? "map" : kind}`;
  return path.length > 0 ? { field: path.map(suffixed) } : {};
}

function compare(path: string[], kind: string, shown: string, tests: Body): Condition {
  const name = path.join(".") || "the value";
  const checks = Object.entries(tests).map(([test, operand]): [Body, string] => {
    if (operand === undefined) throw new TypeError(`the condition on ${name} has no operand`);
    return [{ ...fieldOf(path, kind), [test]: operand }, `${name} must ${shown}`];
  });
  // The server treats a missing counter as 0, even if the name holds an assigned number.
  if (path.length > 0) {
    const rival = kind === "register" ? "counter" : "register";
    const advice = rival === "counter" ? "is a counter: use counter()" : `holds an assigned value, not a ${kind}`;
    checks.unshift([{ ...fieldOf(path, rival), exists: false }, `${name} ${advice}`]);
  }
  return new Condition(checks);
}

/** A counter, by the names that lead to it. Without names, this is the object itself. A missing counter is 0. */
export function counter(...path: string[]) {
  return {
    equals: (value: number | bigint) => compare(path, "counter", `equal ${value}`, { equals: value }),
    atLeast: (value: number | bigint) => compare(path, "counter", `be at least ${value}`, { at_least: value }),
    atMost: (value: number | bigint) => compare(path, "counter", `be at most ${value}`, { at_most: value }),
  };
}

/** An assigned value or a set, by the names that lead to it. Without names, this is the object itself. */
export function field(...path: string[]) {
  const { stringify, fromName } = wire;
  return {
    /** A missing field equals false, and nothing else. */
    equals(value: string | number | bigint | boolean | null): Condition {
      const shown = `equal ${stringify(value)}`;
      if (typeof value === "boolean") return compare(path, "flag", shown, { equals: value });
      const text = encodeLeaf(value).register;
      return compare(path, "register", shown, isNumber(value) ? { at_least: text, at_most: text } : { equals: text });
    },
    atLeast: (min: number | bigint) => compare(path, "register", `be at least ${min}`, { at_least: stringify(min) }),
    atMost: (max: number | bigint) => compare(path, "register", `be at most ${max}`, { at_most: stringify(max) }),
    contains: (member: string) => compare(path, "set", `contain ${stringify(member)}`, { contains: fromName(member) }),
    lacks: (member: string) => compare(path, "set", `lack ${stringify(member)}`, { lacks: fromName(member) }),
    missing(): Condition {
      const message = `${path.join(".") || "the object"} must be missing`;
      return new Condition(KINDS.map((kind) => [{ ...fieldOf(path, kind), exists: false }, message]));
    },
  };
}

/** The object exists. */
export const exists = (): Condition => new Condition([], ["if_match", "*"]);

/** The object does not exist. */
export const missing = (): Condition => new Condition([], ["if_none_match", "*"]);

/** Nobody has written to the object since this item was read. */
export function unchanged(item: Item): Condition {
  if (!item.raw.etag) throw new TypeError("an item from a watch has no version: read the object with get()");
  return new Condition([], ["if_match", item.raw.etag]);
}
