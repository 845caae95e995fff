# client.py PORT CERTIFICATES : logs in with the unmodified PyPI package "riak" 2.7.0, on Python 2.7 or 3.6. clients.sh
# starts the server. The script prints a line for each check, and then 'N passed, N failed'.
from __future__ import print_function
import sys
import warnings

warnings.simplefilter('ignore')
import riak  # noqa: E402
from riak.security import SecurityCreds  # noqa: E402

PORT, CERTIFICATES = int(sys.argv[1]), sys.argv[2]
results = []


def client(user, password='x', cert=None, ca='ca', **more):
    creds = dict(username=user, password=password, cacert_file='%s/%s.pem' % (CERTIFICATES, ca), **more)
    if cert:
        creds.update(cert_file='%s/%s.pem' % (CERTIFICATES, cert), pkey_file='%s/%s-key.pem' % (CERTIFICATES, cert))
    return riak.RiakClient(protocol='pbc', host='localhost', pb_port=PORT, credentials=SecurityCreds(**creds))


def served(client, bucket='open'):
    """Writes an object, and reads it."""
    found = client.bucket(bucket)
    found.new('k', data='v').store()
    return found.get('k').data == 'v'


def check(what, does, refused=None):
    """Checks that a function succeeds, or that it fails with an error that has this text."""
    try:
        does = does()
        is_right, said = (does and refused is None), 'it works: %r' % does
    except Exception as error:
        said = '%s: %s' % (error.__class__.__name__, error)
        is_right = refused is not None and refused in said
    print('%s %s%s' % ('ok  ' if is_right else 'FAIL', what, '' if is_right else ': ' + said))
    results.append(is_right)


check('password', lambda: served(client('pass', 'secret')))
check('password, with the old list of ciphers', lambda: served(client('pass', 'secret', ciphers=(
    'DHE-RSA-AES128-SHA256:DHE-RSA-AES128-SHA:DHE-RSA-AES256-SHA256:DHE-RSA-AES256-SHA:AES128-SHA256:AES128-SHA'))))
# The client replaces every error of the server with this text.
NOT_LET_IN = 'Could not authorize connection'
check('wrong password', lambda: served(client('pass', 'wrong')), NOT_LET_IN)
check('denied bucket', lambda: served(client('pass', 'secret'), 'closed'),
      "Permission denied: User 'pass' does not have 'riak_kv.put' on default/closed")
check('certificate', lambda: served(client('alice', cert='alice')))
check('certificate in another name', lambda: served(client('alice', cert='bob')), NOT_LET_IN)
check('no certificate where one is asked for', lambda: served(client('alice')), NOT_LET_IN)
check('certificate of an unknown authority', lambda: served(client('alice', cert='otherca')), 'rror')
check('revoked certificate', lambda: served(client('alice', cert='revoked')), 'rror')
check('server of an unknown authority', lambda: served(client('pass', 'secret', ca='otherca-ca')), 'certificate verify failed')
print('%d passed, %d failed' % (results.count(True), results.count(False)))
sys.exit(0 if all(results) else 1)
