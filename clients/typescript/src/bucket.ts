// What every kind of bucket can do.

import { FeedGap, NotApplied, OmbakError, Unavailable } from "./errors.js";
import { events } from "./events.js";
import { type Item, decodeItem } from "./items.js";
import type { Page } from "./queries.js";
import { Outcome, type Session, problem } from "./session.js";
import { holdConnection, sleep } from "./transport.js";
import { encode } from "./values.js";
import * as wire from "./wire.js";
import { type Body, type Place, isWhole } from "./wire.js";
import { BATCH_ITEMS_MAX, Write, type WriteOptions, checkOptions, sendWrite } from "./writes.js";

const PAGE = { limit: BATCH_ITEMS_MAX };
const WITH_ITEMS = { ...PAGE, values: true, etags: true, document: true };
const READ = "?etags=true&document=true";
/** A larger object is read separately, so that it delays no other call. */
const SHARED_READ = `/get${READ}&value_bytes_max=65536`;
const LONG_POLL_MS = 10_000;
/** The pause between the requests of a watch or feed that may not hold a connection. */
const POLL_PAUSE_MS = 1000;
/** An idle watch receives a comment every five seconds. */
const WATCH_SILENCE_MS = 20_000;

/** The current state of a key that has changed. `item` is null if the object was deleted or has expired. */
export interface Change<T> {
  readonly key: string;
  readonly item: T | null;
  readonly expired: boolean;
}

export interface ListOptions {
  prefix?: string;
  reverse?: boolean;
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
  if (listed && isWhole(listed)) return decodeItem(place, key, listed);
  try {
    const shared = listed ? undefined : { target: place.prefix + SHARED_READ, entry: () => wire.nameJson(key) };
    const raw = await session.send({ method: "GET", target: place.keyPath(key) + READ, expects: "type", shared });
    return decodeItem(place, key, raw);
  } catch (error) {
    if (error instanceof NotApplied && error.code === "not_found") return null;
    throw error;
  }
}

export abstract class Bucket<T extends Item> {
  readonly #session: Session;
  /** @internal */
  protected readonly place: Place;
  /** @internal */
  protected abstract readonly types: string[];

  /** @internal */
  constructor(session: Session, place: Place) {
    this.#session = session;
    this.place = place;
  }

