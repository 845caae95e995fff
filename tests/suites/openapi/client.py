"""client.py URL : uses the client that openapi-python-client has generated. clients.sh runs it."""

import json
import pkgutil
import sys
from typing import Any

from ombak_client import Client
from ombak_client import models as m
from ombak_client.api import default
from ombak_client.api.default import (
    buckets,
    changes,
    count,
    delete,
    fields,
    get,
    get_many,
    index,
    keys,
    member,
    members,
    openapi,
    props,
    put,
    status,
    types,
    update,
    value,
    watch,
    write_many,
)
from ombak_client.types import Response

BUCKET = "python"
BINARY = m.Base64("/w==")
client = Client(sys.argv[1], raise_on_unexpected_status=True)


def equal(found: object, expected: object) -> None:
    assert found == expected, f"{found!r} is not {expected!r}"


def read[T](kind: type[T], response: Response[Any]) -> T:
    """The answer, which must have this class and all that the server has sent."""
    assert response.parsed is not None, response
    equal(response.parsed.to_dict(), json.loads(response.content))
    assert isinstance(response.parsed, kind), response
    return response.parsed


def done(response: Response[Any]) -> None:
    assert response.status_code == 204, response


def write(bucket_type: str, body: m.WriteMany) -> list[int]:
    equal(m.WriteMany.from_dict(body.to_dict()).to_dict(), body.to_dict())
    answer = read(m.Results, write_many.sync_detailed(bucket_type, BUCKET, client=client, body=body))
    return [result.status for result in answer.results]


def test_no_endpoint_is_left_out() -> None:
    paths = read(m.Document, openapi.sync_detailed(client=client))["paths"]
    names = {operation["operationId"] for path in paths.values() for operation in path.values()}
    equal({module.name for module in pkgutil.iter_modules(default.__path__)}, names)


def test_nested_map_and_its_parts() -> None:
    at = "maps", BUCKET, "ann"
    home = {"city_register": "Ubud", "rent_register": 9.5, "tags_set": {"add": [1, True, BINARY.to_dict()]}}
    updates = {"big_counter": 2**60, "vip_flag": True, "home_map": {"update": home}}
    done(update.sync_detailed(*at, client=client, body=m.MapUpdate.from_dict({"update": updates})))
    ann = read(m.MapObject, get.sync_detailed(*at, client=client))
    home = {"city_register": "Ubud", "rent_register": "9.5", "tags_set": ["1", "true", BINARY.to_dict()]}
    equal(ann.value.to_dict(), {"big_counter": str(2**60), "vip_flag": True, "home_map": home})
    equal(ann.value["home_map"]["city_register"], "Ubud")

    tags, city = ["home_map", "tags_set"], ["home_map", "city_register"]
    equal(read(m.MapValue, value.sync_detailed(*at, client=client, field=["home_map"])).value.to_dict(), home)
    equal(read(m.RegisterValue, value.sync_detailed(*at, client=client, field=city)).value, "Ubud")
    equal(read(m.FlagValue, value.sync_detailed(*at, client=client, field=["vip_flag"])).value, True)
    equal(len(read(m.Fields, fields.sync_detailed(*at, client=client)).fields), 3)
    equal(read(m.Members, members.sync_detailed(*at, client=client, field=tags)).members, ["1", "true", BINARY])
    equal(read(m.Member, member.sync_detailed(*at, "1", client=client, field=tags)).member, "1")
    equal(read(m.Count, count.sync_detailed(*at, client=client, field=tags)).count, 3)
    assert b"Ubud" in watch.sync_detailed(*at, client=client, events=1).content

    remove = m.MapUpdate(remove=["home_map", "big_counter"], context=ann.context)
    left = read(m.MapObject, update.sync_detailed(*at, client=client, body=remove, return_body=True))
    equal(left.value.to_dict(), {"vip_flag": True})
    # An old context spares the map.
    done(delete.sync_detailed(*at, client=client, body=m.Delete(context=ann.context)))
    equal(read(m.MapObject, get.sync_detailed(*at, client=client)).value, left.value)
    done(delete.sync_detailed(*at, client=client))
    equal(read(m.Problem, get.sync_detailed(*at, client=client)).code, "not_found")


def test_other_data_types() -> None:
    for change in (10, "20", m.Step.INCREMENT, m.IncrementUpdate(5), m.DecrementUpdate(2)):
        done(update.sync_detailed("counters", BUCKET, "k", client=client, body=change))
    equal(write("counters", m.WriteMany([m.IncrementWrite(9, "k"), m.DecrementWrite(1, "k")])), [204, 204])
    for name in ("sets", "gsets", "hlls"):
        done(update.sync_detailed(name, BUCKET, "k", client=client, body=m.SetUpdate(add=[1, BINARY])))
        equal(write(name, m.WriteMany([m.SetWrite("k", add="a", update=m.SetOperation(add=True))])), [204])
    added = ["1", "a", "true", BINARY]
    cases: list[tuple[str, type[Any], type[Any], type[Any], object]] = [
        ("counters", m.CounterObject, m.CounterValue, m.CounterItem, 42),
        ("sets", m.SetObject, m.SetValue, m.SetItem, added),
        ("gsets", m.GsetObject, m.GsetValue, m.GsetItem, added),
        ("hlls", m.HllObject, m.HllValue, m.HllItem, 4),
    ]
    for name, whole, part, item, expected in cases:
        equal(read(whole, get.sync_detailed(name, BUCKET, "k", client=client)).value, expected)
        equal(read(part, value.sync_detailed(name, BUCKET, "k", client=client)).value, expected)
        page = read(m.Keys, keys.sync_detailed(name, BUCKET, client=client, prefix="k", values=True, etags=True))
        equal([type(found) for found in page.objects or []], [item])


