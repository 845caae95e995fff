# client.py HOST... : a client of basho.rs, with the unmodified PyPI package
# "riak" 2.7.0. It also prints the host that it uses at first.
import itertools
import sys
import time

from riak.client import RiakClient

client = RiakClient(nodes=[{"host": host} for host in sys.argv[1:]])
objects = client.bucket("python")
maps = client.bucket_type("maps").bucket("python")


def put(key):
    objects.new(key, key).store()


def get(key):
    assert objects.get(key).data == key


def update(key):
    visitor = maps.new(key)
    visitor.counters["visits"].increment()
    visitor.store()


with client._transport() as transport:
    print(transport._node.host)
for number in itertools.count():
    for step in (put, get, update):
        try:
            step(str(number))
            print(step.__name__ + " ok")
        except Exception as error:  # noqa: BLE001 - the test judges every failure.
            print("{} failed: {!r}".format(step.__name__, error))  # noqa: UP032 - this runs on Python 2.
            break
    time.sleep(0.05)
