"""Concurrent calls of the Python library share requests. checks.mjs has the same tests for TypeScript."""

import asyncio
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from ombak import AsyncOmbak, NotApplied, Ombak, increment
from servers import PATIENCE


@pytest.fixture(autouse=True)
def two_calls_suffice(monkeypatch):
    monkeypatch.setattr("ombak._combiner._CALLS_MIN", 2)


def together(call, keys):
    async def gather():
        return await asyncio.gather(*map(call, keys), return_exceptions=True)

    return asyncio.run(gather())


def shared_routes(proxy):
    routes = []
    proxy.fault = lambda _, data: routes.extend(re.findall(rb"POST \S*/b/(write|get)", data))
    return routes


@pytest.mark.both_stores
def test_each_call_gets_the_result_that_it_would_get_alone(proxy):
    alone = Ombak(proxy.url).maps("b")
    alone.put("text", {"n": "a"})
    alone.put("large", {"text": "x" * 100_000})
    routes = shared_routes(proxy)
    maps = AsyncOmbak(proxy.url).maps("b")
    keys = [*map(str, range(50)), "\udcff"]
    *results, error = together(lambda key: maps.update(key, {"n": increment(len(key))}), [*keys, "text"])
    with pytest.raises(NotApplied) as expected:
        alone.update("text", {"n": increment()})
    assert (results, repr(error), error.code) == ([None] * 51, repr(expected.value), "wrong_type")
    *items, missing = together(maps.get, [*keys, "large", "missing"])
    assert routes == [b"write", b"write", b"get", b"get"]
    assert ([item["n"] for item in items[:-1]], missing) == (list(map(len, keys)), None)
    assert [item.raw for item in items] == [alone.get(key).raw for key in [*keys, "large"]]


def test_threads_get_their_own_results(server):
    counters = Ombak(server.url).counters("b")

    def count(step):
        for total in range(step, 100 * step, step):
            counters.update(str(step), increment(step))
            assert counters.get(str(step)).value == total

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(count, range(1, 17)))


@pytest.mark.both_stores
def test_the_writes_of_a_lost_request_are_applied_once(proxy):
    retries = []
    db = AsyncOmbak(proxy.url, on_retry=retries.append)
    proxy.fault = lambda _, data: "close" if b'{"results"' in data else None
    for write in [lambda _: db.counters("b").update("k", increment()), lambda key: db.objects("b").put(key, 1),
                  lambda key: db.maps("b").put(key, {"n": 1}, overwrite=True), db.maps("b").delete]:
        assert together(write, "abcd") == [None] * 4
    assert (asyncio.run(db.counters("b").get("k")).value, len(retries)) == (4, 12)


@pytest.mark.both_stores
@pytest.mark.parametrize(("field", "context"), [("text", None), ("n", "AAAA")])
def test_a_rejected_write_keeps_its_error_if_its_lost_request_had_a_later_write_to_its_key(proxy, field, context):
    alone = Ombak(proxy.url).maps("b")
    alone.put("k", {"text": "a", "n": 0})
    with pytest.raises(NotApplied) as expected:
        alone.update("k", {field: increment()}, context=context)
    retries = []
    maps = AsyncOmbak(proxy.url, on_retry=retries.append).maps("b")
    proxy.fault = lambda _, data: "close" if b'{"results"' in data else None
    calls = [("n", None), (field, context), ("n", None)]
    first, error, last = together(lambda call: maps.update("k", {call[0]: increment()}, context=call[1]), calls)
    assert (first, type(error), error.code, last) == (None, NotApplied, expected.value.code, None)
    assert (alone.get("k")["n"], len(retries)) == (2, 2)


def test_calls_continue_alone_if_their_request_is_refused(start):
    maps = AsyncOmbak(start(frame_size_bytes_max=50_000).url).maps("b")
    keys = list(map(str, range(30)))
    assert together(lambda key: maps.update(key, {"key": key, "text": "x" * 4000}), keys) == [None] * 30
    assert [item["key"] for item in together(maps.get, keys)] == keys


@pytest.mark.parametrize("is_sent", [False, True])
def test_cancelling_the_call_that_sends_a_request_fails_no_other_call(proxy, is_sent):
    is_applied = threading.Event()
    proxy.fault = lambda _, data: is_applied.set() or "ignore" if b'{"results"' in data else None
    counters = AsyncOmbak(proxy.url).counters("b")

    async def cancel():
        lone, sender, *others = [asyncio.create_task(counters.update(key, increment())) for key in "abcd"]
        await (asyncio.to_thread(is_applied.wait, PATIENCE) if is_sent else asyncio.sleep(0))
        sender.cancel()
        await asyncio.gather(lone, *others)
        return [item and item.value for item in await counters.get_many(list("abcd"))]

    assert asyncio.run(cancel()) == [1, 1 if is_sent else None, 1, 1]
