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

/** The item that each map value was read with. */
export const sources = new WeakMap<object, Item>();
/** The path of each item's object. */
export const origins = new WeakMap<object, string>();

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
  origins.set(item, place.keyPath(key));
  return item;
}

function decodeByType(key: string, raw: Body): Item {
  const common = { key, context: raw.context, expiresAt: raw.expires_at ? new Date(raw.expires_at) : null, raw };
  if (raw.type === "map") {
    const item = { ...common, value: decode(raw.value) as object };
    sources.set(item.value, item);
    return item;
  }
  if (raw.type !== "object") {
    return { ...common, value: Array.isArray(raw.value) ? setOf(raw.value.map(wire.toName)) : wire.integer(raw.value) };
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
