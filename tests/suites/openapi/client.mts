// client.mts URL : uses openapi-fetch with the types that openapi-typescript has generated. clients.sh runs it.
import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { components, paths } from "./ombak.mjs";

type Schemas = components["schemas"];

const BUCKET = "/v1/types/{type}/buckets/{bucket}";
const KEY = `${BUCKET}/keys/{key}`;
const bucket = "typescript";
const client = createClient<paths>({ baseUrl: process.argv[2] });

async function answers(status: number, request: Promise<{ response: Response; error?: Schemas["Problem"] }>) {
    const { response, error } = await request;
    assert.equal(response.status, status, error?.detail);
}

async function nestedMap() {
    const params = { path: { type: "maps", bucket, key: "ann" } };
    const home = { city_register: "Ubud", rent_register: 9.5, tags_set: { add: [1, true, { base64: "/w==" }] } };
    await answers(204, client.POST(KEY, { params, body: { update: { n_counter: 2, vip_flag: true, home_map: { update: home } } } }));
    const { data } = await client.GET(KEY, { params });
    assert(data?.type === "map");
    // With `document=true`, the value would be a document instead.
    const map = data.value as Schemas["Map"];
    const home_map = { city_register: "Ubud", rent_register: "9.5", tags_set: ["1", "true", { base64: "/w==" }] };
    assert.deepEqual(map, { n_counter: 2, vip_flag: true, home_map });
    const part = await client.GET(`${KEY}/value`, { params: { ...params, query: { field: ["home_map", "tags_set"] } } });
    assert(part.data?.type === "set");
    assert.deepEqual(part.data.value, home_map.tags_set);
    await answers(204, client.DELETE(KEY, { params, body: { context: data.context } }));
    assert.equal((await client.GET(KEY, { params })).error?.code, "not_found");
}

async function document() {
    const params = { path: { type: "maps", bucket, key: "tea-box" }, query: { document: true } };
    await answers(204, client.PUT(KEY, { params, body: { value: { stock: 10, tags: ["green"] } } }));
    const require = [{ field: "stock", at_least: 3 }];
    await answers(204, client.POST(KEY, { params, body: { require, update: { stock: { $increment: -3 } } } }));
    const { data } = await client.GET(KEY, { params });
    assert(data?.type === "map");
    assert.deepEqual(data.value, { stock: 7, tags: ["green"] });
}

async function object() {
    const params = { path: { type: "default", bucket, key: "note" } };
    await answers(204, client.PUT(KEY, { params, body: { value: "hello" } }));
    const { data } = await client.GET(KEY, { params });
    assert(data?.type === "object");
    assert.equal(data.siblings[0].value, "hello");
    await answers(204, client.PUT(KEY, { params, body: { ...data.siblings[0], context: data.context } }));
}

async function jsonDocuments() {
    const params = { path: { type: "default", bucket, key: "document" }, query: { json: true } };
    for (const document of [{ name: "Ann", pets: [{ age: null }] }, [1, { a: 2 }], 1.5, false]) {
        for (const body of [{ json: document }, { value: document }]) {
            await answers(204, client.PUT(KEY, { params, body }));
            assert.deepEqual((await client.GET(KEY, { params })).data?.siblings?.[0].json, document);
        }
    }
}

async function conditions() {
    const [path, body] = [{ type: "default", bucket, key: "lock" }, { value: "mine" }];
    await answers(204, client.PUT(KEY, { params: { path, header: { "If-None-Match": "*" } }, body }));
    const tag = (await client.GET(KEY, { params: { path } })).response.headers.get("ETag");
    assert(tag);
    await answers(304, client.GET(KEY, { params: { path, header: { "If-None-Match": tag } } }));
    await answers(204, client.PUT(KEY, { params: { path, header: { "If-Match": tag } }, body }));
    await answers(412, client.DELETE(KEY, { params: { path, header: { "If-Match": tag } } }));
}

async function idempotencyKey() {
    const params = { path: { type: "counters", bucket, key: "once" }, query: { return_body: true }, header: { "Idempotency-Key": "order-1" } };
    for (let tries = 0; tries < 2; tries++) {
        const { data } = await client.POST(KEY, { params, body: { increment: 5 } });
        assert(data && "value" in data && data.type === "counter");
        assert.equal(BigInt(data.value), 5n);
    }
}

async function batches() {
    const params = { path: { type: "maps", bucket } };
    const written = await client.POST(`${BUCKET}/write`, {
        params,
        body: {
            writes: [
                { key: "tea", update: { left_counter: 12 }, idempotency_key: "1" },
                { key: "rum", delete: true },
                { key: "rum", update: { left_counter: 1 }, if_match: "*" },
            ],
        },
    });
    assert.deepEqual(written.data?.results.map((result) => result.error?.code ?? result.status), [204, 204, "precondition_failed"]);
    const { data } = await client.POST(`${BUCKET}/get`, { params, body: { keys: ["tea", "rum"] } });
    assert(data);
    const [tea, rum] = data.objects;
    // An item may also be missing, too large or damaged.
    assert("value" in tea && tea.type === "map");
    assert.equal(tea.value.left_counter, 12);
    assert.deepEqual(rum, { key: "rum", type: null });
}

async function indexQuery() {
    const path = { type: "default", bucket, index: "age_int" };
    const writes = [9, 31, 40].map((age) => ({ key: `p${age}`, json: { age }, indexes: [["age_int", age]] }));
    await answers(200, client.POST(`${BUCKET}/write`, { params: { path }, body: { writes } }));
    const query = { from: "18", to: "65", limit: 1, values: true, json: true };
    const { data } = await client.GET(`${BUCKET}/indexes/{index}`, { params: { path, query } });
    assert(data?.next && data.objects && "siblings" in data.objects[0]);
    assert.deepEqual([data.keys, data.terms, data.objects[0].siblings?.[0].json], [["p31"], ["31"], { age: 31 }]);
    const last = await client.GET(`${BUCKET}/indexes/{index}`, { params: { path, query: { ...query, after: data.next } } });
    assert.deepEqual([last.data?.keys, last.data?.next], [["p40"], null]);
}

async function changeFeed() {
    const path = { type: "maps", bucket: "feed", key: "ts" };
    const start = await client.GET(`${BUCKET}/changes`, { params: { path, query: { since: "now", prefix: "ts" } } });
    assert(start.data);
    await answers(204, client.POST(KEY, { params: { path }, body: { update: { n_counter: 1 } } }));
    const query = { since: start.data.next, prefix: "ts", wait_ms: 60000, values: true };
    const change = (await client.GET(`${BUCKET}/changes`, { params: { path, query } })).data?.changes[0];
    assert(change && "value" in change && change.type === "map");
    assert.deepEqual([change.key, change.deleted, change.value.n_counter], ["ts", false, 1]);
}

async function mistakesDoNotCompile() {
    const params = { path: { type: "maps", bucket, key: "wrong" } };
    // @ts-expect-error A set has no such verb.
    const body: Schemas["MapUpdate"] = { update: { tags_set: { put: ["a"] } } };
    await answers(422, client.POST(KEY, { params, body }));
    // @ts-expect-error Only its type tells whether an object has a value.
    assert.equal((await client.GET(KEY, { params })).data?.value, undefined);
}

const tests = [nestedMap, document, object, jsonDocuments, conditions, idempotencyKey, batches, indexQuery, changeFeed, mistakesDoNotCompile];
for (const test of tests) await test();
console.log(`openapi-typescript: ${tests.length} passed, 0 failed`);
