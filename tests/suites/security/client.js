// client.js PORT CERTIFICATES : logs in with the unmodified npm packages basho-riak-client 2.4.0, no-riak 1.6.11 and
// riakpbc 2.1.0. clients.sh starts the server. CLIENT_MODULES is the directory of the packages. The script prints a
// line for each check, and then 'N passed, N failed'.
'use strict';
const fs = require('fs');
const path = require('path');
const PORT = Number(process.argv[2]), CERTIFICATES = process.argv[3], modules = process.env.CLIENT_MODULES;
// Some clients throw their errors where no code can catch them.
process.on('uncaughtException', () => {});
process.on('unhandledRejection', () => {});
// Such an error may also end the checks early.
process.exitCode = 1;

const read = name => fs.readFileSync(path.join(CERTIFICATES, name + '.pem'), 'utf8');
const failure = error => error instanceof Error ? error : new Error(String((error && error.msg) || error));

// For each client, a function that writes an object as a user.
const clients = {
    'basho-riak-client': (bucket, user, password, certificate) => new Promise((done, fail) => {
        const Riak = require(path.join(modules, 'basho-riak-client'));
        require(path.join(modules, 'winston')).level = 'none';
        // The secret is a password or a certificate.
        const secret = certificate ? { cert: read(certificate), key: read(certificate + '-key') } : { password: password };
        const auth = Object.assign({ user: user, ca: [read('ca')], rejectUnauthorized: true }, secret);
        const node = new Riak.Node({ remoteAddress: '127.0.0.1', remotePort: PORT, minConnections: 1, maxConnections: 1, auth: auth });
        new Riak.Client(new Riak.Cluster({ nodes: [node], executionAttempts: 1 }), (error, client) => {
            if (error) { return fail(failure(error)); }
            const value = new Riak.Commands.KV.RiakObject();
            value.setValue('v');
            client.storeValue({ bucket: bucket, key: 'k', value: value }, error => error ? fail(failure(error)) : done());
        });
    }),
    'no-riak': (bucket, user, password) => {
        const Riak = require(path.join(modules, 'no-riak'));
        const client = new Riak.Client({
            connectionString: '127.0.0.1:' + PORT, auth: { user: user, password: password }, pool: { min: 1, max: 1 }, maxRetries: 1,
        });
        return client.put({ bucket: bucket, key: 'k', content: { value: 'v' } });
    },
    riakpbc: (bucket, user, password) => new Promise((done, fail) => {
        const client = require(path.join(modules, 'riakpbc')).createClient({
            host: '127.0.0.1', port: PORT, auth: { user: user, password: password },
        });
        client.put({ bucket: bucket, key: 'k', content: { value: 'v' } }, error => error ? fail(failure(error)) : done());
    }),
};

// Basho's client and the one that follows it offer no suites of TLS 1.2 but old ones, of which servers accept those with
// DHE. Before Node 16 they cannot use TLS 1.3.
if (process.env.WITHOUT_DHE && parseInt(process.versions.node, 10) < 16) {
    console.log('skipped: the logins of basho-riak-client and no-riak on Node ' + process.versions.node +
        ', because the OpenSSL of this system has no suites with DHE');
    delete clients['basho-riak-client'];
    delete clients['no-riak'];
}

let passed = 0, failed = 0;
// Checks that a function succeeds, or that it fails with this text. No answer also counts as a failure, because some
// clients give up early.
async function check(what, does, refused) {
    const silence = new Promise((_, fail) => setTimeout(() => fail(new Error('silence')), refused === true ? 8000 : 60000));
    const said = await Promise.race([does(), silence]).then(() => 'it works', error => error.message || String(error));
    const isRight = refused ? said !== 'it works' && (refused === true || said.includes(refused)) : said === 'it works';
    console.log((isRight ? 'ok   ' : 'FAIL ') + what + (isRight ? '' : ': ' + said));
    if (isRight) { passed += 1; } else { failed += 1; }
}

(async () => {
    for (const name of Object.keys(clients)) {
        const put = clients[name];
        await check(name + ': password', () => put('open', 'pass', 'secret'));
        await check(name + ': wrong password', () => put('open', 'pass', 'wrong'), true);
        await check(name + ': denied bucket', () => put('closed', 'pass', 'secret'), "Permission denied: User 'pass'");
    }
    const put = clients['basho-riak-client'];
    if (put) {
        await check('certificate', () => put('open', 'alice', '', 'alice'));
        await check('certificate in another name', () => put('open', 'alice', '', 'bob'), true);
        await check('certificate of an unknown authority', () => put('open', 'alice', '', 'otherca'), true);
        await check('revoked certificate', () => put('open', 'alice', '', 'revoked'), true);
    }
    console.log(passed + ' passed, ' + failed + ' failed');
    process.exit(failed ? 1 : 0);
})();
