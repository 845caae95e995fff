// The results of reads.

import { SiblingsError } from "./errors.js";
import { decode, setOf } from "./values.js";
import * as wire from "./wire.js";
import type { Body, WireBytes } from "./wire.js";

/** An object as it was read. Pass it as `context` to a write that removes or replaces what you read. */
export interface Item<T = unknown> {
  readonly key: string;
  readonly value: T;
  readonly context: string;
  readonly expiresAt: Date | null;
  /** The object as the JSON API returned it. */
  readonly raw: Body;
}

/** One value of a plain object: parsed JSON, a string for `text/*`, or bytes. `deleted` marks a tombstone. */
export interface Sibling<T = unknown> {
  readonly value: T;
  readonly contentType: string;
  readonly meta: Record<string, string>;
  readonly indexes: Record<string, string[]>;
  readonly deleted: boolean;
}

/** A plain object. After concurrent puts it can have several siblings, and `value` then throws SiblingsError. */
export interface PlainObject<T = unknown> extends Item<T> {
  readonly siblings: Sibling<T>[];
}

/** Makes a subclass add its fields to an existing object. */
class Existing {
  constructor(object: object) {
    return object;
  }
}

/** Works like a WeakMap, but keeps the values in a private field, which costs the garbage collector much less. */
function annotations<V>() {
  return class Annotated extends Existing {
    #value?: V;

    static set(object: object, value: V): void {
      new Annotated(object).#value = value;
    }

    static get(object: unknown): V | undefined {
      return typeof object === "object" && object !== null && #value in object ? object.#value : undefined;
    }
  } as { set(object: object, value: V): void; get(object: unknown): V | undefined };
}

/** The item that each map value was read with. */
export const sources = annotations<Item>();
/** The bucket of each item. */
export const origins = annotations<wire.Place>();

export const isJson = (contentType: string) => /^\s*(application\/|[^;]*\+)json\s*(;|$)/i.test(contentType);

function decodeSibling(raw: Body): Sibling {
  const contentType = wire.toName(raw.content_type ?? "");
  const text = wire.toText(raw.value);
  let value: unknown;
  if (typeof text === "string" && isJson(contentType)) value = wire.parseOr(text, undefined, true);
  else if (/^text\//i.test(contentType)) value = text;
  const pairs = (list: WireBytes[][] = []) => list.map((pair) => pair.map(wire.toName));
  const indexes = new Map<string, string[]>();
  for (const [name, term] of pairs(raw.indexes)) indexes.set(name, [...(indexes.get(name) ?? []), term]);
  return {
    value: value === undefined ? wire.toBytes(raw.value) : value,
    contentType,
    meta: Object.fromEntries(pairs(raw.meta)),
    indexes: Object.fromEntries(indexes),
    deleted: raw.deleted ?? false,
  };
}

export function decodeItem(place: wire.Place, key: string, raw: Body): Item | null {
  if (raw.type === null) return null;
  const item = decodeByType(key, raw);
  origins.set(item, place);
  return item;
}

function decodeByType(key: string, raw: Body): Item {
  const { type, context, value } = raw;
  const expiresAt = raw.expires_at ? new Date(raw.expires_at) : null;
  if (type === "map") {
    const item = { key, context, expiresAt, raw, value: decode(value) as object };
    sources.set(item.value, item);
    return item;
  }
  const common = { key, context, expiresAt, raw };
  if (type !== "object") {
    return { ...common, value: Array.isArray(value) ? setOf(value.map(wire.toName)) : wire.integer(value) };
  }
  const siblings: Sibling[] = raw.siblings.map(decodeSibling);
  const object: PlainObject = {
    ...common,
    siblings,
    get value() {
      if (siblings.length === 1) return siblings[0].value;
      const advice = "put one value with this object as context";
      throw new SiblingsError(`${JSON.stringify(key)} has ${siblings.length} siblings: ${advice}`, "siblings");
    },
  };
  return object;
}
