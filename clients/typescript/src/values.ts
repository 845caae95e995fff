// Converts values to the JSON of documents and back (docs/coding/documents.md). The server checks their types.

import * as wire from "./wire.js";
import { type Body, Decimal } from "./wire.js";

/** A change of a stored value. `T` names the kind of value that it fits. */
export class Operation<T = unknown> {
  declare protected readonly fits: T;
  constructor(/** @internal */ readonly operands: Body) {}
}

export class Items<T = string> extends Operation<{ items: T }> {
  readonly add = (...members: string[]) => this.#with("add", members);
  readonly append = (...items: T[]) => this.#with("append", items);
  readonly remove = (...items: T[]) => this.#with("remove", items, items);

  /** The server removes first, so a removal must also drop the earlier additions. */
  #with(verb: string, items: unknown[], dropped: unknown[] = []): Items<T> {
    const kept = (verb: string) => this.operands[verb]?.filter((it: unknown) => !dropped.includes(it));
    const operands = Object.fromEntries(Object.keys(this.operands).map((verb) => [verb, kept(verb)]));
    return new Items({ ...operands, [verb]: [...(kept(verb) ?? []), ...items] });
  }
}

/** The values of a name that is stored with several types. Assigning to the name replaces them all. */
export class Siblings {
  constructor(readonly values: unknown[]) {}
}

/** Adds to a number. The amount may be negative, and in a map it may have a fraction. */
export const increment = (amount: number | bigint | Decimal = 1) => new Operation<"number">({ increment: amount });
/** Adds members to a set. `add("a").remove("b")` does both in one update. */
export const add = (...members: string[]) => new Items({ add: members });
/** Appends items to a list. */
export const append = <T>(...items: T[]) => new Items<T>({ append: items });
/** Removes members from a set, or all equal items from a list. */
export const remove = <T = string>(...items: T[]) => new Items<T>({ remove: items });
/** Replaces a nested object, instead of changing only the names in `value`. */
export const replace = <T extends object>(value: T) => new Operation<{ object: T }>({ replace: value });
/** Removes a name from a map, if it exists. */
export const unset = () => new Operation<"any">({ unset: true });
/** The server's time, as a value or in a condition. */
export const now = () => new Operation<"time">({ now: true });

export function encodeName(name: string): string {
  const text = wire.fromName(name);
  return JSON.stringify(typeof text !== "string" ? `$base64:${text.base64}` : text[0] === "$" ? `$${text}` : text);
}

/** With `isPlain`, the result is ordinary JSON without the types of a document. */
export function encode(value: unknown, isPlain = false): string {
  const tagged = (tag: string, inner: unknown) => (isPlain ? encode(inner, true) : `{"$${tag}":${encode(inner)}}`);
  if (typeof value === "string") {
    const text = isPlain ? value : wire.fromName(value);
    return typeof text === "string" ? JSON.stringify(text) : tagged("bytes", text.base64);
  }
  if (value === null || typeof value === "boolean" || wire.isNumber(value)) return wire.fromNumber(value);
  if (Array.isArray(value)) return `[${Array.from(value, (item) => encode(item, isPlain)).join(",")}]`;
  if (value instanceof Set) return tagged("set", [...value]);
  if (value instanceof Date) return tagged("time", wire.fromTime(value));
  if (value instanceof Uint8Array) return tagged("bytes", wire.base64(value));
  if (value instanceof Siblings) return tagged("siblings", value.values);
  const isOperation = value instanceof Operation && !isPlain;
  if (!isOperation && !wire.isPlainObject(value)) throw new TypeError(`${String(value)} cannot be stored`);
  let members = "";
  for (const [name, member] of Object.entries(isOperation ? value.operands : value)) {
    const key = isOperation ? `"$${name}"` : isPlain ? JSON.stringify(name) : encodeName(name);
    if (member !== undefined) members += `${members && ","}${key}:${encode(member, isPlain)}`;
  }
  return `{${members}}`;
}

/** JSON.stringify writes the result as an array. */
export function setOf(members: string[]): Set<string> {
  const set = new Set(members);
  return Object.defineProperty(set, "toJSON", { value: () => [...set] });
}

export function decode(value: unknown): unknown {
  if (typeof value !== "object" || value === null || value instanceof Decimal) return value;
  if (Array.isArray(value)) return value.map(decode);
  const { $set, $time, $bytes, $siblings } = value as Body;
  if ($set) return setOf($set.map((it: Body) => wire.toName(it.$bytes ? { base64: it.$bytes } : `${it}`)));
  if ($time) return wire.toTime($time);
  if ($bytes !== undefined) return wire.toBytes({ base64: $bytes });
  if ($siblings) return new Siblings($siblings.map(decode));
  const name = (key: string) => (key.startsWith("$base64:") ? wire.toName({ base64: key.slice(8) }) : key.slice(1));
  return Object.fromEntries(Object.entries(value).map(([key, it]) => [key[0] === "$" ? name(key) : key, decode(it)]));
}
