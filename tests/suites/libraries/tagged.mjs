// The notation of clients/vectors.json for values that JSON lacks. tagged.py is the same for Python.

import { Decimal, Siblings, add, increment, unset } from "ombak";

const readers = {
  $set: (members) => new Set(members),
  $int: BigInt,
  $float: Number,
  $decimal: (text) => new Decimal(text),
  $bytes: (text) => Uint8Array.from(atob(text), (it) => it.charCodeAt(0)),
  $date: (text) => new Date(text),
  $increment: (amount) => increment(untag(amount)),
  $unset: unset,
};

function mapValues(object, convert) {
  const names = Object.keys(object).sort();
  return Object.fromEntries(names.map((name) => [name, convert(object[name])]));
}

export function untag(value) {
  if (Array.isArray(value)) return value.map(untag);
  if (typeof value !== "object" || value === null) return value;
  if (value.$add || value.$remove) return add(...(value.$add ?? [])).remove(...(value.$remove ?? []));
  const name = Object.keys(readers).find((name) => name in value);
  return name ? readers[name](value[name]) : mapValues(value, untag);
}

/** It also sorts names, so that equal values have equal JSON. */
export function tag(value) {
  if (Array.isArray(value)) return value.map(tag);
  if (value instanceof Set) return { $set: [...value].sort() };
  if (value instanceof Siblings) return { $siblings: tag(value.values) };
  if (value instanceof Uint8Array) return { $bytes: btoa(String.fromCharCode(...value)) };
  if (value instanceof Decimal) return { $decimal: value.text };
  if (value instanceof Date) return { $date: value.toISOString() };
  if (typeof value === "bigint") return { $int: String(value) };
  if (typeof value === "number" && Math.abs(value) >= 2 ** 53) return { $float: value.toExponential() };
  return typeof value === "object" && value !== null ? mapValues(value, tag) : value;
}
