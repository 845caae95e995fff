// Converts between ordinary values and map fields (docs/coding/libraries.md#how-values-are-stored).

import * as wire from "./wire.js";
import type { Body } from "./wire.js";

export type Value = string | number | bigint | boolean | null | Uint8Array | Set<string> | Siblings | Value[] | Fields;
export interface Fields {
  [name: string]: Value;
}
type FieldChange<V> = V extends number | bigint
  ? V | Increment
  : V extends Set<string>
    ? V | SetChange
    : V extends string
      ? V | Date
      : V extends boolean | null | undefined | readonly unknown[] | Uint8Array
        ? V
        : Changes<V>;
/** Changes to a map of the shape T. A field that is undefined stays unchanged. */
export type Changes<T = Fields> = string extends keyof T ? object : { [K in keyof T]?: FieldChange<T[K]> | Unset };
/** A whole map of the shape T. */
export type Contents<T> = string extends keyof T
  ? object
  : { [K in keyof T]: T[K] | (string extends T[K] ? Date : never) };

export const KINDS = ["register", "counter", "flag", "set", "map"];
const LOOKS_LIKE_JSON = /^(null|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?|\[.*\])$/s;
const DEADLINE_MIN_MS = 1e12;

export class Increment {
  constructor(readonly amount: number | bigint) {}
}

export class SetChange {
  constructor(
    readonly added: readonly string[],
    readonly removed: readonly string[],
  ) {}

  add(...members: string[]): SetChange {
    return new SetChange(
      [...this.added, ...members],
      this.removed.filter((member) => !members.includes(member)),
    );
  }

  remove(...members: string[]): SetChange {
    return new SetChange(
      this.added.filter((member) => !members.includes(member)),
      [...this.removed, ...members],
    );
  }
}

export class Unset {
  readonly isUnset = true;
}

/** The values of a name that is stored with several types. Assigning to the name replaces them all. */
export class Siblings {
  constructor(readonly values: Value[]) {}
}

const isInteger = (value: unknown) => typeof value === "bigint" || Number.isSafeInteger(value);
export const isNumber = (value: unknown) => typeof value === "bigint" || typeof value === "number";

/** Adds to a counter. The amount may be negative. */
export function increment(amount: number | bigint = 1): Increment {
  if (!isInteger(amount)) throw new TypeError(`a counter takes integers, not ${amount}`);
  return new Increment(amount);
}

/** Adds members to a set. `add("a").remove("b")` does both in one update. */
export const add = (...members: string[]): SetChange => new SetChange(members, []);

/** Removes members from a set, if they are in it. */
export const remove = (...members: string[]): SetChange => new SetChange([], members);

/** Removes a field from a map, if it exists. */
export const unset = (): Unset => new Unset();

export function deadline(time: Date): string {
  if (!(time.getTime() >= DEADLINE_MIN_MS)) {
    throw new RangeError(
      `a Date is stored as a deadline, and ${time.toJSON()} is probably unset; use a string instead`,
    );
  }
  return time.toISOString();
}

/** The fields that hold a value other than a map, by kind. */
export function encodeLeaf(value: unknown): Body {
  if (typeof value === "boolean") return { flag: value };
  if (value instanceof Set) return { set: [...value].sort().map(wire.fromName) };
  if (value instanceof Date) return { register: deadline(value) };
  if (typeof value !== "string" && !(value instanceof Uint8Array)) return { register: wire.stringify(value) };
  const text = wire.fromBytes(typeof value === "string" ? wire.textBytes(value) : value);
  return typeof text === "string" && LOOKS_LIKE_JSON.test(text) ? { register: text, flag: true } : { register: text };
}

export function encodeSetChange(change: SetChange): Body {
  if (!(change instanceof SetChange)) throw new TypeError("a set takes add() or remove()");
  return { add: change.added.map(wire.fromName), remove: change.removed.map(wire.fromName) };
}

function entries(fields: unknown): [string, unknown][] {
  if (!wire.isPlainObject(fields)) throw new TypeError(`the fields of a map must be a plain object, not ${fields}`);
  return Object.entries(fields).filter(([, value]) => value !== undefined);
}

export function assigns(changes: unknown): boolean {
  const isOperation = (change: unknown) => [Increment, SetChange, Unset].some((type) => change instanceof type);
  return entries(changes).some(([, change]) => (wire.isPlainObject(change) ? assigns(change) : !isOperation(change)));
}

