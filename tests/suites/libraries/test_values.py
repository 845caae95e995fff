"""The mapping between values and fields, within and across the libraries."""

import json
import os
import subprocess
from dataclasses import asdict, dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from itertools import count
from uuid import UUID

import httpx
import pydantic
import pytest
from hypothesis import HealthCheck, assume, given, seed, settings
from hypothesis import strategies as st
from ombak import Ombak, add, field, increment, now, to_json
from servers import ROOT, run
from tagged import strict, tag, untag


@pytest.mark.both_stores
def test_python_follows_the_vectors(server):
    maps = Ombak(server.url).maps("vectors")
    for number, case in enumerate(json.loads((ROOT / "clients/vectors.json").read_text())["cases"]):
        maps.put(str(number), untag(case["value"]))
        item = maps.get(str(number))
        assert strict(item.raw["value"]) == strict(case["document"]), case["name"]
        assert strict(tag(item)) == strict(case["value"]), case["name"]


def test_both_libraries_write_back_every_digit_that_they_have_read(server):
    url = f"{server.url}/v1/types/maps/buckets/values/keys/k?document=true"
    value = '{"n":[0.10000000000000000000001,1e399],"time":{"$time":"2030-01-31T12:00:00.123456789Z"}}'
    httpx.put(url, content=f'{{"value":{value}}}', headers={"Content-Type": "application/json"}).raise_for_status()
    maps = Ombak(server.url).maps("values")
    maps.put("k", maps.get("k"))
    script = """import { Ombak } from "ombak";
        const maps = new Ombak(process.argv[1]).maps("values");
        await maps.put("k", (await maps.get("k")).value);"""
    run("node", "--input-type=module", "-e", script, server.url)
    assert value in httpx.get(url).text


class State(Enum):
    OPEN = "open"


@dataclass
class Line:
    price: Decimal
    id: UUID


@dataclass
class Order:
    state: State
    day: date
    lines: list[Line]
    paid: datetime | None = None


def test_python_stores_its_own_types_and_reads_them_into_a_model(server):
    db = Ombak(server.url)
    order = Order(State.OPEN, date(1990, 1, 31), [Line(Decimal("0.1000000000000000000001"), UUID(int=7))])
    orders = db.maps("b", model=Order)
    orders.put("k", order)
    assert orders.get("k").value == order
    assert isinstance(orders.update_and_get("k", {"paid": now()}).value.paid, datetime)
    model = pydantic.create_model("Model", state=State, day=date)
    assert db.maps("b", model=model).get("k").value == model(state=State.OPEN, day=order.day)
    db.maps("b").update("k", {"line": asdict(Line(increment(Decimal("0.1")), UUID(int=0))), "day": 5})
    assert db.maps("b").get("k")["line"]["price"] == 0.1
    with pytest.raises(TypeError, match="does not fit"):
        orders.get("k")
    db.objects("b").put("k", order, indexes={"state_bin": State.OPEN})
    assert [item.value["day"] for item in db.objects("b").find("state_bin", "open")] == ["1990-01-31"]
    assert json.dumps({"tags": {"a"}}, default=to_json) == '{"tags": ["a"]}'


def test_a_pydantic_model_keeps_digits_and_aliases_and_no_put_drops_an_undeclared_name(server):
    class Part(pydantic.BaseModel):
        unit_price: Decimal = pydantic.Field(alias="unitPrice")

    class Kit(pydantic.BaseModel):
        parts: list[Part]

    db = Ombak(server.url)
    kits, kit = db.maps("b", model=Kit), Kit(parts=[Part(unitPrice=Decimal("0.1000000000000000000001"))])
    kits.put("k", kit)
    assert kits.get("k").value == kit
    kits.put("k", kits.get("k"))
    db.maps("b").update("k", {"parts": [{"unitPrice": 1, "note": "fragile"}]})
    with pytest.raises(ValueError, match="parts.0.note"):
        kits.put("k", kit, context=kits.get("k"))
    kits.put("k", kit, context=kits.get("k"), overwrite=True)
    assert kits.get("k").value == kit


NAMES = st.sampled_from(["a", "b", "a_map", "", "__proto__"]) | st.text().filter(lambda name: name[:1] != "$")
SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text()
VALUES = st.recursive(
    SCALARS | st.integers(-10**30, 10**30) | SCALARS.map(json.dumps) | st.lists(SCALARS).map(json.dumps),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(NAMES, inner, max_size=4), max_leaves=15)
OBJECTS = st.dictionaries(NAMES, VALUES, max_size=6)


def merged(old, new):
    if not isinstance(new, dict):
        return new
    assume(not isinstance(old, list))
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
            options = {"overwrite": True} if method == "put" else {}
            return maps.get(key) if method == "get" else getattr(maps, method)(key, value, **options)

        @seed(int(os.environ.get("OMBAK_TEST_SEED", "0")))
        @settings(max_examples=300, deadline=None, database=None, suppress_health_check=list(HealthCheck))
        @given(OBJECTS, OBJECTS, OBJECTS, st.permutations([python, typescript]))
        def check(first, second, third, libraries):
            one, other = libraries
            key = next(keys)
            both = merged(first, second)
            one("update", key, first)
            assert strict(other("get", key)) == strict(first)
            other("update", key, second)
            assert strict(one("get", key)) == strict(both)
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


def test_what_is_not_a_condition_never_counts_as_none(server):
    maps = Ombak(server.url).maps("guarded")
    maps.put("k", {"state": "closed", "in": {"n": 1}})
    for attempt in (lambda: field("state") == "open", lambda: maps.delete("k", require=False), lambda: maps.query(0)):
        with pytest.raises(TypeError, match="condition"):
            attempt()
    assert [item.key for item in maps.query(sort=[["in", "n"]]).items] == ["k"]