  async #read(key: string, listed?: Body): Promise<T | null> {
    return this.#checked(await readItem(this.#session, this.place, key, listed));
  }

  /** The same without a promise, which is faster for many objects. Returns undefined if it takes a request. */
  #decode(key: string, listed: Body): T | null | undefined {
    return isWhole(listed) ? this.#checked(decodeItem(this.place, key, listed)) : undefined;
  }

  #checked(item: Item | null): T | null {
    if (item === null || this.types.includes(item.raw.type)) return item as T | null;
    const message = `${JSON.stringify(item.key)} has the type ${item.raw.type}, not ${this.types[0]}`;
    throw new NotApplied(message, "wrong_type");
  }

  /** @internal */
  protected async send(write: Write): Promise<void> {
    await sendWrite(this.#session, write);
  }

  /** @internal */
  protected async sendAndRead(write: Write): Promise<T | null> {
    const body = await sendWrite(this.#session, write, true);
    if (!body.replayed) return await this.#read(write.parts.key, body);
    throw new OmbakError(
      "an earlier attempt has applied the write, but its result was lost: read the object instead",
      "applied",
    );
  }

  /** Returns null if the object does not exist. */
  get(key: string): Promise<T | null> {
    return this.#read(key);
  }

  /** Returns a result for each key. `atomic` reads them as one snapshot, which needs the embedded store. */
  async getMany(keys: readonly string[], { atomic = false, ...unknown } = {}): Promise<(T | null)[]> {
    checkOptions(unknown);
    const items: (T | null)[] = [];
    for (let step = atomic ? keys.length : BATCH_ITEMS_MAX; items.length < keys.length;) {
      const chunk = keys.slice(items.length, items.length + step);
      const body = JSON.stringify({ keys: chunk.map(wire.fromName), atomic });
      let objects: Body[];
      try {
        ({ objects } = await this.#session.read(this.place.path("get") + READ, "objects", { method: "POST", body }));
      } catch (error) {
        if (atomic || (error as OmbakError).code !== "too_large" || chunk.length === 1) throw error;
        step = chunk.length >> 1;
        continue;
      }
      for (const [at, key] of chunk.entries()) {
        const listed = objects[at];
        if (atomic && !isWhole(listed)) {
          throw problem(listed.error ?? { code: "too_large", detail: `${JSON.stringify(key)} is too large` });
        }
        items.push(this.#decode(key, listed) ?? (await this.#read(key, listed)));
      }
    }
    return items;
  }

  async *#pages(path: string, parameters: Body): AsyncGenerator<Body, void> {
    for (let after; ;) {
      const page: Body = await this.#session.read(path + wire.query({ ...parameters, after }), "next");
      yield page;
      if (page.next === null) return;
      after = wire.toName(page.next);
    }
  }

  /** @internal */
  protected async *list(path: string, parameters: Body): AsyncGenerator<T, void> {
    for await (const { objects } of this.#pages(path, { ...WITH_ITEMS, ...parameters })) {
      for (const listed of objects) {
        const key = wire.toName(listed.key);
        const item = this.#decode(key, listed) ?? (await this.#read(key, listed));
        if (item) yield item;
      }
    }
  }

  /** Yields the keys in byte order. */
  async *keys({ prefix, reverse, ...unknown }: ListOptions = {}): AsyncGenerator<string, void> {
    checkOptions(unknown);
    for await (const { keys } of this.#pages(this.place.path("keys"), { ...PAGE, prefix, reverse })) {
      yield* keys.map(wire.toName);
    }
  }

  /** Yields the objects in the order of their keys. */
  items({ prefix, reverse, ...unknown }: ListOptions = {}): AsyncGenerator<T, void> {
    checkOptions(unknown);
    return this.list(this.place.path("keys"), { prefix, reverse });
  }

  /** Yields the object's state now, after changes, and after each reconnect. It may skip intermediate states. */
  async *watch(key: string, { signal, ...unknown }: { signal?: AbortSignal } = {}): AsyncGenerator<T | null, void> {
    checkOptions(unknown);
    const target = `${this.place.keyPath(key)}/watch?document=true`;
    let polled: string | null | undefined;
    for (let hasConnected = false; ;) {
      const release = await holdConnection();
      try {
        if (!release) {
          const item = await this.#read(key);
          hasConnected = true;
          if (polled !== (polled = item && item.context + item.raw.expires_at)) yield item;
          await sleep(POLL_PAUSE_MS, signal);
          continue;
        }
        const { stream } = await this.#session.read(target, "type", { streams: true, signal });
        hasConnected = true;
        polled = undefined;
        for await (const { name, data } of events(stream, WATCH_SILENCE_MS, signal)) {
          if (name === "error") throw problem(wire.parse(data) as Body);
          if (name === "state") yield await this.#read(key, wire.parse(data) as Body);
        }
      } catch (error) {
        if (!(error instanceof Unavailable && hasConnected)) throw error;
        await this.#session.pause(error, signal);
      } finally {
        release?.();
      }
    }
  }

  /** Reads a page of the feed. With `waits`, it first waits for a change, or for a while. */
  async #feedPage(parameters: Body, waits: boolean, signal?: AbortSignal): Promise<Body> {
    const release = waits ? await holdConnection() : undefined;
    try {
      if (waits && !release) await sleep(POLL_PAUSE_MS, signal);
      const waitMs = release && LONG_POLL_MS;
      const target = this.place.path("changes") + wire.query({ ...WITH_ITEMS, ...parameters, wait_ms: waitMs });
      return await this.#session.read(target, "next", { waitMs, signal });
    } finally {
      release?.();
    }
  }

  /** Yields all existing objects, and then each change at least once. The bucket needs `changes_retention_ms`. */
  async *changes(options: ChangesOptions = {}): AsyncGenerator<Change<T>, void> {
    const { since: first, prefix, follow = true, onGap, onToken, signal, ...unknown } = options;
    checkOptions(unknown);
    let since = first;
    let waits = false;
    for (let hasConnected = false; ;) {
      let page: Body;
      try {
        page = await this.#feedPage({ since, prefix }, waits, signal);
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
          waits = false;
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
      waits = !page.more;
    }
  }

  /** @internal */
  protected async page(members: string, limit: number, after: string | null, counts: boolean): Promise<Page<T>> {
    const target = `${this.place.path("query")}?etags=true`;
    const items: T[] = [];
    for (let count = null; ;) {
      const paging = { limit: Math.min(limit - items.length, BATCH_ITEMS_MAX), after, count: counts && count === null };
      const body = `{${members},${JSON.stringify(paging).slice(1)}`;
      const page: Body = await this.#session.read(target, "next", { method: "POST", body });
      for (const listed of page.objects) {
        const key = wire.toName(listed.key);
        // A separate read could return a value that no longer matches.
        if (!isWhole(listed)) {
          throw problem(listed.error ?? { code: "too_large", detail: `${JSON.stringify(key)} is too large` });
        }
        items.push(this.#decode(key, listed) as T);
      }
      count ??= page.count ?? null;
      after = page.next;
      if (after === null || items.length >= limit) return { items, next: after, count, caughtUp: true };
    }
  }

  /** @internal Yields the result of `read` now, and whenever it differs. */
  protected async *live(read: () => Promise<Page<T>>, signal?: AbortSignal): AsyncGenerator<Page<T>, void> {
    const feed = (since: string, waits = false) =>
      this.#feedPage({ since, limit: 1, values: false, etags: false, document: false }, waits, signal);
    let shown: { state: string; caughtUp: boolean } | undefined;
    for (;;) {
      try {
        const before = await feed("now");
        const page = await read();
        const since = await feed(before.next);
        const caughtUp = since.changes.length === 0 && !since.more;
        const versions = page.items.map((item) => [item.key, item.raw.etag]);
        const state = JSON.stringify([page.count, page.next === null, versions]);
        // Changes of other maps do not repeat a result that has caught up.
        if (state !== shown?.state || (caughtUp && !shown.caughtUp)) {
          shown = { state, caughtUp };
          yield { ...page, caughtUp };
        }
        if (caughtUp) await feed(since.next, true);
      } catch (error) {
        if (error instanceof Unavailable && shown) await this.#session.pause(error, signal);
        else if (!(error instanceof NotApplied && error.code === "gone")) throw error;
      }
    }
  }

  prepareDelete(key: string, options: WriteOptions = {}): Write {
    return new Write({ place: this.place, method: "DELETE", key }, options);
  }

  /** Deletes the object. With `context`, data that was written after that read stays, and fails a transaction. */
  async delete(key: string, options?: WriteOptions): Promise<void> {
    await this.send(this.prepareDelete(key, options));
  }

  /** Makes a transaction depend on an object that it does not write. */
  prepareCheck(key: string, options: Required<Pick<WriteOptions, "require">>): Write {
    return new Write({ place: this.place, method: null, key }, options);
  }

  /** Returns the bucket's properties. */
  async properties(): Promise<Record<string, unknown>> {
    return (await this.#session.read(`${this.place.path("props")}?document=true`, "props")).props;
  }

  /**
   * Sets properties, such as `expire_after_ms`, `expire_at_field`, `changes_retention_ms` or `search_index`. A
   * duration is a string such as "1h", or a number of milliseconds.
   */
  async configure(properties: Record<string, unknown>): Promise<void> {
    const target = `${this.place.path("props")}?document=true`;
    const body = encode({ props: properties }, true);
    await this.#session.send({ method: "PATCH", target, body, outcome: new Outcome() });
  }
}
