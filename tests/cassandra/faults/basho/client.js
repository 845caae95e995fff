// client.js HOST... : a client of basho.rs, with the unmodified npm package basho-riak-client 2.4.0.
'use strict';
const assert = require('assert');
const path = require('path');
const { promisify } = require('util');
const Riak = require(path.join(process.env.CLIENT_MODULES, 'basho-riak-client'));
require(path.join(process.env.CLIENT_MODULES, 'winston')).level = 'none';

async function main(client) {
    const call = (method, options) => promisify(client[method]).call(client, { bucket: 'node', ...options });
    const steps = {
        put: key => call('storeValue', { key, value: key }),
        get: async key => assert.strictEqual(String((await call('fetchValue', { key })).values[0]?.value), key),
        update: key => {
            const op = new Riak.Commands.CRDT.UpdateMap.MapOperation().incrementCounter('visits', 1);
            return call('updateMap', { bucketType: 'maps', key, op });
        },
    };
    for (let number = 0; ; number++) {
        for (const [name, step] of Object.entries(steps)) {
            const error = await step(String(number)).then(() => null, String);
            console.log(error ? `${name} failed: ${error}` : `${name} ok`);
            if (error) break;
        }
        await promisify(setTimeout)(50);
    }
}

new Riak.Client(process.argv.slice(2), (error, client) => {
    assert.ifError(error);
    main(client);
});
