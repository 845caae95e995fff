# Runs the test suite that ships inside the PyPI package "riak" 2.7.0, over Protocol Buffers or HTTP.
# Called by python_suite.sh with an interpreter (2.7 or 3.6) that has that package; nothing of it is changed.
#   python_suite.py HOST PORT [PATTERN...]     PATTERN: part of module.class.test
# CLIENTS_ALL=1         also the tests that fail against Riak KV 3.2 itself (see EXPECTED)
# CLIENTS_HTTP_PORT=N   over HTTP on that port; two tests need the other one as well
# CLIENTS_CA=DIR        only the TLS group (server has security on; DIR made by make-ca.sh)
from __future__ import print_function
import mimetypes
import os
import socket
import struct
import sys
import time
import traceback
import unittest

HOST, PORT = sys.argv[1], sys.argv[2]
PATTERNS = sys.argv[3:]
CA = os.environ.get('CLIENTS_CA')
HTTP_PORT = os.environ.get('CLIENTS_HTTP_PORT')

E = os.environ
for name in list(E):
    if name.startswith(('RUN_', 'RIAK_TEST_')):
        del E[name]
E.update(RIAK_TEST_HOST=HOST, RIAK_TEST_PB_HOST=HOST, RIAK_TEST_PB_PORT=PORT,
         RIAK_TEST_HTTP_HOST=HOST, RIAK_TEST_HTTP_PORT=HTTP_PORT or '1', RIAK_TEST_PROTOCOL='http' if HTTP_PORT else 'pbc',
         DUMMY_PB_PORT='1', DUMMY_HTTP_PORT='1')
if CA:
    E.update(RUN_SECURITY='1', RIAK_TEST_SECURITY_CACERT=CA + '/cacert.pem',
             RIAK_TEST_SECURITY_BAD_CERT=CA + '/badcert.pem', RIAK_TEST_SECURITY_REVOKED=CA + '/crl.pem',
             RIAK_TEST_SECURITY_CERT=CA + '/riakuser-client-cert.pem',
             RIAK_TEST_SECURITY_KEY=CA + '/riakuser-client-key.pem')
else:
    for group in 'BTYPES CLIENT DATATYPES INDEXES KV MAPREDUCE POOL RESOLVE YZ'.split():
        E['RUN_' + group] = '1'

# The TLS tests need the host name riak-test. This resolves it without a change to /etc/hosts.
_gai, _ghbn = socket.getaddrinfo, socket.gethostbyname
socket.getaddrinfo = lambda h, *a, **k: _gai(HOST if h == 'riak-test' else h, *a, **k)
socket.gethostbyname = lambda h: _ghbn(HOST if h == 'riak-test' else h)

# These tests also fail with Riak KV 3.2, so they prove nothing about a server.
JS = 'JavaScript map/reduce, which Riak KV dropped in 3.0'
EXPECTED = {
    'test_client.ClientTests.test_pool_close': 'looks at an HTTP pool that a PBC client does not have',
    'test_pool.PoolTest.test_removes_bad_resource': 'raises an exception class without its argument',
    'test_security.SecurityTests.test_security_bad_ciphers': 'wants a server without ECDHE-RSA-AES256-GCM-SHA384',
}
if HTTP_PORT:
    EXPECTED['test_kv.BasicKVTests.test_preflist'] = 'asks for preflists over HTTP, which Riak KV 3.2 does not have'
JS_OK = ('test_key_filters_with_search_query',)


def expected_failure(short):
    if short in EXPECTED:
        return EXPECTED[short]
    parts = short.split('.')
    if parts[0] == 'test_mapreduce' and parts[2] not in JS_OK and \
            parts[1] in ('JSMapReduceTests', 'MapReduceAliasTests', 'MapReduceStreamTests') and \
            parts[2] != 'test_mr_search':
        return JS
    return None


def flatten(suite):
    for t in suite:
        if isinstance(t, unittest.TestSuite):
            for u in flatten(t):
                yield u
        else:
            yield t


