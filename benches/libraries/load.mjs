// load.mjs node ombak|valkey|postgres PORT WORKLOAD KEYS CALLERS SECONDS : the counterpart of load.py for Node.
// It finds the libraries in the folder $LIBRARIES.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

/** @typedef {[key: string, name: string, member: string]} Update */
/** @typedef {Record<string, string>} Fields */

const library = createRequire(`${process.env.LIBRARIES}/`);
const [server, port, workload] = process.argv.slice(3, 6);
const [keyCount, callers, seconds] = process.argv.slice(6).map(Number);
const MEMBERS = 10;
const LARGE_FIELDS = 10_000;

const random = (/** @type {number} */ end) => Math.floor(Math.random() * end);
const digits = (/** @type {number} */ number, length = 12) => String(number).padStart(length, "0");
const valueOf = (/** @type {{ value: unknown }} */ item) => item.value;

/** @param {boolean} holds */
function check(holds) {
  if (!holds) throw new Error(`${server} has sent a wrong response in ${workload}`);
}

function ombak() {
  const { Ombak, add, field, increment } = library("ombak");
  const onRetry = (/** @type {Error} */ cause) => Promise.reject(new Error("a request has failed", { cause }));
  const db = new Ombak(`http://127.0.0.1:${port}`, { onRetry });
  const [maps, large, orders] = ["bench", "large", "orders"].map((name) => db.maps(name));
  const method = workload === "map" ? "update" : "prepareUpdate";
  return {
    update(/** @type {Update[]} */ updates) {
      const writes = updates.map(([key, name, member]) =>
        maps[method](key, { visits: increment(), name, active: true, tags: add(member) }),
      );
      return workload === "map" ? writes[0] : db[workload](writes);
    },
    fetch: async (/** @type {string[]} */ keys) =>
      (keys.length > 1 ? await maps.getMany(keys) : [await maps.get(keys[0])]).map(valueOf),
    async fetchAll() {
      const values = [];
      for await (const item of maps.items()) values.push(item.value);
      return values;
    },
    updateLarge: (/** @type {string} */ key, /** @type {Fields} */ fields) => large.update(key, fields),
    fetchLarge: async (/** @type {string} */ key) => (await large.get(key)).value,
    async query(/** @type {string} */ customer) {
      const page = await orders.query(field("customer").equals(customer), { sort: "placed", reverse: true, limit: 20 });
      return page.items.map(valueOf);
    },
  };
}

function valkey() {
  const db = new (library("ioredis"))(Number(port), "127.0.0.1");
  const reply = (/** @type {[Error | null, object]} */ [error, result]) => (check(!error), result);
  async function fetch(/** @type {string[]} */ keys) {
    const multi = db.multi();
    for (const key of keys) multi.hgetall(`map:${key}`).smembers(`tags:${key}`);
    const replies = (await multi.exec()).map(reply);
    return keys.map((_, at) => Object.assign(replies[2 * at], { tags: replies[2 * at + 1] }));
  }
  return {
    async update(/** @type {Update[]} */ updates) {
      const multi = db.multi();
      for (const [key, name, member] of updates) {
        multi.hincrby(`map:${key}`, "visits", 1).hset(`map:${key}`, { name, active: 1 }).sadd(`tags:${key}`, member);
      }
      (await multi.exec()).forEach(reply);
    },
    fetch,
    async fetchAll() {
      const maps = new Map();
      for await (const names of db.scanStream({ match: "map:*", count: 2000 })) {
        const values = await fetch(names.map((/** @type {string} */ name) => name.slice(4)));
        values.forEach((value, at) => maps.set(names[at], value));
      }
      return [...maps.values()];
    },
    updateLarge: (/** @type {string} */ key, /** @type {Fields} */ fields) => db.hset(`large:${key}`, fields),
    fetchLarge: (/** @type {string} */ key) => db.hgetall(`large:${key}`),
  };
}

