// Sends writes: alone, as a transaction or as a batch.

import { Condition, missing } from "./conditions.js";
import { BatchError, ConditionFailed, NotApplied, OmbakError, Unavailable } from "./errors.js";
import { type Item, origins } from "./items.js";
import { Turn } from "./order.js";
import { Outcome, type Request, type Session, noResponse, problem } from "./session.js";
import * as wire from "./wire.js";
import type { Body, Place } from "./wire.js";

export const BATCH_ITEMS_MAX = 1000;
const BATCH_BYTES_MAX = 8 << 20;
// The server applies the writes to one key one after another, which must not outlast the request's timeout.
const BATCH_REPEATS_MAX = 100;
const SHARED_BODY_LENGTH_MAX = 4096;
const QUERY = "?final=true&document=true";
const OF_METHOD: Record<string, string> = { POST: "&ignore_absent=true", PUT: "&keep_concurrent=true", DELETE: "" };
const BATCH_QUERY = QUERY + Object.values(OF_METHOD).join("");

export interface WriteOptions {
  /**
   * An earlier read of the object, or its `context`. Removals then affect only what that read has seen. Null stands
   * for a read that found nothing, so a put then requires that the object is still missing.
   */
  context?: Item | string | null;
  require?: Condition | readonly Condition[];
  /** Set this if your program may repeat the write. The default is a random key. */
  idempotencyKey?: string | null;
}

/** Without the type checker, a misspelled `require` would make a write unconditional. */
export function checkOptions(unknown: object): void {
  const [name] = Object.keys(unknown);
  if (name !== undefined) throw new TypeError(`unknown option ${name}`);
}