export const encodeUpdate = (changes: unknown): Body => encodeNested(changes)[0];

/** Also returns whether the update only removes data. Such an update changes no field's type. */
function encodeNested(changes: unknown): [Body, boolean] {
  const update: Body = {};
  const remove: string[] = [];
  const named = entries(changes);
  let onlyRemoves = named.length > 0;
  for (const [name, value] of named) {
    let fields: Body = {};
    let isRemoval = false;
    let kept: string[] = [];
    if (value instanceof Unset) {
      isRemoval = true;
    } else if (value instanceof Increment) {
      fields = { counter: value.amount };
      kept = ["counter", "register"];
    } else if (value instanceof SetChange) {
      if (value.added.length + value.removed.length > 0) fields = { set: encodeSetChange(value) };
      isRemoval = value.added.length === 0;
      kept = isRemoval ? KINDS : ["set"];
    } else if (wire.isPlainObject(value)) {
      const [nested, isNestedRemoval] = encodeNested(value);
      isRemoval = isNestedRemoval;
      if (!isRemoval || Object.keys(nested.update).length + nested.remove.length > 0) fields = { map: nested };
      kept = isRemoval ? KINDS : ["map"];
    } else {
      fields = encodeLeaf(value);
      if (fields.set) fields = { set: { add: fields.set } };
      else kept = Object.keys(fields);
    }
    const prefix = wire.fromFieldName(name);
    for (const [kind, operation] of Object.entries(fields)) update[`${prefix}_${kind}`] = operation;
    remove.push(...KINDS.filter((kind) => !kept.includes(kind)).map((kind) => `${prefix}_${kind}`));
    onlyRemoves &&= isRemoval;
  }
  return [{ update, remove }, onlyRemoves];
}

/** The fields of a whole map. Counters in `stored` stay counters, and unchanged values keep their spelling. */
export function encodeMap(value: unknown, stored: Body): Body {
  const groups = group(stored);
  const result: Body = {};
  for (const [name, next] of entries(value)) {
    const old = groups.get(name);
    let fields: Body;
    if (wire.isPlainObject(next)) fields = { map: encodeMap(next, old?.map ?? {}) };
    else if (old && isSame(decodeField(old), next)) fields = old;
    else if (next instanceof Increment) fields = { counter: next.amount };
    else if (old && "counter" in old && isInteger(next)) fields = { counter: next };
    else fields = encodeLeaf(next);
    for (const [kind, content] of Object.entries(fields)) result[`${wire.fromFieldName(name)}_${kind}`] = content;
  }
  return result;
}

function isSame(old: Value, next: unknown): boolean {
  if (Array.isArray(old) && Array.isArray(next)) return wire.stringify(old) === wire.stringify(next);
  return old === next || (old instanceof Siblings && next instanceof Siblings);
}

function group(stored: Body): Map<string, Body> {
  const groups = new Map<string, Body>();
  for (const [field, content] of Object.entries(stored)) {
    const at = field.lastIndexOf("_");
    const name = wire.toFieldName(field.slice(0, at));
    groups.set(name, { ...groups.get(name), [field.slice(at + 1)]: content });
  }
  return groups;
}

export function decodeMap(stored: Body): Fields {
  return Object.fromEntries(Array.from(group(stored), ([name, fields]) => [name, decodeField(fields)]));
}

export const decodeSet = (stored: wire.WireBytes[]): Set<string> => new Set(stored.map(wire.toName));

function decodeField(fields: Body): Value {
  const values = { ...fields };
  if (values.register) {
    const text = wire.toText(values.register);
    values.register = text;
    if (typeof text === "string" && !values.flag && LOOKS_LIKE_JSON.test(text))
      values.register = wire.parseOr(text, text);
  }
  if (values.flag && (fields.register ?? null) !== null) delete values.flag;
  if ("counter" in values) {
    const base = values.register ?? 0;
    if (isNumber(base)) delete values.register;
    if (isInteger(base)) values.counter = wire.integer(BigInt(values.counter) + BigInt(base));
    else values.counter = isNumber(base) ? Number(values.counter) + Number(base) : wire.integer(values.counter);
  }
  if (values.set) values.set = decodeSet(values.set);
  if (values.map) values.map = decodeMap(values.map);
  const all = KINDS.filter((kind) => kind in values).map((kind) => values[kind]);
  return all.length > 1 ? new Siblings(all) : all[0];
}
