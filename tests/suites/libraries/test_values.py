"""The mapping between values and fields, within and across the libraries."""

import json
import os
import subprocess
from itertools import count

import httpx
import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st
from ombak import Ombak, add, increment
from servers import ROOT, run
from tagged import strict, tag, untag


@pytest.mark.both_stores
def test_python_follows_the_vectors(server):
    maps = Ombak(server.url).maps("vectors")
    for number, case in enumerate(json.loads((ROOT / "clients/vectors.json").read_text())["cases"]):
        key = str(number)
        if "stored" in case:
            url = f"{server.url}/v1/types/maps/buckets/vectors/keys/{key}"
            httpx.put(url, json={"value": case["stored"]}).raise_for_status()
        if "update" in case:
            maps.update(key, untag(case["update"]))
        if "edit" in case:
            item = maps.get(key)
            item.update(untag(case["edit"]))
            maps.put(key, item)
        item = maps.get(key)
        assert strict(item.raw["value"]) == strict(case["fields"]), case["name"]
        assert strict(tag(item)) == strict(case["value"]), case["name"]


NAMES = st.sampled_from(["a", "b", "a_map", "", "__proto__"]) | st.text().filter(lambda name: name[:1] != "$")
SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text()
VALUES = st.recursive(
    SCALARS | st.integers(-10**30, 10**30) | SCALARS.map(json.dumps) | st.lists(SCALARS).map(json.dumps),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(NAMES, inner, max_size=4), max_leaves=15)
OBJECTS = st.dictionaries(NAMES, VALUES, max_size=6)


def merged(old, new):
    if not isinstance(new, dict):
        return new
    old = old if isinstance(old, dict) else {}
    return old | {name: merged(old.get(name), value) for name, value in new.items()}


def test_each_library_reads_the_json_that_the_other_has_written(server):
    maps = Ombak(server.url).maps("values")
    keys = map(str, count())
    with subprocess.Popen(["node", "bridge.mjs", server.url], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:

        def typescript(method, key, value=None):
            node.stdin.write(json.dumps([method, key, tag(value)]).encode() + b"\n")
            node.stdin.flush()
            return untag(json.loads(node.stdout.readline()))

        def python(method, key, value=None):
            return maps.get(key) if method == "get" else getattr(maps, method)(key, value)

        @seed(int(os.environ.get("OMBAK_TEST_SEED", "0")))
        @settings(max_examples=300, deadline=None, database=None, suppress_health_check=list(HealthCheck))
        @given(OBJECTS, OBJECTS, OBJECTS, st.permutations([python, typescript]))
        def check(first, second, third, libraries):
            one, other = libraries
            key = next(keys)
            one("update", key, first)
            assert strict(other("get", key)) == strict(first)
            other("update", key, second)
            assert strict(one("get", key)) == strict(merged(first, second))
            one("put", key, third)
            assert strict(other("get", key)) == strict(third)

        check()


RIAK = """
import sys
from riak import RiakClient
bucket = RiakClient(protocol="pbc", host="127.0.0.1", pb_port=int(sys.argv[1])).bucket_type("maps").bucket("values")
for key in ["python", "typescript"]:
    it = bucket.get(key)
    print(" ".join([it.registers["name"].value, it.maps["home"].registers["zip"].value, str(it.counters["n"].value)]
                   + sorted(it.sets["tags"].value)))
    it.counters["n"].increment(1)
    it.registers["name"].assign("Bob")
    it.store()
"""


def test_bashos_client_shares_strings_counters_and_sets(server):
    maps = Ombak(server.url).maps("values")
    strings = {"name": "Ann", "home": {"zip": "80571"}}
    maps.update("python", strings | {"n": increment(3), "tags": add("a", "b")})
    line = json.dumps(["update", "typescript", strings | {"n": {"$increment": 3}, "tags": {"$add": ["a", "b"]}}])
    run("node", "bridge.mjs", server.url, input=line)
    assert run(os.environ["CLIENT_PYTHON"], "-c", RIAK, str(server.ports["Riak clients"])) == "Ann 80571 3 a b\n" * 2
    assert list(maps.items()) == [{"name": "Bob", "home": {"zip": "80571"}, "n": 4, "tags": {"a", "b"}}] * 2
