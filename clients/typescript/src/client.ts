// The client, and the operations that are not tied to one bucket.

import { readItem } from "./bucket.js";
import { Counters, Maps, Objects, Sets } from "./bucket-kinds.js";
import { OmbakError } from "./errors.js";
import type { Item } from "./items.js";
import { type ClientOptions, Outcome, Session } from "./session.js";
import type { Fields, Value } from "./shapes.js";
import { type Transport, withFetch } from "./transport.js";
import { decode } from "./values.js";
import * as wire from "./wire.js";
import { type Body, Place } from "./wire.js";
import { type Write, checkOptions, sendBatch, sendTransaction } from "./writes.js";

/** A search result. `item` was read after the search, so it may no longer match, or be null. */
export interface Hit {
  readonly bucketType: string;
  readonly bucket: string;
  readonly key: string;
  readonly score: number;
  readonly item: Item | null;
}

export interface SearchOptions {
  /** The text of a search box. It has no syntax, and a map must contain all its words. */
  words?: string;
  sort?: string;
  start?: number;
  /** The default is 100. */
  limit?: number;
  facets?: readonly string[];
  /** Includes every write that was acknowledged before the query. */
  consistent?: boolean;
  /** Runs a query that has a probable mistake as Solr would, instead of throwing an error. */
  solr?: boolean;
}

export interface SearchPage {
  readonly total: number;
  readonly hits: Hit[];
  /** The `start` of the next page. */
  readonly next: number | null;
  readonly facets: Record<string, [Value, number][]>;
  readonly warnings: string[];
  /** The number of objects that the index lacks, wholly or partly. */
  readonly unindexed: number;
}

function place(bucket: string, defaultType: string, { type = defaultType, ...unknown }: { type?: string } = {}): Place {
  checkOptions(unknown);
  return new Place(type, bucket);
}

export class Ombak {
  /** @internal */
  protected static readonly transport: Transport = withFetch();
  readonly #session: Session;

  /** Connects on first use. With several URLs, requests go to the server that passes /writez. */
  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    const { user, password, timeoutMs, onRetry, fetch, ...unknown } = options;
    checkOptions(unknown);
    this.#session = new Session(urls, { user, password, timeoutMs, onRetry, fetch }, new.target.transport);
  }

  /** `T` is the shape that you expect of each map. It is not checked. */
  maps<T = Fields>(bucket: string, options?: { type?: string }): Maps<T> {
    return new Maps(this.#session, place(bucket, "maps", options));
  }

  counters(bucket: string, options?: { type?: string }): Counters {
    return new Counters(this.#session, place(bucket, "counters", options));
  }

  sets(bucket: string, options?: { type?: string }): Sets {
    return new Sets(this.#session, place(bucket, "sets", options));
  }

  objects<T = unknown>(bucket: string, options?: { type?: string }): Objects<T> {
    return new Objects(this.#session, place(bucket, "default", options));
  }

  /** Applies all writes or none, to at most 100 distinct objects. It needs the embedded store. */
  async transaction(writes: Iterable<Write>, options: { idempotencyKey?: string | null } = {}): Promise<void> {
    const { idempotencyKey, ...unknown } = options;
    checkOptions(unknown);
    await sendTransaction(this.#session, [...writes], idempotencyKey);
  }

  /** Applies any number of writes separately, those to one key in order. It throws BatchError if any fails. */
  async batch(writes: Iterable<Write>): Promise<void> {
    await sendBatch(this.#session, [...writes]);
  }

  /** Creates a search index, unless it exists. `configure({ search_index: name })` adds a bucket to it. */
  async createIndex(name: string, { schema, ...unknown }: { schema?: string } = {}): Promise<void> {
    checkOptions(unknown);
    const target = wire.path("search", name);
    await this.#session.send({ method: "PUT", target, body: JSON.stringify({ schema }), outcome: new Outcome() });
  }

  /** Deletes a search index, if it exists. */
  async deleteIndex(name: string): Promise<void> {
    try {
      await this.#session.send({ method: "DELETE", target: wire.path("search", name), outcome: new Outcome() });
    } catch (error) {
      if (!(error instanceof OmbakError && error.code === "no_such_index")) throw error;
    }
  }

  /** Returns one page of results. A query names the values of maps, as in `name:Ann AND address.city:Ubud`. */
  async search(index: string, query = "*:*", options: SearchOptions = {}): Promise<SearchPage> {
    const { words, sort, start, limit = 100, facets, consistent, solr, ...unknown } = options;
    checkOptions(unknown);
    if (typeof query !== "string") throw new TypeError('the options follow the query, as in search(index, "*:*", { words })');
    const parameters = wire.query({ q: query, words, sort, start, limit, facet: facets, consistent, solr });
    const page = await this.#session.read(
      `${wire.path("search", index)}${parameters}&values=true&etags=true&document=true`,
      "hits",
    );
    const hits = [];
    for (const [at, hit] of (page.hits as Body[]).entries()) {
      const [bucketType, bucket, key] = [hit.type, hit.bucket, hit.key].map(wire.toName);
      const item = await readItem(this.#session, new Place(bucketType, bucket), key, page.objects[at]);
      hits.push({ bucketType, bucket, key, score: hit.score, item });
    }
    const counted = (it: Body): [Value, number] => [decode(it.value) as Value, it.count];
    const counts = Object.entries<Body[]>(page.facets ?? {});
    return {
      total: page.total,
      hits,
      next: page.next,
      facets: Object.fromEntries(counts.map(([name, facet]) => [name, facet.map(counted)])),
      warnings: (page.warnings ?? []).map((warning: Body) => warning.message),
      unindexed: (page.missing ?? 0) + (page.incomplete ?? 0),
    };
  }
}