def test_object() -> None:
    at = "default", BUCKET, "note"
    for content in ("hello", BINARY):
        body = m.Put(value=content, content_type="text/plain", meta=[["by", BINARY]], links=[["b", "k", "t"]])
        done(put.sync_detailed(*at, client=client, body=body))
        [sibling] = read(m.PlainObject, get.sync_detailed(*at, client=client)).siblings
        equal((sibling.value, sibling.content_type, sibling.meta), (content, "text/plain", [["by", BINARY]]))
        done(put.sync_detailed(*at, client=client, body=m.Put.from_dict(sibling.to_dict())))


def test_json_documents() -> None:
    at = "default", BUCKET, "document"
    for document in ({"name": "Ann", "base64": "no", "pets": [{"age": None}]}, [1, {"a": 2}], 1.5, False):
        for body in (m.Put(json=document), m.Put.from_dict({"value": document})):
            done(put.sync_detailed(*at, client=client, body=body))
            equal(read(m.PlainObject, get.sync_detailed(*at, client=client, json=True)).siblings[0].json, document)


def test_conditions() -> None:
    at, body = ("default", BUCKET, "lock"), m.Put(value="mine")
    tag = put.sync_detailed(*at, client=client, body=body, if_none_match="*", return_body=True).headers["ETag"]
    equal(get.sync_detailed(*at, client=client, if_none_match=tag).status_code, 304)
    done(put.sync_detailed(*at, client=client, body=body, if_match=tag))
    equal(read(m.Problem, delete.sync_detailed(*at, client=client, if_match=tag)).code, "precondition_failed")


def test_idempotency_key() -> None:
    at = "counters", BUCKET, "once"
    for _ in range(2):
        done(update.sync_detailed(*at, client=client, body=5, idempotency_key="order-1"))
    equal(read(m.CounterObject, get.sync_detailed(*at, client=client)).value, 5)


def test_batches() -> None:
    one = m.FieldUpdates.from_dict({"n_counter": 1})
    once, refused = m.MapWrite(BINARY, update=one, idempotency_key="1"), m.MapWrite("gone", update=one, if_match="*")
    large = m.MapWrite("large", update=m.FieldUpdates.from_dict({"text_register": "x" * 2000}))
    batch = m.WriteMany([once, once, large, m.MapWrite("gone", update=one), m.DeleteWrite(True, "gone"), refused])
    equal(write("maps", batch), [204] * 5 + [412])
    asked = m.GetMany([BINARY, "gone", "large"])
    answer = get_many.sync_detailed("maps", BUCKET, client=client, body=asked, etags=True, value_bytes_max=1000)
    found, *others = read(m.Objects, answer).objects
    assert isinstance(found, m.MapItem) and found.etag
    equal((found.key, found.value["n_counter"]), (BINARY, 1))
    equal(others, [m.MissingItem(key="gone", type_=None), m.LargeItem(key="large", type_=m.ObjectType.MAP, too_large=True)])
    # No request damages an object.
    problem = {"title": "Conflict", "status": 409, "code": "conflict", "detail": ""}
    failed = m.Objects.from_dict({"objects": [{"key": "k", "error": problem}]})
    equal(failed.objects, [m.FailedItem(key="k", error=m.Problem.from_dict(problem))])


def test_index_query() -> None:
    people = m.WriteMany([m.PutWrite(f"p{age}", json={"age": age}, indexes=[["age_int", age]]) for age in (9, 31, 40)])
    equal(write("default", people), [204] * 3)
    at = "default", BUCKET, "age_int"
    page = read(m.Hits, index.sync_detailed(*at, client=client, from_="18", to="65", limit=1, values=True, json=True))
    assert page.next_ and page.objects and isinstance(page.objects[0], m.PlainItem)
    equal((page.keys, page.terms, page.objects[0].siblings[0].json), (["p31"], ["31"], {"age": 31}))
    page = read(m.Hits, index.sync_detailed(*at, client=client, from_="18", to="65", after=page.next_))
    equal((page.keys, page.next_), (["p40"], None))


def test_change_feed() -> None:
    at = "maps", "feed"
    done(update.sync_detailed(*at, "py", client=client, body=m.MapUpdate.from_dict({"update": {"n_counter": 1}})))
    page = read(m.ChangePage, changes.sync_detailed(*at, client=client, prefix="py", values=True))
    assert isinstance(page.changes[0], m.MapChange)
    equal(page.changes[0].value["n_counter"], 1)
    done(delete.sync_detailed(*at, "py", client=client))
    for values, change in ((False, m.KeyChange(key="py", deleted=True)), (True, m.MissingChange(key="py", deleted=True, type_=None))):
        answer = changes.sync_detailed(*at, client=client, prefix="py", since=page.next_, wait_ms=60000, values=values)
        equal(read(m.ChangePage, answer).changes, [change])


def test_server_and_buckets() -> None:
    assert read(m.Status, status.sync_detailed(client=client)).resources.connections
    assert "map" in [found.datatype for found in read(m.Types, types.sync_detailed(client=client)).types]
    assert BUCKET in read(m.Buckets, buckets.sync_detailed("maps", client=client)).buckets
    equal(read(m.Props, props.sync_detailed("maps", BUCKET, client=client)).props["datatype"], "map")


tests = [test for name, test in globals().items() if name.startswith("test_")]
for test in tests:
    test()
print(f"openapi-python-client: {len(tests)} passed, 0 failed")
