// standby.js PROMOTE PBC_PORT:HTTP_PORT... : a client of standby.sh, with the unmodified npm package basho-riak-client 2.4.0.
// PROMOTE is a shell command.
'use strict';
const assert = require('assert');
const path = require('path');
const { promisify } = require('util');
const Riak = require(path.join(process.env.CLIENT_MODULES, 'basho-riak-client'));
require(path.join(process.env.CLIENT_MODULES, 'winston')).level = 'none';

const [promote, ...nodes] = process.argv.slice(2);

async function check(client, stage) {
    const call = (method, options) => promisify(client[method]).call(client, options);
    for (let number = 0; number < 200; number++) {
        const key = `${stage}-${number}`;
        await call('storeValue', { bucket: 'node', key, value: key });
        assert.strictEqual(String((await call('fetchValue', { bucket: 'node', key })).values[0]?.value), key);
        const counter = { bucketType: 'counters', bucket: 'node', key: stage, increment: 1, returnBody: true };
        assert.strictEqual((await call('updateCounter', counter)).counterValue, number + 1);
    }
}

async function main(client) {
    await check(client, 'before');
    await promisify(require('child_process').exec)(promote);
    // The client uses a node again after its next health check, which is at most five seconds away.
    while (await promisify(client.ping).call(client).then(() => false, () => true)) {
        await promisify(setTimeout)(100);
    }
    await check(client, 'after');
}

setTimeout(() => assert.fail('the client has not found the primary'), 600_000);
new Riak.Client(nodes.map(node => `127.0.0.1:${node.split(':')[0]}`), (error, client) => {
    assert.ifError(error);
    main(client).then(() => process.exit(0));
});