function postgres() {
  const pool = new (library("pg").Pool)({ connectionString: `postgres://bench@127.0.0.1:${port}/bench`, max: callers });
  const text = readFileSync(`${process.env.STATEMENTS}/${workload}.sql`, "utf8");
  const write = async (/** @type {number} */ rows, /** @type {unknown[]} */ values) =>
    check((await pool.query({ name: workload, text, values })).rowCount === rows);
  const read = async (/** @type {unknown[]} */ ...values) =>
    (await pool.query({ name: workload, text, values })).rows.map(valueOf);
  return {
    update: (/** @type {Update[]} */ all) =>
      write(all.length, all.length === 1 ? all[0] : [0, 1, 2].map((column) => all.map((it) => it[column]))),
    fetch: (/** @type {string[]} */ keys) => read(keys.length > 1 ? keys : keys[0]),
    fetchAll: read,
    updateLarge: (/** @type {string} */ key, /** @type {Fields} */ fields) => write(1, [key, fields]),
    fetchLarge: async (/** @type {string} */ key) => (await read(key))[0],
    query: read,
  };
}

/** @param {number} count */
function randomKeys(count) {
  const stride = Math.floor(keyCount / count);
  const keys = [];
  for (let number = random(stride); keys.length < count; number += stride) keys.push(`key-${digits(number)}`);
  return keys;
}

/** @type {Record<string, () => object>} */
const clients = { ombak, valkey, postgres };
const client = /** @type {ReturnType<typeof ombak>} */ (clients[server]());
const count = { transaction: 2, "fetch-100": 100, batch: 1000 }[workload] ?? 1;
const newName = () => `${digits(random(1e15), 16)}${digits(random(1e15), 16)}${"v".repeat(32)}`;
const newField = (/** @type {unknown} */ _, /** @type {number} */ at) => [
  `field-${digits(at, 5)}`,
  `value-${digits(random(1e12))}`,
];
const versions = Array.from({ length: workload === "large" ? 4 : 0 }, () =>
  Object.fromEntries(Array.from({ length: LARGE_FIELDS }, newField)),
);

async function call() {
  if (["map", "transaction", "batch"].includes(workload)) {
    await client.update(randomKeys(count).map((key) => [key, newName(), `member-${digits(random(MEMBERS))}`]));
  } else if (["fetch-map", "fetch-100", "list"].includes(workload)) {
    const maps = await (workload === "list" ? client.fetchAll() : client.fetch(randomKeys(count)));
    check(maps.length === (workload === "list" ? keyCount : count));
    for (const { visits, name, active, tags } of maps) {
      check(visits > 0 && name.length === 64 && active && (tags.size ?? Object.keys(tags).length) === MEMBERS);
    }
  } else if (workload === "large") {
    await client.updateLarge(randomKeys(1)[0], versions[random(versions.length)]);
  } else if (workload === "fetch-large") {
    check(Object.keys(await client.fetchLarge(randomKeys(1)[0])).length === LARGE_FIELDS);
  } else if (workload === "query") {
    const customer = `customer-${digits(Math.floor(random(keyCount) / 100))}`;
    const orders = await client.query(customer);
    check(orders.length === 20 && orders.every((/** @type {Fields} */ order) => order.customer === customer));
  } else {
    throw new Error(`there is no workload ${workload}`);
  }
}

/** @param {number} seconds */
async function calls(seconds) {
  const end = performance.now() + 1000 * seconds;
  let total = 0;
  async function repeat() {
    do {
      await call();
      total++;
    } while (performance.now() < end);
  }
  await Promise.all(Array.from({ length: callers }, repeat));
  return total;
}

// The compiler needs a longer warm-up than Python does.
const warmUp = await calls(Math.min(seconds, 1));
const [began, cpu] = [performance.now(), process.cpuUsage()];
const total = await calls(seconds);
const { user, system } = process.cpuUsage(cpu);
const rate = (1000 * total) / (performance.now() - began);
console.log(`${warmUp + total} ${rate.toFixed(2)} ${((user + system) / total).toFixed(1)}`);
process.exit(0);
