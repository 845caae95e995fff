# soak_maps.py PORT : writes and reads nested maps for tests/server/grpc/soak, with the
# unmodified PyPI package "riak" 2.7.0 (Python 2.7 or 3.6). Each line of input is a
# call in JSON, [FUNCTION, KEY, ...]. The answer is {"Ok": RESULT} or {"Err": TEXT}.
import json
import sys

from riak.client import RiakClient
from riak.datatypes import Map

client = RiakClient(protocol="pbc", host="127.0.0.1", pb_port=int(sys.argv[1]))
bucket = client.bucket_type("maps").bucket("python")


def plain(value):
    if isinstance(value, dict):
        return {name: plain(inner) for (name, _), inner in value.items()}
    return sorted(value) if isinstance(value, frozenset) else value


def read(key):
    return plain(Map(bucket, key).reload().value)


def update(key, text, members):
    root = Map(bucket, key)
    root.counters["visits"].increment(1)
    inner = root.maps["outer"].maps["inner"]
    inner.registers["text"].assign(str(text))
    for member in members:
        inner.sets["members"].add(str(member))
    root.store()


def remove_inner(key):
    root = Map(bucket, key).reload()
    del root.maps["outer"].maps["inner"]
    root.store()


def delete(key):
    Map(bucket, key).delete()


functions = {one.__name__: one for one in (read, update, remove_inner, delete)}
for line in iter(sys.stdin.readline, ""):
    call = json.loads(line)
    try:
        answer = {"Ok": functions[call[0]](str(call[1]), *call[2:])}
    except Exception as error:  # noqa: BLE001 (the caller knows whether the server is gone)
        answer = {"Err": repr(error)}
    print(json.dumps(answer))
    sys.stdout.flush()
