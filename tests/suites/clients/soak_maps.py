# soak_maps.py PORT : writes and reads nested maps for tests/whole, with the
# unmodified PyPI package "riak" 2.7.0 (Python 2.7 or 3.6). Each line of input is a
# call in JSON, [FUNCTION, BUCKET, KEY, ...]. The answer is {"Ok": RESULT} or
# {"Err": TEXT}.
import json
import sys

from riak.client import RiakClient
from riak.datatypes import Map

client = RiakClient(protocol="pbc", host="127.0.0.1", pb_port=int(sys.argv[1]))
maps = client.bucket_type("maps")


def plain(value):
    if isinstance(value, dict):
        return {name: plain(inner) for (name, _), inner in value.items()}
    return sorted(value) if isinstance(value, frozenset) else value


def read(bucket, key):
    return plain(Map(bucket, key).reload().value)


def update(bucket, key, text, members):
    root = Map(bucket, key)
    root.counters["visits"].increment(1)
    inner = root.maps["outer"].maps["inner"]
    inner.registers["text"].assign(str(text))
    for member in members:
        inner.sets["members"].add(str(member))
    root.store()


def remove_inner(bucket, key):
    root = Map(bucket, key).reload()
    del root.maps["outer"].maps["inner"]
    root.store()


def delete(bucket, key):
    Map(bucket, key).delete()


functions = {one.__name__: one for one in (read, update, remove_inner, delete)}
for line in iter(sys.stdin.readline, ""):
    call = json.loads(line)
    try:
        bucket = maps.bucket(str(call[1]))
        answer = {"Ok": functions[call[0]](bucket, str(call[2]), *call[3:])}
    except Exception as error:  # noqa: BLE001 (the caller knows whether the server is gone)
        answer = {"Err": repr(error)}
    print(json.dumps(answer))
    sys.stdout.flush()
