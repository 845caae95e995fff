// Converts values to the JSON of documents and back (docs/coding/documents.md). The server checks their types.

import * as wire from "./wire.js";
import { type Body, Decimal } from "./wire.js";

/** A change of a stored value. `T` names the kind of value that it fits. */
export class Operation<T = unknown> {
  declare protected readonly fits: T;
  constructor(/** @internal */ readonly operands: Body) {}
}

export class Items<T = string> extends Operation<{ items: T }> {
  add(...members: string[]): Items<T> {
    return this.#with("add", members);
  }

  append(...items: T[]): Items<T> {
    return this.#with("append", items);
  }

  remove(...items: T[]): Items<T> {
    return this.#with("remove", items, items);
  }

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

/** Text that is the same in JSON, as a name and as a value. Testing for it is faster than `JSON.stringify`. */
const PLAIN_TEXT = /^[ !#%-[\]-~]*$/;

export function encodeName(name: string): string {
  if (typeof name === "string" && PLAIN_TEXT.test(name)) return `"${name}"`;
  const text = wire.fromName(name);
  return JSON.stringify(typeof text !== "string" ? `$base64:${text.base64}` : text[0] === "$" ? `$${text}` : text);
}

function tagged(tag: string, inner: unknown, isPlain: boolean): string {
  return isPlain ? encode(inner, true) : `{"$${tag}":${encode(inner)}}`;
}

/** With `isPlain`, the result is ordinary JSON without the types of a document. */
export function encode(value: unknown, isPlain = false): string {
  if (typeof value === "string") {
    if (PLAIN_TEXT.test(value)) return `"${value}"`;
    const text = isPlain ? value : wire.fromName(value);
    return typeof text === "string" ? JSON.stringify(text) : tagged("bytes", text.base64, isPlain);
  }
  if (value === null || typeof value === "boolean" || wire.isNumber(value)) return wire.fromNumber(value);
  if (Array.isArray(value)) {
    let items = "";
    for (const item of value) items += `${items && ","}${encode(item, isPlain)}`;
    return `[${items}]`;
  }
  if (value instanceof Set) return tagged("set", [...value], isPlain);
  if (value instanceof Date) return tagged("time", wire.fromTime(value), isPlain);
  if (value instanceof Uint8Array) return tagged("bytes", wire.base64(value), isPlain);
  if (value instanceof Siblings) return tagged("siblings", value.values, isPlain);
  const isOperation = value instanceof Operation && !isPlain;
  if (!isOperation && !wire.isPlainObject(value)) throw new TypeError(`${String(value)} cannot be stored`);
  let members = "";
  const object: Body = isOperation ? value.operands : value;
  for (const name of Object.keys(object)) {
    const member: unknown = object[name];
    const key = isOperation ? `"$${name}"` : isPlain ? JSON.stringify(name) : encodeName(name);
    if (member !== undefined) members += `${members && ","}${key}:${encode(member, isPlain)}`;
  }
  return `{${members}}`;
}

const ORDINARY = { configurable: true, enumerable: true, writable: true };
const TO_JSON = {
  value(this: Set<string>) {
    return [...this];
  },
};

/** JSON.stringify writes the result as an array. */
export function setOf(members: string[]): Set<string> {
  return Object.defineProperty(new Set(members), "toJSON", TO_JSON);
}

const decodeMember = (it: string | Body) => (typeof it === "string" ? it : wire.toName({ base64: it.$bytes }));
const decodeName = (key: string) => (key.startsWith("$base64:") ? wire.toName({ base64: key.slice(8) }) : key.slice(1));

export function decode(value: unknown): unknown {
  if (typeof value !== "object" || value === null || value instanceof Decimal) return value;
  if (Array.isArray(value)) return value.map(decode);
  const { $set, $time, $bytes, $siblings } = value as Body;
  if ($set) return setOf($set.map(decodeMember));
  if ($time) return wire.toTime($time);
  if ($bytes !== undefined) return wire.toBytes({ base64: $bytes });
  if ($siblings) return new Siblings($siblings.map(decode));
  const object: Body = {};
  for (const key of Object.keys(value)) {
    const name = key[0] === "$" ? decodeName(key) : key;
    const member = decode((value as Body)[key]);
    // An assignment to `__proto__` would change the prototype, and one to an inherited name can be forbidden.
    if (name in Object.prototype) Object.defineProperty(object, name, { ...ORDINARY, value: member });
    else object[name] = member;
  }
  return object;
}
