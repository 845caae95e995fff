// How names, bytes and JSON appear in requests and responses.

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- The server's OpenAPI document describes these bodies.
export type Body = Record<string, any>;
export type WireBytes = string | { base64: string };

const BASE64 = "base64:";
/** Clients and proxies would change these in a path, even if they are percent-encoded. */
const SPECIAL_SEGMENT = /^(\.{0,2}$|base64:)|[/\\\0]/;
const PLAIN_SEGMENT = /^[\w-][\w.-]*$/;
/** Finds every number that `JSON.parse` may round, and seldom a part of a string. */
const LONG_NUMBER = /(?:^|[:,[])\s*-?(?:[\d.]{16}|[\d.]+[eE][-+]?\d{3})/;
const BASE64_PIECE_BYTES = 3 << 12;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** An exact decimal number. It is read where a number would be rounded, and it acts as a number in arithmetic. */
export class Decimal extends Number {
  constructor(readonly text: string) {
    super(text);
    if (!/^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/.test(text)) throw new TypeError(`${text} is not a decimal number`);
  }

  override toString(): string {
    return this.text;
  }
}

/** The text of each time that was read with more digits than a Date has. */
const exactTimes = new WeakMap<Date, string>();

export function fromTime(time: Date): string {
  const exact = exactTimes.get(time);
  return exact && Date.parse(exact) === time.getTime() ? exact : time.toISOString();
}

export function toTime(text: string): Date {
  const time = new Date(text);
  if (text !== time.toISOString()) exactTimes.set(time, text);
  return time;
}

export function isNumber(value: unknown): boolean {
  return Number.isFinite(value) || typeof value === "bigint" || value instanceof Decimal;
}

/** Without an exponent, a large number would be read as a bigint. */
export function fromNumber(value: unknown): string {
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  return Object.is(value, -0) ? "-0.0" : `${value}`;
}

/** Browsers offer `randomUUID` only to pages from HTTPS. */
export function randomId(): string {
  return crypto.randomUUID?.() ?? Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join("");
}

const hex = (byte: number) => byte.toString(16).padStart(2, "0");
const digits = (number: string) => number.replace(/[eE].*|[-.]/g, "").replace(/^0+|0+$/g, "");

/** An integer as a number if that is exact. */
export function integer(value: string | number | bigint): number | bigint {
  return Number.isSafeInteger(Number(value)) ? Number(value) : BigInt(value);
}

/**
 * Like `JSON.parse`, but a large integer becomes a bigint. Another number that would be rounded becomes a Decimal. With
 * `isPlain` it is rounded instead, unless it overflows.
 */
export function parse(text: string, isPlain = false): unknown {
  const plain: unknown = JSON.parse(text);
  if (!LONG_NUMBER.test(text)) return plain;
  const tokens = /"|-?\d[-+.\deE]*/g;
  const exact: unknown[] = [];
  const tag = randomId();
  let tagged = "";
  let copied = 0;
  for (let match; (match = tokens.exec(text));) {
    const [token] = match;
    if (token === '"') {
      tokens.lastIndex = stringEnd(text, tokens.lastIndex);
      continue;
    }
    const number = Number(token);
    const isInteger = /^-?\d+$/.test(token);
    if (isPlain && !isInteger && !Number.isFinite(number)) throw new RangeError(`${token} is too large`);
    if (isInteger ? Number.isSafeInteger(number) : isPlain || digits(token) === digits(`${number}`)) continue;
    tagged += `${text.slice(copied, match.index)}"${tag}${exact.length}"`;
    exact.push(isInteger ? BigInt(token) : new Decimal(token));
    copied = tokens.lastIndex;
  }
  const restore = (_: string, it: unknown) =>
    typeof it === "string" && it.startsWith(tag) ? exact[+it.slice(tag.length)] : it;
  return exact.length === 0 ? plain : JSON.parse(tagged + text.slice(copied), restore);
}

/** A regular expression would overflow the stack on a long string with many escapes. */
function stringEnd(text: string, at: number): number {
  while (text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}

export function parseOr<T>(text: string, fallback: T, isPlain = false): unknown {
  try {
    return parse(text, isPlain);
  } catch {
    return fallback;
  }
}

/** Whether an item of a page or batch has its object. */
export const isWhole = (listed: Body): boolean => !listed.too_large && !listed.error;

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  const prototype: unknown = typeof value === "object" && value !== null && Object.getPrototypeOf(value);
  return prototype === null || (prototype !== false && Object.getPrototypeOf(prototype) === null);
}

export function textBytes(text: string): Uint8Array {
  if (!text.isWellFormed()) throw new TypeError(`${JSON.stringify(text)} is not valid Unicode`);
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
  let text = "";
  for (let at = 0; at < bytes.length; at += BASE64_PIECE_BYTES) {
    text += btoa(String.fromCharCode(...bytes.subarray(at, at + BASE64_PIECE_BYTES)));
  }
  return text;
}

export function toBytes(wire: WireBytes): Uint8Array {
  if (typeof wire === "string") return encoder.encode(wire);
  const text = atob(wire.base64);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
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

export function fromName(name: string): WireBytes {
  return typeof name === "string" && name.isWellFormed() ? name : fromBytes(nameBytes(name));
}

export const nameJson = (name: string): string => JSON.stringify(fromName(name));

function escape(name: string): string {
  if (typeof name === "string" && name.isWellFormed()) return encodeURIComponent(name);
  return Array.from(nameBytes(name), (byte) => `%${hex(byte)}`).join("");
}

function segment(name: string): string {
  if (typeof name === "string" && PLAIN_SEGMENT.test(name)) return name;
  if (!SPECIAL_SEGMENT.test(name)) return escape(name);
  return escape(BASE64 + base64(nameBytes(name)).replaceAll("/", "_").replaceAll("+", "-"));
}

export const path = (...names: string[]): string => `/${names.map(segment).join("/")}`;

export class Place {
  readonly prefix: string;

  constructor(
    readonly bucketType: string,
    readonly bucket: string,
  ) {
    this.prefix = path("types", bucketType, "buckets", bucket);
  }

  path(...names: string[]): string {
    return this.prefix + path(...names);
  }

  keyPath(key: string): string {
    return `${this.prefix}/keys/${segment(key)}`;
  }
}

/** Leaves out parameters that are undefined, null or false, and repeats those that are arrays. */
export function query(parameters: Body): string {
  const given = Object.entries(parameters).filter(([, value]) => (value ?? false) !== false);
  const pairs = given.flatMap(([name, value]) => [value].flat().map((item) => `${name}=${escape(String(item))}`));
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}
