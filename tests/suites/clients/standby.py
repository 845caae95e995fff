# standby.py PROMOTE PBC_PORT:HTTP_PORT... : a client of standby.sh, with the
# unmodified PyPI package "riak" 2.7.0. PROMOTE is a shell command.
import subprocess
import sys
from multiprocessing.pool import ThreadPool

from riak.client import RiakClient

nodes = [
    {"host": "127.0.0.1", "pb_port": int(pbc), "http_port": int(http)}
    for pbc, http in (node.split(":") for node in sys.argv[2:])
]
buckets = [
    RiakClient(protocol=protocol, nodes=nodes).bucket(protocol)
    for protocol in ("pbc", "http")
]


def store_and_fetch(key):
    for bucket in buckets:
        bucket.new(key, key).store()
        assert bucket.get(key).data == key, key


def check(stage):
    ThreadPool(8).map(store_and_fetch, [stage + str(n) for n in range(200)])


check("before")
subprocess.check_call(sys.argv[1], shell=True)
check("after")
