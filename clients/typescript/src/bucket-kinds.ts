// The writes that are specific to maps, counters, sets and plain objects.

import { Bucket } from "./bucket.js";
import { type Item, type PlainObject, isJson, origins, sources } from "./items.js";
import { type Page, type QueryOptions, type Where, queryMembers } from "./queries.js";
import type { Changes, Contents, Fields } from "./shapes.js";
import { Items, Operation, encode } from "./values.js";
import * as wire from "./wire.js";
import { Write, type WriteOptions } from "./writes.js";

type Term = string | number | bigint;

function onlyIncrements(change: unknown): boolean {
  if (change instanceof Operation) return "increment" in change.operands;
  return wire.isPlainObject(change) && Object.keys(change).every((name) => onlyIncrements(change[name]));
}

abstract class DataTypes<T, C> extends Bucket<Item<T>> {
  /** @internal Returns members of the request's JSON. */
  protected abstract encode(change: C): string;

  prepareUpdate(key: string, change: C, options: WriteOptions = {}): Write {
    const commutes = onlyIncrements(change);
    return new Write({ place: this.place, method: "POST", key, change: this.encode(change), commutes }, options);
  }

  /** Applies a change, and creates the object if it is missing. In a map, values that you do not name are kept. */
  async update(key: string, change: C, options?: WriteOptions): Promise<void> {
    await this.send(this.prepareUpdate(key, change, options));
  }

  /** The same, but returns the object after the update. */
  async updateAndGet(key: string, change: C, options?: WriteOptions): Promise<Item<T> | null> {
    return await this.sendAndRead(this.prepareUpdate(key, change, options));
  }
}

export interface MapPutOptions extends WriteOptions {
  /** Replaces whatever other clients have stored. */
  overwrite?: boolean;
}

/** A bucket of maps. A change is a new value or an operation such as `increment`, also inside nested objects. */
export class Maps<T = Fields> extends DataTypes<T, Changes<T>> {
  /** @internal */
  protected readonly types = ["map"];

  /** @internal */
  protected encode(changes: Changes<T>): string {
    if (sources.get(changes) || origins.get(changes)) {
      throw new TypeError("update() takes only the changed values: to store a map that you have read, use put()");
    }
    return `"update":${encode(changes)}`;
  }

  preparePut(key: string, value: Contents<T>, { overwrite, ...options }: MapPutOptions = {}): Write {
    if (origins.get(value)) throw new TypeError("put() takes the item's value, not the item");
    const read = overwrite ? undefined : sources.get(value);
    const isOwn = read?.key === key && origins.get(read)?.prefix === this.place.prefix;
    const { context = isOwn ? read : undefined } = options;
    const onlyCreates = context === undefined && !overwrite && ![options.require ?? []].flat().some((it) => it.tag);
    const advice = "a put without a context only creates: pass the item that you read as context, or overwrite: true";
    const parts = { place: this.place, method: "PUT", key, change: `"value":${encode(value)}` };
    return new Write(onlyCreates ? { ...parts, advice } : parts, { ...options, context: onlyCreates ? null : context });
  }

  /**
   * Creates a map, or replaces the map that `context` was read from. Otherwise it throws ConditionFailed. If `value`
   * was read from this key, that read is the default context.
   */
  async put(key: string, value: Contents<T>, options?: MapPutOptions): Promise<void> {
    await this.send(this.preparePut(key, value, options));
  }

  /** Returns up to `limit` maps that meet all conditions. */
  async query(where: Where = [], options: QueryOptions = {}): Promise<Page<Item<T>>> {
    const { limit = 100, after = null, count = false, ...order } = options;
    return await this.page(queryMembers(where, order), limit, after, count);
  }

  /** Yields the result of a query now, and whenever it differs. The bucket needs `changes_retention_ms`. */
  liveQuery(
    where: Where = [],
    { signal, ...options }: Omit<QueryOptions, "after"> & { signal?: AbortSignal } = {},
  ): AsyncGenerator<Page<Item<T>>, void> {
    return this.live(() => this.query(where, options), signal);
  }
}

/** A bucket of counters. */
export class Counters extends DataTypes<number | bigint, Operation<"number">> {
  /** @internal */
  protected readonly types = ["counter"];

  /** @internal */
  protected encode(change: Operation<"number">): string {
    if (!(change instanceof Operation && onlyIncrements(change))) throw new TypeError("a counter takes increment()");
    return encode(change.operands).slice(1, -1);
  }
}

/** A bucket of sets, or of grow-only sets. */
export class Sets extends DataTypes<Set<string>, Items> {
  /** @internal */
  protected readonly types = ["set", "gset"];

  /** @internal */
  protected encode(change: Items): string {
    if (!(change instanceof Items)) throw new TypeError("a set takes add() or remove()");
    // The server applies the verbs in their order, and `remove` has already dropped earlier additions.
    const verbs = Object.entries<string[]>(change.operands).sort(([one], [other]) => other.localeCompare(one));
    return verbs.map(([verb, members]) => `"${verb}":${JSON.stringify(members.map(wire.fromName))}`).join(",");
  }
}

export interface PutOptions extends WriteOptions {
  contentType?: string;
  meta?: Record<string, string | Date>;
  /** The name of a secondary index ends in `_bin` or `_int`. */
  indexes?: Record<string, Term | readonly Term[]>;
}

/** A bucket of plain objects. */
export class Objects<T = unknown> extends Bucket<PlainObject<T>> {
  /** @internal */
  protected readonly types = ["object"];

  preparePut(key: string, value: T, options: PutOptions = {}): Write {
    const isBytes = value instanceof Uint8Array;
    const defaultType = isBytes ? "application/octet-stream" : "application/json";
    if (origins.get(value)) throw new TypeError("put() takes the item's value, not the item");
    const seen = (options.context as PlainObject | undefined)?.siblings?.find((sibling) => !sibling.deleted);
    const { contentType = defaultType, meta = seen?.meta ?? {}, indexes = seen?.indexes ?? {}, ...rest } = options;
    const isText = typeof value === "string" && !isJson(contentType);
    const body = {
      value: wire.fromBytes(isBytes ? value : wire.textBytes(isText ? value : encode(value, true))),
      content_type: contentType,
      meta: Object.entries(meta).map(([name, it]) =>
        [name, it instanceof Date ? wire.fromTime(it) : it].map(wire.fromName),
      ),
      indexes: Object.entries(indexes).flatMap(([name, terms]) =>
        [terms ?? []].flat().map((term) => [name, wire.fromName(String(term))]),
      ),
    };
    return new Write({ place: this.place, method: "PUT", key, change: JSON.stringify(body).slice(1, -1) }, rest);
  }

  /**
   * Stores bytes as they are, and other values as JSON. A string is stored as text if `contentType` says so. The
   * value replaces the siblings that `context` has seen, and by default keeps the first one's `meta` and `indexes`.
   * If the bucket keeps no siblings, an outdated context throws ConditionFailed.
   */
  async put(key: string, value: T, options?: PutOptions): Promise<void> {
    await this.send(this.preparePut(key, value, options));
  }

  /** Yields the objects that have a term in a secondary index, or a term from `first` to `last`. */
  find(index: string, first: Term, last?: Term): AsyncGenerator<PlainObject<T>, void> {
    return this.list(
      this.place.path("indexes", index),
      last === undefined ? { term: first } : { from: first, to: last },
    );
  }
}
