// Sends writes: alone, as a transaction or as a batch.

import { type Condition, missing } from "./conditions.js";
import { BatchError, NotApplied, OmbakError, Unavailable } from "./errors.js";
import { type Item, origins } from "./items.js";
import { Outcome, type Reply, type Request, type Session, problem } from "./session.js";
import * as wire from "./wire.js";
import type { Body, Place } from "./wire.js";

export const BATCH_ITEMS_MAX = 1000;
const BATCH_BYTES_MAX = 8 << 20;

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

/** A write for `transaction` or `batch`. The `prepare` methods of buckets make one. */
export class Write {
  readonly #messages: string[];
  /** @internal */
  readonly parts: { place: Place; method: string | null; key: string; body: Body; tags: Body; idempotencyKey?: string };

  /** @internal A write without a method only checks its conditions. */
  constructor(place: Place, method: string | null, key: string, change: Body, options: WriteOptions) {
    const { context, require, idempotencyKey, ...unknown } = options;
    checkOptions(unknown);
    const path = place.path("keys", key);
    if (context && typeof context !== "string" && (context.key !== key || (origins.get(context) ?? path) !== path)) {
      throw new TypeError(`the context belongs to ${origins.get(context) ?? "another object"}, not to ${path}`);
    }
    const conditions = [require ?? [], context === null && method === "PUT" ? missing() : []].flat();
    if (method === null && conditions.length === 0) throw new TypeError("a check needs a condition");
    const checks = conditions.flatMap((condition) => condition.checks);
    const tags = conditions.flatMap((condition) => (condition.tag ? [condition.tag] : []));
    if (new Set(tags.map(String)).size > 1)
      throw new TypeError("a write takes only one of exists(), missing() and unchanged()");
    const body = {
      ...change,
      context: typeof context === "string" ? context : context?.context,
      require: checks.length > 0 ? checks.map(([check]) => check) : undefined,
    };
    this.#messages = checks.map(([, message]) => message);
    this.parts = { place, method, key, body, tags: Object.fromEntries(tags), idempotencyKey: checked(idempotencyKey) };
  }

  /** @internal */
  entry(): Body {
    const { method, key, body, tags } = this.parts;
    const deletion = method === "DELETE" && { delete: true };
    return { key: wire.fromName(key), ...body, ...tags, ...deletion };
  }

  /** @internal */
  explain(body: Body): OmbakError {
    const message = this.#messages[body.condition];
    const detail = message ? `a condition on ${JSON.stringify(this.parts.key)} has failed: ${message}` : body.detail;
    return problem({ ...body, detail });
  }
}

function request(method: string, path: string, body: Body, key = wire.randomId(), returns = false): Request {
  const target = path + wire.query({ final: true, ignore_absent: method === "POST", return_body: returns });
  return { method, target, body, headers: { "Idempotency-Key": key }, outcome: new Outcome(key) };
}

export function sendWrite(session: Session, write: Write, returns = false): Promise<Reply> {
  const { place, method, key, body, tags, idempotencyKey } = write.parts;
  const single = request(String(method), place.path("keys", key), body, idempotencyKey, returns);
  const conditional = Object.entries(tags).map(([name, tag]) => [name.replaceAll("_", "-"), tag]);
  const headers = { ...single.headers, ...Object.fromEntries(conditional) };
  return session.send({ ...single, headers, explain: (body) => write.explain(body) });
}

export async function sendTransaction(
  session: Session,
  writes: Write[],
  idempotencyKey?: string | null,
): Promise<void> {
  if (writes.length === 0) return;
  if (writes.some((write) => write.parts.idempotencyKey)) {
    throw new TypeError("pass the idempotency key to the transaction, not to its writes");
  }
  const entries = writes.map((write) => {
    const { bucketType, bucket } = write.parts.place;
    return { ...write.entry(), bucket_type: wire.fromName(bucketType), bucket: wire.fromName(bucket) };
  });
  const body = { atomic: true, writes: entries };
  const explain = (body: Body) => writes[body.entry ?? 0].explain(body);
  await session.send({
    ...request("POST", writes[0].parts.place.path("write"), body, checked(idempotencyKey)),
    explain,
  });
}

export async function sendBatch(session: Session, writes: Write[]): Promise<void> {
  if (writes.some((write) => write.parts.method === null)) throw new TypeError("only a transaction can contain checks");
  const errors: (OmbakError | null)[] = [];
  for (const chunk of chunks(writes)) {
    if (!(await sendChunk(session, chunk, errors))) break;
  }
  while (errors.length < writes.length)
    errors.push(new NotApplied("an earlier part of the batch has failed", "skipped"));
  const failed = errors.filter((error) => error !== null);
  if (failed.length === 0) return;
  const counts = `${failed.length} of ${writes.length} writes have failed`;
  throw new BatchError(`${counts}, the first with: ${failed[0].message}`, errors);
}

/** A request names each key only once, so that a retry cannot reorder the writes to a key. */
function chunks(writes: Write[]): Write[][] {
  const all: Map<string, Write>[] = [];
  let bucket = "";
  let total = 0;
  for (const write of writes) {
    const { place, key } = write.parts;
    const size = new Blob([wire.stringify(write.entry())]).size;
    const last = all[all.length - 1];
    if (bucket !== place.path() || last.size === BATCH_ITEMS_MAX || total + size > BATCH_BYTES_MAX || last.has(key)) {
      all.push(new Map());
      bucket = place.path();
      total = 0;
    }
    all[all.length - 1].set(key, write);
    total += size;
  }
  return all.map((chunk) => [...chunk.values()]);
}

/** Appends the result of each write to `errors`. Returns whether later writes may follow. */
async function sendChunk(session: Session, writes: Write[], errors: (OmbakError | null)[]): Promise<boolean> {
  const keys = writes.map((write) => write.parts.idempotencyKey ?? wire.randomId());
  const outcome = new Outcome();
  const results = new Map<number, OmbakError | null>();
  const review = (body: Body) => {
    let transient: OmbakError | undefined;
    for (const [index, result] of (body.results as Body[]).entries()) {
      const error = result.error ? writes[index].explain(result.error) : null;
      if (error) outcome.note(error);
      if (error instanceof Unavailable) transient = error;
      else if (results.get(index) !== null) results.set(index, error);
    }
    return transient;
  };
  const body = { writes: writes.map((write, at) => ({ ...write.entry(), idempotency_key: keys[at] })) };
  const target = writes[0].parts.place.path("write") + wire.query({ final: true, ignore_absent: true });
  let failure: OmbakError | null = null;
  try {
    await session.send({ method: "POST", target, body, outcome, review });
  } catch (error) {
    if (!(error instanceof OmbakError)) throw error;
    failure = error.cause instanceof OmbakError ? error.cause : error;
  }
  for (const [index, key] of keys.entries()) {
    const error = results.has(index) ? results.get(index) : failure;
    errors.push(error ? outcome.conclude(error, key) : null);
  }
  return failure === null;
}
