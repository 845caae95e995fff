// The tests of the TypeScript library. test_typescript.py runs them in Node and in Chromium.

import * as ombak from "ombak";
import { tag, untag } from "./tagged.mjs";

const { Ombak, add, append, exists, field, increment, missing, remove, unchanged, unset } = ombak;

function equal(found, expected, what = "") {
  const [one, other] = [found, expected].map((value) => JSON.stringify(tag(value)));
  if (one !== other) throw new Error(`${what}: found ${one}, expected ${other}`);
}

async function failure(type, work, message = "") {
  try {
    await work();
  } catch (error) {
    if (error.constructor === type && error.message.includes(message)) return error;
    throw error;
  }
  throw new Error(`no ${type.name} from ${work}`);
}

async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

/** A client whose next `lost.count` responses get lost. With `lost.hangs`, they never arrive instead. */
function lossy(url, lost, options) {
  const lossyFetch = async (target, init) => {
    const response = await fetch(target, init);
    if (lost.count-- <= 0) return response;
    if (lost.hangs) await new Promise((resolve) => init.signal.addEventListener("abort", resolve));
    throw new TypeError("lost");
  };
  return new Ombak(url, { ...options, fetch: lossyFetch });
}

const checks = {
  async vectors(db, { vectors }) {
    const maps = db.maps("vectors");
    for (const [number, { name, value, document }] of JSON.parse(vectors).cases.entries()) {
      await maps.put(String(number), untag(value));
      const item = await maps.get(String(number));
      equal(JSON.parse(JSON.stringify(item.raw.value, (_, it) => (typeof it === "bigint" ? Number(it) : it))), document, name);
      equal(item.value, value, name);
    }
  },

  async listsAndObjects(db) {
    const maps = db.maps("lists");
    await maps.put("k", { tags: ["a", "b"], card: { number: 1 }, n: 4.35, seen: new Set("x") });
    await failure(ombak.NotApplied, () => maps.update("k", { tags: add("c") }), "has the type list");
    const changes = { tags: append("c").remove("a"), card: ombak.replace({ name: "Bo" }), n: increment(-4), at: ombak.now() };
    const { at, ...rest } = (await maps.updateAndGet("k", changes, { require: field("n").oneOf([1, 4.35]) })).value;
    equal([at instanceof Date, JSON.stringify(rest)], [true, '{"card":{"name":"Bo"},"n":0.35,"seen":["x"],"tags":["b","c"]}']);
  },

  async largeValues(db) {
    const objects = db.objects("large");
    const records = Array.from({ length: 200_000 }, () => ({ a: "1234567890123456", b: "4e123", c: "x" }));
    await objects.put("json", records);
    await objects.put("bytes", new Uint8Array(4 << 20).fill(255));
    equal([(await objects.get("json")).value.length, (await objects.get("bytes")).value.length], [records.length, 4 << 20]);
  },

  async contexts(db) {
    const maps = db.maps("contexts");
    const read = await maps.updateAndGet("k", { tags: add("a", "b"), note: "old" });
    await maps.update("k", { tags: add("a"), note: "new", kept: undefined });
    await maps.update("k", { tags: remove("a", "b"), note: unset() }, { context: read });
    await maps.delete("k", { context: read.context });
    await failure(ombak.ConditionFailed, () => maps.put("k", read.value));
    await failure(ombak.ConditionFailed, () => maps.put("k", {}, { context: null }));
    await failure(TypeError, () => db.maps("other").update("k", {}, { context: read }), "belongs to");
    await failure(ombak.NotApplied, () => maps.update("k", { a: { n: 1 } }, { context: read }), "cannot assign");
    await failure(TypeError, () => maps.update("k", read.value), "use put");
    await failure(TypeError, () => maps.put("k", read), "not the item");
    await db.maps("archive").put("k", read.value);
    await failure(ombak.ConditionFailed, () => maps.put("k", structuredClone(read.value)), "overwrite: true");
    await db.maps("archive").put("k", read.value, { overwrite: true });
    equal((await maps.get("k")).value, { tags: new Set("a"), note: "new" });
    await maps.put("copy", read.value);
    await maps.delete("k");
    equal((await maps.getMany(["k", "copy"])).map((item) => item && item.value), [null, read.value]);
  },

  async conditions(db) {
    const maps = db.maps("conditions");
    const item = await maps.updateAndGet("k", { n: increment(2), a: { x: 2 }, s: "7", f: true, tags: new Set("t") });
    const number = field("a", "x");
    const holding = [field("n").equals(2), field("none").atMost(0), number.equals(2), number.atLeast(1.5)];
    holding.push(field("s").equals("7"), field("f").equals(true), field("tags").contains("t"), field("tags").lacks("u"));
    await maps.update("k", {}, { require: [...holding, unchanged(item)] });
    for (const [message, condition] of [
      ["n at_least 3", field("n").atLeast(3)],
      ["a.x at_most 1.5", number.atMost(1.5)],
      ["f equals", field("f").equals("x")],
      ["s lacks", field("s").lacks("u")],
      ["s equals true", field("s").equals(true)],
      ["a exists false", field("a").missing()],
      ["", unchanged(item)],
      ["", missing()],
    ]) {
      const require = [field("none").missing(), condition];
      await failure(ombak.ConditionFailed, () => maps.delete("k", { require }), message);
    }
    await failure(ombak.ConditionFailed, () => maps.update("other", { a: 1 }, { require: exists() }));
    await failure(TypeError, () => maps.update("other", { a: 1 }, { requires: exists() }), "unknown option");
    equal(await all(maps.keys()), ["k"]);
  },

  async conditionsOnOtherTypes(db, { url }) {
    const maps = db.maps("types");
    const values = { zero: 0, counter: increment(0), false: false, set: new Set("a"), map: { a: 1 }, null: null };
    Object.assign(values, { text: "null", digits: "0", list: [] });
    await maps.update("k", values);
    for (const [test, operand, holding] of [
      ["atMost", 0, ["zero", "counter", "null"]],
      ["equals", false, ["false"]],
      ["equals", null, ["null"]],
      ["lacks", "b", ["set", "list"]],
    ]) {
      for (const name of Object.keys(values)) {
        const update = () => maps.update("k", {}, { require: field(name)[test](operand) });
        await (holding.includes(name) ? update() : failure(ombak.ConditionFailed, update, name));
      }
    }
    await maps.update("k", {}, { require: Array(20).fill(field("zero").equals(0)) });
    const body = JSON.stringify({ update: { digits_register: "none" } });
    await fetch(`${url}/v1/types/maps/buckets/types/keys/k`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    equal((await maps.updateAndGet("k", {}, { require: field("digits").equals("none") })).value.digits, "none");
  },

  async assignedNumbersWithIncrements(db) {
    const maps = db.maps("sums");
    const options = { require: field("credit").atLeast(30), idempotencyKey: null };
    const debit = () => maps.update("k", { credit: increment(-30) }, options);
    for (const credit of [70, 60.5]) {
      await maps.update("k", { credit });
      await debit();
      await debit();
      await failure(ombak.ConditionFailed, debit);
      const item = await maps.updateAndGet("k", {}, { require: field("credit").equals(credit - 60) });
      equal(item.value.credit, credit - 60);
    }
    equal(await all(maps.keys({ prefix: null })), ["k"]);
  },

  async countersAndSets(db) {
    const counters = db.counters("b");
    equal((await counters.updateAndGet("k", increment(2n ** 60n))).value, 2n ** 60n);
    await failure(ombak.ConditionFailed, () => counters.update("k", increment(), { require: field().atMost(0) }));
    await failure(ombak.ConditionFailed, () => counters.update("k", increment(), { require: field().missing() }));
    equal(await db.sets("b").updateAndGet("k", remove("a")), null);
    equal((await db.sets("b").updateAndGet("k", add("a", "b").remove("b", "c"))).value, new Set("a"));
    equal((await db.sets("b", { type: "gsets" }).updateAndGet("k", add("a"))).value, new Set("a"));
    await failure(ombak.NotApplied, () => db.maps("b", { type: "sets" }).get("k"), "has the type set");
  },

  async plainObjects(db) {
    const objects = db.objects("b");
    await objects.configure({ allow_mult: true });
    await objects.put("k", { n: 2n ** 70n }, { meta: { by: "ann" }, indexes: { age_int: 31, tag_bin: ["a", "b"] } });
    equal((await all(objects.find("age_int", 18, 65))).map((item) => item.value), [{ n: 2n ** 70n }]);
    await objects.put("k", { n: 2n ** 70n }, { context: await objects.get("k") });
    equal((await all(objects.find("tag_bin", "b")))[0].siblings[0].meta, { by: "ann" });
    await objects.put("k", Uint8Array.of(255));
    await objects.put("k", "1", { contentType: "text/plain" });
    const item = await objects.get("k");
    const siblings = item.siblings.toSorted((one, other) => one.contentType.localeCompare(other.contentType));
    equal(siblings.map((sibling) => sibling.value), [{ n: 2n ** 70n }, Uint8Array.of(255), "1"]);
    await failure(ombak.SiblingsError, () => item.value);
    await objects.put("k", null, { context: item });
    equal((await objects.get("k")).value, null);
  },

  async transactions(db) {
    const accounts = db.maps("accounts");
    await accounts.update("ann", { balance: increment(50) });
    const transfer = [
      db.objects("log").preparePut("1", "paid"),
      accounts.prepareUpdate("ann", { balance: increment(-30) }, { require: field("balance").atLeast(30) }),
      accounts.prepareUpdate("bob", { balance: increment(30) }),
      accounts.prepareCheck("frozen", { require: missing() }),
    ];
    for (const idempotencyKey of ["order-17", "order-17"]) await db.transaction(transfer, { idempotencyKey });
    equal((await failure(ombak.ConditionFailed, () => db.transaction(transfer), "at_least 30")).entry, 1);
    const items = await accounts.getMany(["ann", "bob", "frozen"], { atomic: true });
    equal(items.map((item) => item && item.value.balance), [20, 30, null]);
  },

  async batchesAndListings(db) {
    const maps = db.maps("a/b ?");
    const odd = [".", "..", "base64:eA==", "a/b%2F +&;#", "x/../0", "é", "\udcff"];
    const keys = [...Array.from({ length: 1100 }, (_, number) => String(number)), ...odd].sort();
    const writes = keys.map((key) => maps.prepareUpdate(key, { n: increment() }));
    const refused = db.maps("b").prepareDelete("k", { require: exists() });
    const { errors } = await failure(ombak.BatchError, () => db.batch([...writes, refused, writes[0]]));
    equal(errors.map((error) => error?.name ?? ""), [...keys.map(() => ""), "ConditionFailed", ""]);
    equal(await all(maps.keys()), keys);
    equal((await all(maps.items())).map((item) => item.key), keys);
    equal((await maps.getMany(keys)).map((item) => item.value.n), keys.map((_, at) => (at === 0 ? 2 : 1)));
    for (const key of odd) equal((await maps.get(key)).key, key);
    equal(await all(maps.keys({ prefix: "a/b%2F +&" })), ["a/b%2F +&;#"]);
  },

  async repeatedKeysAndAlternatingBuckets(_, { url }) {
    const lost = { count: 0 };
    const db = lossy(url, lost);
    const buckets = [db.maps("even"), db.maps("odd")];
    const numbers = Array.from({ length: 300 }, (_, number) => number);
    const writes = numbers.map((n) => buckets[n % 2].prepareUpdate("k", { seen: append(n), last: n }));
    writes[7] = buckets[1].prepareDelete("k", { require: field("last").equals(0) });
    const { errors } = await failure(ombak.BatchError, () => db.batch(writes));
    equal(numbers.filter((at) => errors[at]), [7]);
    equal(-lost.count, 4);
    equal((await buckets[0].get("k")).value, { last: 298, seen: numbers.filter((n) => n % 2 === 0) });
  },

  async eachUnfinishedWriteHasItsOwnError(_, { url }) {
    const details = ["first", "second"];
    const results = details.map((detail) => ({ key: "k", status: 503, error: { status: 503, code: "unavailable", detail } }));
    const db = new Ombak(url, { timeoutMs: 1000, fetch: async () => Response.json({ results }) });
    const writes = details.map(() => db.counters("b").prepareUpdate("k", increment()));
    const { errors } = await failure(ombak.BatchError, () => db.batch(writes));
    equal(errors.map((error) => error.message), details);
  },

  async deadlinesAndSearch(db) {
    const maps = db.maps("people");
    await db.createIndex("people");
    await maps.configure({ expire_at_field: "ends", expire_after_ms: "1h", search_index: "people" });
    const properties = await maps.properties();
    equal([properties.expire_at_field, properties.expire_after_ms], ["ends", 3600000]);
    const ends = new Date("2099-01-31");
    equal((await maps.updateAndGet("ann", { ends, zip: "80571" })).expiresAt, ends);
    equal(await maps.updateAndGet("bob", { ends: new Date("2002-01-31"), zip: "80571" }), null);
    for (const time of [null, 1.9e9]) await failure(ombak.NotApplied, () => maps.update("ann", { ends: new Date(time) }));
    await failure(RangeError, () => maps.update("ann", { ends: new Date("never") }));
    const page = await db.search("people", "zip:80571", { facets: ["zip"], consistent: true });
    equal(page.hits.map((hit) => [hit.key, hit.item.value.zip]), [["ann", "80571"]]);
    equal(page.facets, { zip: [["80571", 1]] });
    await failure(ombak.NotApplied, () => db.search("people", "zip:1 AND zip:2 OR zip:3"), "parentheses");
    equal((await db.search("people", "*:*", { words: "(80571" })).total, 1);
    equal((await db.search("people", "*:*", { words: "x OR *:*" })).total, 0);
    equal((await db.search("people", "zap:1")).warnings.length, 1);
    await failure(ombak.NotApplied, () => maps.configure({ expire_after: "1h" }));
    await maps.configure({ search_index: "_dont_index_" });
    for (const name of ["people", "people"]) await db.deleteIndex(name);
  },

  async invalidValues(db) {
    const update = (a) => () => db.maps("b").update("k", { a });
    for (const a of [NaN, "\ud800", new Map(), [undefined], () => 1]) await failure(TypeError, update(a));
    for (const a of [new Set([1]), [new Set()]]) await failure(ombak.NotApplied, update(a));
    await failure(ombak.NotApplied, () => db.counters("b").update("k", increment(0.5)));
  },

  async lostResponses(_, { url }) {
    const lost = { count: 0 };
    let retries = 0;
    const db = lossy(url, lost, { timeoutMs: 15000, onRetry: () => retries++ });
    const maps = db.maps("lost");
    const write = maps.prepareUpdate("k", { n: increment() });
    const update = () => maps.update("k", { n: increment() });
    for (const send of [update, () => db.batch([write, write]), () => db.transaction([write])]) {
      lost.count = 2;
      await send();
    }
    Object.assign(lost, { count: 1, hangs: true });
    await update();
    equal([(await maps.get("k")).value, retries >= 7], [{ n: 5 }, true]);
  },

  async replaysAndOrder(_, { url }) {
    const lost = { count: 1 };
    const maps = lossy(url, lost).maps("ordered");
    equal((await failure(ombak.OmbakError, () => maps.updateAndGet("k", { n: increment() }))).code, "applied");
    let refusals = 3;
    const failing = (target, init) => (refusals-- > 0 ? Promise.reject(new TypeError("down")) : fetch(target, init));
    const typing = new Ombak(url, { fetch: failing }).maps("ordered");
    const titles = ["H", "He", "Hel", "Hell", "Hello"];
    await Promise.all(titles.map((title) => typing.update("k", { title, all: append(title) })));
    equal((await maps.get("k")).value, { n: 1, title: "Hello", all: titles });
  },

  async concurrentCallsShareRequests(_, { url }) {
    const targets = [];
    const maps = new Ombak(url, { fetch: (target, init) => (targets.push(target), fetch(target, init)) }).maps("shared");
    await maps.put("text", { n: "a" });
    await maps.put("large", { text: "x".repeat(100_000) });
    const keys = [...Array.from({ length: 50 }, (_, n) => String(n)), "\udcff", "text"];
    const update = (key) => maps.update(key, { n: increment(key.length) }).then(() => null, (it) => [it.name, it.code, it.message]);
    const get = (key) => maps.get(key).then((item) => item && { ...item });
    const errors = await Promise.all(keys.map(update));
    const items = await Promise.all([...keys, "missing", "large"].map(get));
    equal(targets.flatMap((target) => target.match(/shared\/(write|get)/)?.[1] ?? []), ["write", "write", "get", "get"]);
    equal(errors, [...Array(51).fill(null), await update("text")]);
    equal(items.slice(0, 51).map((item) => item.value.n), keys.slice(0, 51).map((key) => key.length));
    for (const [at, key] of [...keys, "missing", "large"].entries()) equal(items[at], await get(key), key);
  },

  async writesOfALostSharedRequestAreAppliedOnce(db, { url }) {
    let retries = 0;
    const lose = (target, init) => fetch(target, init).then((it) => (target.includes("/keys/") ? it : Promise.reject(new Error("lost"))));
    const client = new Ombak(url, { fetch: lose, onRetry: () => retries++ });
    for (const write of [
      () => client.counters("shared").update("k", increment()),
      (key) => client.maps("lostTogether").put(key, { n: 1 }, { overwrite: true }),
      (key) => client.maps("lostTogether").delete(key),
      (key) => client.objects("shared").put(key, 1),
    ]) {
      await Promise.all([..."abcdefghij"].map(write));
    }
    equal([(await db.counters("shared").get("k")).value, retries], [10, 12]);
  },

  async callsContinueAloneIfASharedRequestIsRefused(_, { url }) {
    const behind = (refuse) => new Ombak(url, { fetch: async (target, init) => refuse(target) ?? fetch(target, init) }).counters("alone");
    const denied = () => new Response("denied", { status: 403 });
    const counters = behind((target) => (target.includes("/keys/") ? null : denied()));
    const keys = [..."abcdefghi"];
    await Promise.all(keys.map((key) => counters.update(key, increment())));
    equal((await Promise.all(keys.map((key) => counters.get(key)))).map((item) => item.value), Array(9).fill(1));
    const fault = { status: 500, code: "fault", detail: "a bug", outcome: "unknown" };
    const headers = { "Content-Type": "application/problem+json" };
    const faulty = behind((target) => (target.includes("/keys/") ? denied() : Response.json(fault, { status: 500, headers })));
    const errors = await Promise.all(keys.map((key) => faulty.update(key, increment()).catch((error) => error.name)));
    equal(errors, [...Array(7).fill("NotApplied"), "OutcomeUnknown", "OutcomeUnknown"]);
  },

  async noRetryAfterSleep(_, { url }) {
    const { now } = Date;
    const lost = { count: 1 };
    const maps = lossy(url, lost, { onRetry: () => (Date.now = () => now() + 86_400_000) }).maps("asleep");
    await failure(ombak.OutcomeUnknown, () => maps.update("k", {})).finally(() => (Date.now = now));
    equal(lost.count, 0);
  },

  async manyWatches(db) {
    const maps = db.maps("many");
    await maps.configure({ changes_retention_ms: "1h" });
    const controller = new AbortController();
    const { signal } = controller;
    const watches = Array.from({ length: 12 }, () => maps.watch("k", { signal }));
    equal((await Promise.all(watches.map((watch) => watch.next()))).map(({ value }) => value), watches.map(() => null));
    const feeds = Array.from({ length: 6 }, () => maps.changes({ signal }));
    const next = Promise.all([...watches, ...feeds].map((iterator) => iterator.next()));
    await maps.update("k", { n: 1 });
    equal((await next).map(({ value }) => (value.item ?? value).value.n), Array(18).fill(1));
    await Promise.all([...watches, ...feeds].map((iterator) => iterator.return()));
  },

  async finalRefusals(db) {
    const maps = db.maps("final");
    for (const idempotencyKey of ["sale", "sale"]) {
      const options = { require: field("n").atLeast(1), idempotencyKey };
      await failure(ombak.ConditionFailed, () => maps.update("k", { sold: true }, options));
      await maps.update("k", { n: increment() });
    }
  },

  async unknownOutcomes(db, { url, deadUrl }) {
    const write = (client, options) => client.counters("unknown").update("k", increment(), options);
    // A browser does not tell whether it has sent a request.
    const refused = globalThis.document ? ombak.OutcomeUnknown : ombak.Unavailable;
    await failure(refused, () => write(new Ombak(deadUrl, { timeoutMs: 3000 })));
    const hasty = lossy(url, { count: 1000 }, { timeoutMs: 1000 });
    const { idempotencyKey } = await failure(ombak.OutcomeUnknown, () => write(hasty));
    const writes = ["c", "d", "c"].map((bucket) => hasty.counters(bucket).prepareUpdate("k", increment()));
    const { errors } = await failure(ombak.BatchError, () => hasty.batch(writes));
    equal(errors.map((error) => error.name), ["OutcomeUnknown", "NotApplied", "OutcomeUnknown"]);
    await write(new Ombak([deadUrl, url]), { idempotencyKey });
    for (const at of [0, 2]) await db.counters("c").update("k", increment(), { idempotencyKey: errors[at].idempotencyKey });
    for (const [bucket, value] of [["unknown", 1], ["c", 2]]) equal((await db.counters(bucket).get("k")).value, value);
  },

  async watches(db, { url }) {
    const connections = [];
    const breakable = (target, init) => {
      connections.push(new AbortController());
      return fetch(target, { ...init, signal: connections.at(-1).signal });
    };
    const controller = new AbortController();
    const states = new Ombak(url, { fetch: breakable }).maps("watched").watch("k", { signal: controller.signal });
    const next = async () => (await states.next()).value;
    equal(await next(), null);
    await db.maps("watched").update("k", { text: "a\u2028\n\nb" });
    equal((await next()).value, { text: "a\u2028\n\nb" });
    connections[0].abort();
    await db.maps("watched").update("k", { large: "x".repeat(100000) });
    equal((await next()).value.large.length, 100000);
    const waiting = failure(RangeError, next);
    controller.abort(new RangeError());
    await waiting;
  },

  async queries(db) {
    const maps = db.maps("queries");
    await maps.configure({ indexes: { n: { fields: ["shop", "in.n"] } }, changes_retention_ms: "1h" });
    for (const n of [0, 1, 2, 3, 4, 5]) await maps.update(String(n), { shop: n % 2, in: { n: -n } });
    const keys = (page) => page.items.map((item) => item.key);
    const odd = field("shop").equals(1);
    const first = await maps.query(odd, { sort: "in.n", limit: 2, count: true });
    const rest = await maps.query([odd], { sort: ["in.n"], after: first.next });
    equal([keys(first), first.count, keys(rest), rest.next], [["5", "3"], 3, ["1"], null]);
    equal((await all(maps.keys({ reverse: true })))[0], "5");
    await failure(TypeError, () => maps.query(exists()), "field()");
    await failure(TypeError, () => maps.delete("5", { require: false }), "only conditions");
    await failure(TypeError, () => db.search("index", { words: "tea" }), "follow the query");
    equal(keys(await maps.query(odd, { sort: [["in", "n"]] })), ["5", "3", "1"]);
    const live = maps.liveQuery(odd, { sort: "in.n", reverse: true, limit: 2 });
    const { value } = await live.next();
    equal([keys(value), value.caughtUp], [["1", "3"], true]);
    await maps.update("2", { other: 1 });
    await maps.delete("1");
    equal(keys((await live.next()).value), ["3", "5"]);
  },

  async feeds(db) {
    const maps = db.maps("feed");
    await maps.configure({ changes_retention_ms: "1h" });
    await maps.update("a", { n: 1 });
    let since;
    equal((await all(maps.changes({ follow: false, onToken: (token) => (since = token) })))[0].key, "a");
    await maps.delete("a");
    equal(await all(maps.changes({ since, follow: false })), [{ key: "a", item: null, expired: false }]);
    await maps.update("b", { n: 2 });
    for (const retention of [0, "1h"]) await maps.configure({ changes_retention_ms: retention });
    await failure(ombak.FeedGap, () => maps.changes({ since }).next());
    const controller = new AbortController();
    let gaps = 0;
    const changes = maps.changes({ since, onGap: () => gaps++, signal: controller.signal });
    equal([(await changes.next()).value.item.value, gaps], [{ n: 2 }, 1]);
    const waiting = failure(RangeError, () => all(changes));
    controller.abort(new RangeError());
    await waiting;
  },
};

/** Returns a line for each test. */
export async function runChecks(site) {
  const lines = [];
  for (const [name, check] of Object.entries(checks).filter(([name]) => name.match(site.only))) {
    const outcome = await check(new Ombak(site.url), site).then(() => "ok", (error) => error.stack);
    lines.push(`${name}: ${outcome}`);
  }
  return lines;
}
