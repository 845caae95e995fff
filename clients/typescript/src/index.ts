/**
 * A client for Ombak's JSON API, with ordinary values and safe retries.
 *
 *     const carts = new Ombak("http://127.0.0.1:8098").maps("carts");
 *     await carts.update("ann", { visits: increment(1), tags: add("new"), address: { city: "Ubud" } });
 *     (await carts.get("ann"))?.value; // { visits: 1, tags: Set { "new" }, address: { city: "Ubud" } }
 */

export type { Change, ChangesOptions, ListOptions } from "./bucket.js";
export type { Counters, MapPutOptions, Maps, Objects, PutOptions, Sets } from "./bucket-kinds.js";
export { type Hit, Ombak, type SearchOptions, type SearchPage } from "./client.js";
export { type Condition, exists, field, missing, unchanged } from "./conditions.js";
export * from "./errors.js";
export type { Item, PlainObject, Sibling } from "./items.js";
export type { Page, QueryOptions, Where } from "./queries.js";
export type { ClientOptions } from "./session.js";
export type { Changes, Fields, Value } from "./shapes.js";
export { type Items, type Operation, Siblings, add, append, increment, now, remove, replace, unset } from "./values.js";
export { Decimal } from "./wire.js";
export type { Write, WriteOptions } from "./writes.js";
