// What every kind of bucket can do.

import { FeedGap, NotApplied, Unavailable } from "./errors.js";
import { events } from "./events.js";
import { type Item, decodeItem } from "./items.js";
import { Outcome, type Reply, type Session, bodyOf, problem } from "./session.js";
import * as wire from "./wire.js";
import type { Body, Place } from "./wire.js";
import { BATCH_ITEMS_MAX, Write, type WriteOptions, checkOptions, sendWrite } from "./writes.js";

const PAGE = { limit: BATCH_ITEMS_MAX };
const WITH_ITEMS = { ...PAGE, values: true, etags: true };
const POLL_MS = 10_000;
/** An idle watch receives a comment every five seconds. */
const WATCH_SILENCE_MS = 20_000;

/** The current state of a key that has changed. `item` is null if the object was deleted or has expired. */
export interface Change<T> {
  readonly key: string;
  readonly item: T | null;
  readonly expired: boolean;
}

export interface ChangesOptions {
  /** "now", or a token from `onToken`. Without it, the feed begins with all existing objects. */
  since?: string | null;
  prefix?: string;
  /** If false, the iterator ends when it has caught up. */
  follow?: boolean;
  /** Called if changes were missed, before the feed starts again. Without it, the iterator throws FeedGap. */
  onGap?: () => unknown;
  /** Receives a token after you have consumed the changes before it. */
  onToken?: (token: string) => unknown;
  /** Makes the iterator throw the signal's reason. */
  signal?: AbortSignal;
}

/** Reads an object, unless `listed` already contains it. */
export async function readItem(session: Session, place: Place, key: string, listed?: Body): Promise<Item | null> {
  if (listed && !listed.too_large && !listed.error) return decodeItem(place, key, listed);
  try {
    return itemOf(place, key, await session.send({ method: "GET", target: place.path("keys", key) }));
  } catch (error) {
    if (error instanceof NotApplied && error.code === "not_found") return null;
    throw error;
  }
}

function itemOf(place: Place, key: string, reply: Reply): Item | null {
  return decodeItem(place, key, { ...bodyOf(reply), etag: reply.headers.get("ETag") });
}

export abstract class Bucket<T extends Item> {
  readonly #session: Session;
  /** @internal */
  protected readonly place: Place;
  /** @internal */
  protected abstract readonly types: string[];
  /** @internal */
  protected readonly deadlineSuffix: string = "";

  /** @internal */
  constructor(session: Session, place: Place) {
    this.#session = session;
    this.place = place;
  }

  async #read(key: string, listed?: Body): Promise<T | null> {
    const item = await readItem(this.#session, this.place, key, listed);
    if (item === null || this.types.includes(item.raw.type)) return item as T | null;
    throw new NotApplied(`${JSON.stringify(key)} has the type ${item.raw.type}, not ${this.types[0]}`, "wrong_type");
  }