function checked(idempotencyKey?: string | null): string | undefined {
  if (idempotencyKey === undefined || idempotencyKey === null) return undefined;
  if (typeof idempotencyKey === "string" && /^[!#-~]{1,255}$/.test(idempotencyKey)) return idempotencyKey;
  throw new TypeError("an idempotency key needs 1 to 255 ASCII characters, without spaces or double quotes");
}

interface Parts {
  place: Place;
  /** A write without a method only checks its conditions. */
  method: string | null;
  key: string;
  /** Members of the request's JSON. */
  change?: string;
  commutes?: boolean;
  /** Explains a failed condition that the library has added. */
  advice?: string;
}

/** A write for `transaction` or `batch`. The `prepare` methods of buckets make one. */
export class Write {
  declare private readonly isWrite: true;
  /** @internal */
  readonly parts: Parts;
  /** @internal */
  readonly path: string;
  /** @internal */
  readonly members: string[];
  /** @internal */
  readonly tag?: [string, string];
  /** @internal */
  readonly commutes: boolean;
  /** @internal */
  readonly isConditional: boolean;
  /** @internal */
  readonly idempotencyKey?: string;

  /** @internal */
  constructor(parts: Parts, options: WriteOptions) {
    const { context, require = [], idempotencyKey, ...unknown } = options;
    checkOptions(unknown);
    const { place, method, key, change } = parts;
    const path = place.keyPath(key);
    if (context && typeof context !== "string") {
      const origin = origins.get(context)?.keyPath(context.key);
      if (context.key !== key || (origin ?? path) !== path) {
        throw new TypeError(`the context belongs to ${origin ?? "another object"}, not to ${path}`);
      }
    }
    const conditions = ([] as Condition[]).concat(require ?? [], context === null && method === "PUT" ? missing() : []);
    if (method === null && conditions.length === 0) throw new TypeError("a check needs a condition");
    if (!conditions.every((it) => it instanceof Condition)) throw new TypeError("require takes only conditions");
    const tags = conditions.filter((it) => it.tag).map((it) => it.tag);
    if (tags.some((tag) => String(tag) !== String(tags[0]))) {
      throw new TypeError("a write takes only one of exists(), missing() and unchanged()");
    }
    const checks = conditions.map((condition) => condition.json).filter((json) => json);
    const token = typeof context === "string" ? context : context?.context;
    this.members = change ? [change] : [];
    if (token !== undefined) this.members.push(`"context":${JSON.stringify(token)}`);
    if (checks.length > 0) this.members.push(`"require":[${checks.join(",")}]`);
    this.parts = parts;
    this.path = path;
    this.tag = tags[0];
    this.isConditional = conditions.length > 0;
    this.commutes = Boolean(parts.commutes) && !this.isConditional;
    this.idempotencyKey = checked(idempotencyKey);
  }

  /** @internal Its JSON in a batch. Each member in `more` starts with a comma. */
  entry(idempotencyKey = this.idempotencyKey, more = ""): string {
    let json = `{"key":${wire.nameJson(this.parts.key)}${more}`;
    if (idempotencyKey) json += `,"idempotency_key":${JSON.stringify(idempotencyKey)}`;
    if (this.tag) json += `,"${this.tag[0]}":${JSON.stringify(this.tag[1])}`;
    if (this.parts.method === "DELETE") json += ',"delete":true';
    for (const member of this.members) json += `,${member}`;
    return `${json}}`;
  }

  /** @internal */
  explain(error: OmbakError): OmbakError {
    if (this.parts.advice && error instanceof ConditionFailed) error.message += ` (${this.parts.advice})`;
    return error;
  }
}

function turnOf(writes: Write[]): Turn {
  const paths = writes.map((write) => write.path);
  return new Turn(
    paths,
    writes.every((write) => write.commutes),
  );
}

async function send(session: Session, writes: Write[], request: Request, key?: string): Promise<Body> {
  request.outcome = new Outcome(key, true);
  try {
    return await session.inOrder(turnOf(writes), () => session.send(request));
  } catch (error) {
    throw error instanceof ConditionFailed ? writes[error.entry ?? 0].explain(error) : error;
  }
}

export function sendWrite(session: Session, write: Write, returns = false): Promise<Body> {
  const { path, members, tag, idempotencyKey } = write;
  const { place } = write.parts;
  const method = String(write.parts.method);
  const query = QUERY + OF_METHOD[method];
  const body = `{${members.join(",")}}`;
  // A condition may wait for a lock, which would delay the other calls.
  const isShared = !returns && !write.isConditional && body.length <= SHARED_BODY_LENGTH_MAX;
  const request: Request = {
    method,
    target: path + query + (returns ? "&return_body=true&etags=true" : ""),
    expects: returns ? "type" : undefined,
    body,
    headers: tag && { [tag[0].replaceAll("_", "-")]: tag[1] },
  };
  if (isShared) request.shared = { target: `${place.prefix}/write${query}`, entry: (key) => write.entry(key) };
  return send(session, [write], request, idempotencyKey);
}

export async function sendTransaction(
  session: Session,
  writes: Write[],
  idempotencyKey?: string | null,
): Promise<void> {
  if (writes.length === 0) return;
  if (writes.some((write) => write.idempotencyKey)) {
    throw new TypeError("pass the idempotency key to the transaction, not to its writes");
  }
  const entries = writes.map((write) => {
    const { bucketType, bucket } = write.parts.place;
    return write.entry(undefined, `,"bucket_type":${wire.nameJson(bucketType)},"bucket":${wire.nameJson(bucket)}`);
  });
  const target = `${writes[0].parts.place.prefix}/write${BATCH_QUERY}`;
  const body = `{"atomic":true,"writes":[${entries.join(",")}]}`;
  await send(session, writes, { method: "POST", target, expects: "results", body }, checked(idempotencyKey));
}

export async function sendBatch(session: Session, writes: Write[]): Promise<void> {
  if (writes.some((write) => write.parts.method === null)) throw new TypeError("only a transaction can contain checks");
  const skipped = new NotApplied("not sent, because another request of the batch has failed", "skipped");
  const errors = writes.map((): OmbakError | null => skipped);
  await session.inOrder(turnOf(writes), async () => {
    for (const chunk of chunks(writes)) {
      if (!(await sendChunk(session, chunk, errors))) break;
    }
  });
  const failed = errors.filter((error) => error !== null);
  if (failed.length === 0) return;
  const counts = `${failed.length} of ${writes.length} writes have failed`;
  throw new BatchError(`${counts}, the first with: ${failed[0].message}`, errors);
}

interface Entry {
  /** The write's position in the batch. */
  at: number;
  write: Write;
  json: string;
  /** Whether its request already has a write to its key. */
  isRepeat: boolean;
}

/** Divides a batch into requests. Each has one bucket, whose writes keep their order. */
function* chunks(writes: Write[]): Generator<Entry[]> {
  for (const positions of Map.groupBy(writes.keys(), (at) => writes[at].parts.place.prefix).values()) {
    let chunk: Entry[] = [];
    const keys = new Set<string>();
    let total = 0;
    for (const at of positions) {
      const write = writes[at];
      const json = write.entry();
      // UTF-8 has at most three bytes for each code unit.
      const size = 3 * json.length;
      const isFull = chunk.length === BATCH_ITEMS_MAX || chunk.length - keys.size === BATCH_REPEATS_MAX;
      if (chunk.length > 0 && (isFull || total + size > BATCH_BYTES_MAX)) {
        yield chunk;
        chunk = [];
        keys.clear();
        total = 0;
      }
      chunk.push({ at, write, json, isRepeat: keys.has(write.path) });
      keys.add(write.path);
      total += size;
    }
    yield chunk;
  }
}

/** Stores the result of each write in `errors`. Returns whether later writes may follow. */
async function sendChunk(session: Session, entries: Entry[], errors: (OmbakError | null)[]): Promise<boolean> {
  const outcome = new Outcome(undefined, true);
  const results = new Map<number, OmbakError | null>();
  const review = (body: Body) => {
    if (body.results.length !== entries.length) return noResponse("the response lacks the results of some writes");
    let transient: OmbakError | undefined;
    for (const [index, result] of (body.results as Body[]).entries()) {
      const error = result.error ? entries[index].write.explain(problem(result.error)) : null;
      if (error) outcome.note(error);
      if (error instanceof Unavailable) transient = error;
      // A success stands, and a refusal is more certain than a later 503.
      const isOpen = !results.has(index) || results.get(index) instanceof Unavailable;
      if (isOpen || (results.get(index) && !(error instanceof Unavailable))) results.set(index, error);
    }
    return transient;
  };
  // The server tracks the request's idempotency key per object, so only a repeat needs another one.
  const ownKey = ({ at, write, isRepeat }: Entry) =>
    write.idempotencyKey ?? (isRepeat ? `${outcome.idempotencyKey}-${at}` : undefined);
  const text = (entry: Entry) => (entry.isRepeat ? entry.write.entry(ownKey(entry)) : entry.json);
  const body = () => `{"writes":[${entries.map(text).join(",")}]}`;
  const target = `${entries[0].write.parts.place.prefix}/write${BATCH_QUERY}`;
  let failure: OmbakError | null = null;
  try {
    await session.send({ method: "POST", target, expects: "results", body, outcome, review });
  } catch (error) {
    if (!(error instanceof OmbakError)) throw error;
    failure = error.cause instanceof OmbakError ? error.cause : error;
  }
  for (const [index, entry] of entries.entries()) {
    const error = results.has(index) ? results.get(index) : failure;
    errors[entry.at] = error ? outcome.conclude(error, ownKey(entry)) : null;
  }
  return failure === null;
}
