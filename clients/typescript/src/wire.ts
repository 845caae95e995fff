// How names, bytes and JSON appear in requests and responses.

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- The server's OpenAPI document describes these bodies.
export type Body = Record<string, any>;
export type WireBytes = string | { base64: string };

const BASE64 = "base64:";
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?/g;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Browsers offer `randomUUID` only to pages from HTTPS. */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join("");
}

const hex = (byte: number) => byte.toString(16).padStart(2, "0");

/** An integer as a number if that is exact. */
export function integer(value: string | number | bigint): number | bigint {
  return Number.isSafeInteger(Number(value)) ? Number(value) : BigInt(value);
}

/** Like `JSON.parse`, but a large integer becomes a bigint, and a number that overflows is an error. */
export function parse(text: string): unknown {
  const plain: unknown = JSON.parse(text);
  if (!/\d{16}|\d[eE]\+?\d{3}/.test(text)) return plain;
  const tag = randomId();
  const tagged = text.replace(TOKENS, (token) => {
    if (/^-?\d{16,}$/.test(token)) return `"${tag}${token}"`;
    if (token[0] !== '"' && !Number.isFinite(Number(token))) throw new RangeError(`${token} is too large`);
    return token;
  });
  return JSON.parse(tagged, (_, it) => (typeof it === "string" && it.startsWith(tag) ? integer(it.slice(32)) : it));
}

export function parseOr<T>(text: string, fallback: T): unknown {
  try {
    return parse(text);
  } catch {
    return fallback;
  }
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  const prototype: unknown = typeof value === "object" && value !== null && Object.getPrototypeOf(value);
  return prototype === null || (prototype !== false && Object.getPrototypeOf(prototype) === null);
}

/** Like `JSON.stringify`, but it writes a bigint exactly, and refuses values that would be read back differently. */
export function stringify(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (Object.is(value, -0)) return "-0.0";
  if (typeof value === "number" && Number.isFinite(value)) {
    // Without an exponent, it would be read as a bigint.
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
  }
  if (value === null || typeof value === "string" || typeof value === "boolean") return JSON.stringify(value);
  if (Array.isArray(value)) return `[${Array.from(value, stringify).join(",")}]`;
  if (!isPlainObject(value)) throw new TypeError(`${String(value)} cannot be stored here`);
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return `{${members.map(([name, member]) => `${JSON.stringify(name)}:${stringify(member)}`).join(",")}}`;
}

export function textBytes(text: string): Uint8Array {
  if (/\p{Surrogate}/u.test(text)) throw new TypeError(`${JSON.stringify(text)} is not valid Unicode`);
  return encoder.encode(text);
}

/** A key, field name or member. The bytes of a name that is not UTF-8 are represented by U+DC80 to U+DCFF. */
export function nameBytes(name: string): Uint8Array {
  if (typeof name !== "string") throw new TypeError(`keys and set members must be strings, not ${String(name)}`);
  const parts = name.split(/([\udc80-\udcff])/u);
  if (parts.length === 1) return textBytes(name);
  return Uint8Array.from(parts.flatMap((part, at) => (at % 2 ? [part.charCodeAt(0) & 0xff] : [...textBytes(part)])));
}

export function base64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function toBytes(wire: WireBytes): Uint8Array {
  return typeof wire === "string" ? encoder.encode(wire) : Uint8Array.from(atob(wire.base64), (it) => it.charCodeAt(0));
}

export function fromBytes(bytes: Uint8Array): WireBytes {
  try {
    return decoder.decode(bytes);
  } catch {
    return { base64: base64(bytes) };
  }
}

/** The server also uses base64 for text that needs many escapes. */
export function toText(wire: WireBytes): string | Uint8Array {
  if (typeof wire === "string") return wire;
  const bytes = toBytes(wire);
  const text = fromBytes(bytes);
  return typeof text === "string" ? text : bytes;
}

export function toName(wire: WireBytes): string {
  const text = toText(wire);
  if (typeof text === "string") return text;
  return Array.from(text, (byte) => String.fromCharCode(byte < 0x80 ? byte : 0xdc00 + byte)).join("");
}

export const fromName = (name: string): WireBytes => fromBytes(nameBytes(name));

export function fromFieldName(name: string): string {
  const wire = fromName(name);
  return typeof wire === "string" && !wire.startsWith(BASE64) ? wire : BASE64 + base64(nameBytes(name));
}

export function toFieldName(wire: string): string {
  return wire.startsWith(BASE64) ? toName({ base64: wire.slice(BASE64.length) }) : wire;
}

function escape(name: string): string {
  const isPlain = (byte: number) => /[\w.~-]/.test(String.fromCharCode(byte));
  return Array.from(nameBytes(name), (byte) => (isPlain(byte) ? String.fromCharCode(byte) : `%${hex(byte)}`)).join("");
}

export function path(...names: string[]): string {
  const isSpecial = (name: string) => /^(\.{0,2}$|base64:)/.test(name);
  return names.map((name) => `/${escape(isSpecial(name) ? BASE64 + base64(nameBytes(name)) : name)}`).join("");
}

export class Place {
  constructor(
    readonly bucketType: string,
    readonly bucket: string,
  ) {}

  path(...names: string[]): string {
    return path("types", this.bucketType, "buckets", this.bucket, ...names);
  }
}

/** Leaves out parameters that are undefined, null or false, and repeats those that are arrays. */
export function query(parameters: Body): string {
  const given = Object.entries(parameters).filter(([, value]) => (value ?? false) !== false);
  const pairs = given.flatMap(([name, value]) => [value].flat().map((item) => `${name}=${escape(String(item))}`));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}
