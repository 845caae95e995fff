// The writes that are specific to maps, counters, sets and plain objects.

import { Bucket } from "./bucket.js";
import { type Item, type PlainObject, isJson, origins, sources } from "./items.js";
import { type Changes, type Contents, type Fields, Increment, type SetChange } from "./values.js";
import { assigns, deadline, encodeMap, encodeSetChange, encodeUpdate } from "./values.js";
import * as wire from "./wire.js";
import type { Body } from "./wire.js";
import { Write, type WriteOptions } from "./writes.js";

type Term = string | number | bigint;

abstract class DataTypes<T, C> extends Bucket<Item<T>> {
  /** @internal */
  protected abstract encode(change: C, options: WriteOptions): Body;

  prepareUpdate(key: string, change: C, options: WriteOptions = {}): Write {
    return new Write(this.place, "POST", key, this.encode(change, options), options);
  }

  /** Applies a change, and creates the object if it is missing. In a map, fields that you do not name are kept. */
  async update(key: string, change: C, options?: WriteOptions): Promise<void> {
    await this.send(this.prepareUpdate(key, change, options));
  }

  /** The same, but returns the object after the update. */
  async updateAndGet(key: string, change: C, options?: WriteOptions): Promise<Item<T> | null> {
    return await this.sendAndRead(this.prepareUpdate(key, change, options));
  }
}

/** A bucket of maps. A change is a new value, `increment`, `add`, `remove` or `unset`, also inside nested objects. */
export class Maps<T = Fields> extends DataTypes<T, Changes<T>> {
  /** @internal */
  protected readonly types = ["map"];
  /** @internal */
  protected override readonly deadlineSuffix = "_register";

  /** @internal */
  protected encode(changes: Changes<T>, { context }: WriteOptions): Body {
    if (sources.has(changes) || origins.has(changes)) {
      throw new TypeError("update() takes only the changed fields: to store a map that you have read, use put()");
    }
    if (context && assigns(changes)) {
      throw new TypeError("an update with a context cannot assign values: leave it out, or require unchanged(item)");
    }
    return encodeUpdate(changes);
  }

  preparePut(key: string, value: Contents<T>, options: WriteOptions = {}): Write {
    if (origins.has(value)) throw new TypeError("put() takes the item's value, not the item");
    const read = sources.get(value);
    const { context = read && origins.get(read) === this.place.path("keys", key) ? read : undefined } = options;
    const source = typeof context === "object" ? context : read;
    const body = { value: encodeMap(value, source?.raw.value ?? {}) };
    return new Write(this.place, "PUT", key, body, { ...options, context });
  }

  /**
   * Replaces the whole map. With `context`, it throws ConditionFailed if the map has changed since that read. If
   * `value` was read from this key, that read is the default context. Without any context, the put overwrites the
   * changes of other clients.
   */
  async put(key: string, value: Contents<T>, options?: WriteOptions): Promise<void> {
    await this.send(this.preparePut(key, value, options));
  }
}

/** A bucket of counters. */
export class Counters extends DataTypes<number | bigint, Increment> {
  /** @internal */
  protected readonly types = ["counter"];

  /** @internal */
  protected encode(change: Increment): Body {
    if (!(change instanceof Increment)) throw new TypeError("a counter takes increment()");
    return { increment: change.amount };
  }
}

/** A bucket of sets, or of grow-only sets. */
export class Sets extends DataTypes<Set<string>, SetChange> {
  /** @internal */
  protected readonly types = ["set", "gset"];

  /** @internal */
  protected encode(change: SetChange): Body {
    const { add, remove } = encodeSetChange(change);
    return remove.length > 0 ? { add, remove } : { add };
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
    if (origins.has(value as object)) throw new TypeError("put() takes the item's value, not the item");
    const seen = (options.context as PlainObject | undefined)?.siblings?.find((sibling) => !sibling.deleted);
    const { contentType = defaultType, meta = seen?.meta ?? {}, indexes = seen?.indexes ?? {}, ...rest } = options;
    const isText = typeof value === "string" && !isJson(contentType);
    const body = {
      value: wire.fromBytes(isBytes ? value : wire.textBytes(isText ? value : wire.stringify(value))),
      content_type: contentType,
      meta: Object.entries(meta).map(([name, it]) => [name, it instanceof Date ? deadline(it) : it].map(wire.fromName)),
      indexes: Object.entries(indexes).flatMap(([name, terms]) =>
        [terms ?? []].flat().map((term) => [name, wire.fromName(String(term))]),
      ),
    };
    return new Write(this.place, "PUT", key, body, rest);
  }

  /**
   * Stores bytes as they are, and other values as JSON. A string is stored as text if `contentType` says so. The
   * value replaces the siblings that `context` has seen, and by default keeps the first one's `meta` and `indexes`.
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