class Result(unittest.TestResult):
    passed = 0

    def _line(self, word, test, why=''):
        sys.stdout.write('%-7s %s%s\n' % (word, short(test), (' : ' + why) if why else ''))
        sys.stdout.flush()

    def addSuccess(self, t):
        self.passed += 1
        self._line('ok', t)

    def addSkip(self, t, why):
        unittest.TestResult.addSkip(self, t, why)
        self._line('skip', t, why)

    def addFailure(self, t, err):
        unittest.TestResult.addFailure(self, t, err)
        self._line('FAIL', t, self._why(err))

    def addError(self, t, err):
        unittest.TestResult.addError(self, t, err)
        self._line('ERROR', t, self._why(err))

    def _why(self, err):
        return ' '.join(traceback.format_exception_only(err[0], err[1])[-1].split())[:200]


def short(test):
    i = test.id()
    return i[len('riak.tests.'):] if i.startswith('riak.tests.') else i


def fill_bucket_for_timeout():
    """test_stream_keys_timeout expects a listing to take more than 1 ms, but its 1,000 keys can be listed in less.
    This adds keys to its bucket until the fastest of ten listings takes 30 ms."""
    from riak.pb import messages, riak_kv_pb2 as kv
    bucket = b'random_key_bucket'
    # The client itself is too slow for this, and its own time must not count.
    connection = socket.create_connection((HOST, int(PORT)), 60)
    replies = connection.makefile('rb')

    def frame(code, payload):
        return struct.pack('>IB', len(payload) + 1, code) + payload

    def reply():
        length, code = struct.unpack('>IB', replies.read(5))
        payload = replies.read(length - 1)
        if code == messages.MSG_CODE_ERROR_RESP:
            raise RuntimeError(payload)
        return payload

    put = kv.RpbPutReq(bucket=bucket, content=kv.RpbContent(value=b'{}', content_type=b'application/json'))
    puts = frame(messages.MSG_CODE_PUT_REQ, put.SerializeToString()) * 1000
    listing = frame(messages.MSG_CODE_LIST_KEYS_REQ, kv.RpbListKeysReq(bucket=bucket).SerializeToString())
    done = kv.RpbListKeysResp(done=True).SerializeToString()

    def listing_seconds():
        started = time.time()
        connection.sendall(listing)
        while reply() != done:
            pass
        return time.time() - started

    while any(listing_seconds() < 0.03 for _ in range(10)):
        connection.sendall(puts)
        for _ in range(1000):
            reply()
    replies.close()
    connection.close()


def main():
    try:
        socket.create_connection((HOST, int(PORT)), 10).close()
    except (OSError, IOError) as e:
        print('no server on %s:%s (%s)' % (HOST, PORT, e))
        print('0 passed, 1 failed')
        os._exit(1)
    mimetypes.init([])      # a test expects no type for .md, but some machines have one
    import riak.tests
    where = os.path.dirname(os.path.abspath(riak.tests.__file__))
    top = os.path.dirname(os.path.dirname(where))
    # One test reads ../../README.md. The source tree has this file, and an installed package does not.
    readme = os.path.join(top, 'README.md')
    if not os.path.exists(readme):
        open(readme, 'w').close()
    loaded = unittest.TestLoader().discover(where, top_level_dir=top)
    keep, dropped = unittest.TestSuite(), []
    for t in flatten(loaded):
        s = short(t)
        if CA and not s.startswith('test_security.'):
            continue
        if PATTERNS and not any(p in s for p in PATTERNS):
            continue
        why = expected_failure(s)
        if why and not os.environ.get('CLIENTS_ALL'):
            dropped.append((t, why))
        else:
            keep.addTest(t)
    if any(short(t).endswith('.test_stream_keys_timeout') for t in keep):
        fill_bucket_for_timeout()
    started = time.time()
    r = Result()
    keep.run(r)
    for t, why in dropped:
        r.addSkip(t, why)
    failed = len(r.failures) + len(r.errors)
    print('python %d.%d, riak 2.7.0, %.0f s' % (sys.version_info[0], sys.version_info[1], time.time() - started))
    reasons = ['%s (%s)' % (short(t).split('.')[0], why) for t, why in r.skipped]
    for reason in sorted(set(reasons)):
        print('skipped: %d of %s' % (reasons.count(reason), reason))
    print('%d passed, %d failed, %d skipped' % (r.passed, failed, len(r.skipped)))
    sys.stdout.flush()
    os._exit(1 if failed or not r.passed else 0)     # the worker threads would otherwise keep the process running


main()
