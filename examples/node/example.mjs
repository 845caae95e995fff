// Writes a nested map, and removes from it under a context.

import { promisify } from "node:util";
// @ts-expect-error: the client has no type declarations.
import Riak from "basho-riak-client";

const { MapOperation } = Riak.Commands.CRDT.UpdateMap;
const server = `${process.env.RIAK_HOST ?? "127.0.0.1"}:${process.env.RIAK_PORT ?? 8087}`;
const client = await promisify((done) => new Riak.Client([server], done))();
const fetchMap = promisify(client.fetchMap).bind(client);
const updateMap = promisify(client.updateMap).bind(client);
const alice = { bucketType: "maps", bucket: "examples", key: "alice" };

/** @typedef {{registers: Record<string, Buffer>, sets: Record<string, string[]>, maps: Record<string, RiakMap>}} RiakMap */
/** @param {{map: RiakMap}} fetched */
function show({ map }) {
  const { address } = map.maps;
  console.log(`${map.registers.name} in ${address.registers.city}:`, ...address.sets.tags);
}

const first = new MapOperation().setRegister("name", "Alice");
first.map("address").setRegister("city", "Denpasar").addToSet("tags", "home").addToSet("tags", "work");
await updateMap({ ...alice, op: first });
const seen = await fetchMap({ ...alice });
show(seen);

// Meanwhile, another client adds "work" again.
const add = new MapOperation();
add.map("address").addToSet("tags", "work");
await updateMap({ ...alice, op: add });

// The context limits the remove to what the fetch saw, so "work" stays.
const remove = new MapOperation();
remove.map("address").removeFromSet("tags", "home").removeFromSet("tags", "work");
await updateMap({ ...alice, op: remove, context: seen.context });
show(await fetchMap({ ...alice }));
client.stop(() => {});