  /** @internal */
  protected async send(write: Write): Promise<void> {
    await sendWrite(this.#session, write);
  }

  /** @internal */
  protected async sendAndRead(write: Write): Promise<T | null> {
    return itemOf(this.place, write.parts.key, await sendWrite(this.#session, write, true)) as T | null;
  }

  /** Returns null if the object does not exist. */
  get(key: string): Promise<T | null> {
    return this.#read(key);
  }

  /** Returns a result for each key. `atomic` reads them as one snapshot, which needs the embedded store. */
  async getMany(keys: readonly string[], { atomic = false, ...unknown } = {}): Promise<(T | null)[]> {
    checkOptions(unknown);
    const items = [];
    const step = atomic ? keys.length : BATCH_ITEMS_MAX;
    for (let start = 0; start < keys.length; start += step) {
      const chunk = keys.slice(start, start + step);
      const body = { keys: chunk.map(wire.fromName), atomic };
      const { objects } = await this.#session.read(`${this.place.path("get")}?etags=true`, { method: "POST", body });
      for (const [at, key] of chunk.entries()) {
        const listed = objects[at];
        if (atomic && (listed.too_large || listed.error)) {
          throw problem(listed.error ?? { code: "too_large", detail: `${JSON.stringify(key)} is too large` });
        }
        items.push(await this.#read(key, listed));
      }
    }
    return items;
  }

  async *#pages(path: string, parameters: Body): AsyncGenerator<Body, void> {
    for (let after; ;) {
      const page: Body = await this.#session.read(path + wire.query({ ...parameters, after }));
      yield page;
      if (page.next === null) return;
      after = wire.toName(page.next);
    }
  }

  /** @internal */
  protected async *list(path: string, parameters: Body): AsyncGenerator<T, void> {
    for await (const { objects } of this.#pages(path, { ...WITH_ITEMS, ...parameters })) {
      for (const listed of objects) {
        const item = await this.#read(wire.toName(listed.key), listed);
        if (item) yield item;
      }
    }
  }

  /** Yields the keys in byte order. */
  async *keys({ prefix, ...unknown }: { prefix?: string } = {}): AsyncGenerator<string, void> {
    checkOptions(unknown);
    for await (const { keys } of this.#pages(this.place.path("keys"), { ...PAGE, prefix })) {
      yield* keys.map(wire.toName);
    }
  }

  /** Yields the objects in the order of their keys. */
  items({ prefix, ...unknown }: { prefix?: string } = {}): AsyncGenerator<T, void> {
    checkOptions(unknown);
    return this.list(this.place.path("keys"), { prefix });
  }

  /** Yields the object's state now, after changes, and after each reconnect. It may skip intermediate states. */
  async *watch(key: string, { signal, ...unknown }: { signal?: AbortSignal } = {}): AsyncGenerator<T | null, void> {
    checkOptions(unknown);
    const request = { method: "GET", target: this.place.path("keys", key, "watch"), streams: true, signal };
    for (let hasConnected = false; ;) {
      try {
        const { stream } = await this.#session.send(request);
        hasConnected = true;
        for await (const { name, data } of events(stream!, WATCH_SILENCE_MS, signal)) {
          if (name === "error") throw problem(wire.parse(data) as Body);
          if (name === "state") yield await this.#read(key, wire.parse(data) as Body);
        }
      } catch (error) {
        if (!(error instanceof Unavailable && hasConnected)) throw error;
        await this.#session.pause(error, signal);
      }
    }
  }

  /** Yields all existing objects, and then each change at least once. The bucket needs `changes_retention_ms`. */
  async *changes(options: ChangesOptions = {}): AsyncGenerator<Change<T>, void> {
    const { since: first, prefix, follow = true, onGap, onToken, signal, ...unknown } = options;
    checkOptions(unknown);
    let since = first;
    let waitMs = 0;
    for (let hasConnected = false; ;) {
      let page: Body;
      try {
        const parameters = wire.query({ ...WITH_ITEMS, since, prefix, wait_ms: waitMs || undefined });
        page = await this.#session.read(this.place.path("changes") + parameters, { waitMs, signal });
        hasConnected = true;
        for (const listed of page.changes) {
          const key = wire.toName(listed.key);
          const item = listed.deleted ? null : await this.#read(key, listed);
          yield { key, item, expired: listed.expired ?? false };
        }
      } catch (error) {
        if (error instanceof NotApplied && error.code === "gone") {
          if (!onGap) throw new FeedGap(error.message, error.code);
          await onGap();
          since = undefined;
          waitMs = 0;
        } else if (error instanceof Unavailable && hasConnected && follow) {
          await this.#session.pause(error, signal);
        } else {
          throw error;
        }
        continue;
      }
      since = page.next;
      await onToken?.(page.next);
      if (!page.more && !follow) return;
      waitMs = page.more ? 0 : POLL_MS;
    }
  }

  prepareDelete(key: string, options: WriteOptions = {}): Write {
    return new Write(this.place, "DELETE", key, {}, options);
  }

  /** Deletes the object. With `context`, data that was written after that read stays, and fails a transaction. */
  async delete(key: string, options?: WriteOptions): Promise<void> {
    await this.send(this.prepareDelete(key, options));
  }

  /** Makes a transaction depend on an object that it does not write. */
  prepareCheck(key: string, options: Required<Pick<WriteOptions, "require">>): Write {
    return new Write(this.place, null, key, {}, options);
  }

  /** Returns the bucket's properties. */
  async properties(): Promise<Record<string, unknown>> {
    const { props } = await this.#session.read(this.place.path("props"));
    if (props.expire_at_field)
      props.expire_at_field = props.expire_at_field.replace(RegExp(`${this.deadlineSuffix}$`), "");
    return props;
  }

  /**
   * Sets properties, such as `expire_after_ms`, `expire_at_field`, `changes_retention_ms` or `search_index`. A
   * duration is a string such as "1h", or a number of milliseconds.
   */
  async configure(properties: Record<string, unknown>): Promise<void> {
    const props = { ...properties };
    const name = String(props.expire_at_field ?? "");
    if (name && !name.endsWith(this.deadlineSuffix)) props.expire_at_field = name + this.deadlineSuffix;
    const target = this.place.path("props");
    await this.#session.send({ method: "PATCH", target, body: { props }, outcome: new Outcome() });
  }
}
