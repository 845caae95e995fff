"""The Python library. Each test runs with the blocking client and with the async one."""

import asyncio
import inspect
import multiprocessing
import socket
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta

import ombak
import pytest
from ombak import (
    add,
    append,
    exists,
    field,
    increment,
    missing,
    remove,
    unchanged,
    unset,
)
from servers import IS_CASSANDRA, Nginx


class Blocked:
    """Presents an async client or bucket as a blocking one."""

    def __init__(self, inner, loop):
        self.inner = inner
        self.loop = loop

    def __getattr__(self, name):
        def call(*arguments, **options):
            result = getattr(self.inner, name)(*arguments, **options)
            if inspect.isasyncgen(result):
                return self.iterate(result)
            if inspect.iscoroutine(result):
                return self.loop.run_until_complete(result)
            return Blocked(result, self.loop) if hasattr(result, "get_many") else result

        return call

    def iterate(self, items):
        async def step():
            return await anext(items, self)

        while (item := self.loop.run_until_complete(step())) is not self:
            yield item


@pytest.fixture(params=["blocking", "async"])
def connect(request):
    loop = asyncio.new_event_loop()
    clients = []

    def connect(urls, **options):
        is_async = request.param == "async"
        clients.append(Blocked(ombak.AsyncOmbak(urls, **options), loop) if is_async else ombak.Ombak(urls, **options))
        return clients[-1]

    yield connect
    loop.run_until_complete(loop.shutdown_asyncgens())
    for client in clients:
        client.close()
    loop.close()


@pytest.fixture(params=["direct", "nginx"])
def db(request, connect, server, tmp_path):
    with Nginx(server, tmp_path) if request.param == "nginx" else nullcontext(server) as front:
        yield connect(front.url)


@pytest.mark.both_stores
def test_a_query_pages_and_a_live_query_follows_its_result(db):
    maps = db.maps("b")
    maps.configure(indexes={"n": {"fields": ["shop", "in.n"]}}, changes_retention_ms="1h")
    db.batch([maps.prepare_update(f"{n:04}", {"shop": n % 2, "in": {"n": -n}}) for n in range(2400)])
    odd = field("shop").equals(1)
    first = maps.query(odd, sort="in.n", limit=1100, count=True)
    rest = maps.query([odd], sort=["in.n"], limit=1100, after=first.next)
    assert (first.count, len(first.items), rest.next, rest.count) == (1200, 1100, None, None)
    assert [item.key for item in first.items + rest.items] == list(maps.keys(reverse=True))[::2]
    with pytest.raises(TypeError, match="field"):
        maps.query(exists())
    live = maps.live_query(odd, sort="in.n", reverse=True, limit=2)
    page = next(live)
    # Cassandra's feed lags, so it can still report the batch.
    if IS_CASSANDRA and not page.caught_up:
        page = next(live)
    assert ([item.key for item in page.items], page.caught_up) == (["0001", "0003"], True)
    maps.update("0002", {"other": 1})
    maps.delete("0001")
    assert [item.key for item in next(live).items] == ["0003", "0005"]


def test_a_live_query_reports_that_a_second_page_has_appeared(db):
    maps = db.maps("b")
    maps.configure(changes_retention_ms="1h")
    maps.update("a", {"n": 1})
    live = maps.live_query(sort="n", limit=1)
    assert next(live).next is None
    maps.update("b", {"n": 2})
    assert next(live).next is not None


def test_a_context_limits_removals_and_guards_a_put(db):
    maps = db.maps("b")
    read = maps.update_and_get("k", {"tags": add("a", "b"), "note": "old"})
    maps.update("k", {"tags": add("a"), "note": "new"})
    maps.update("k", {"tags": remove("a", "b"), "note": unset()}, context=read)
    maps.delete("k", context=read.context)
    with pytest.raises(ombak.ConditionFailed):
        maps.put("k", read)
    with pytest.raises(ombak.ConditionFailed):
        maps.put("k", {}, context=None)
    with pytest.raises(ValueError, match="belongs to"):
        db.maps("other").update("k", {}, context=read)
    with pytest.raises(ombak.NotApplied, match="cannot assign"):
        maps.update("k", {"a": {"n": 1}}, context=read)
    with pytest.raises(TypeError, match="use put"):
        maps.update("k", read)
    db.maps("archive").put("k", read)
    with pytest.raises(ombak.ConditionFailed, match="overwrite=True"):
        db.maps("archive").put("k", {**read, "note": "copied"})
    db.maps("archive").put("k", read, overwrite=True)
    assert maps.get("k") == {"tags": {"a"}, "note": "new"}
    maps.put("copy", read)
    maps.delete("k")
    assert maps.get_many(["k", "copy"]) == [None, read]


def test_conditions(db):
    maps = db.maps("b")
    item = maps.update_and_get("k", {"n": increment(2), "a": {"x": 2.0}, "s": "7", "f": True, "tags": {"t"}})
    number = field("a", "x")
    holding = [field("n").equals(2), field("none").at_most(0), number.equals(2), number.at_least(1.5),
               field("s").equals("7"), field("f").equals(True), field("tags").contains("t"), field("tags").lacks("u"),
               field("none").missing(), field("a.x").exists(), field("s").not_equals(7), number.one_of(1, 2),
               number.one_of([1, 2]), number.greater_than(1), number.less_than(3), unchanged(item)]
    maps.update("k", {}, require=holding)
    failing = {
        "n at_least 3": field("n").at_least(3), "a.x at_most 1.5": number.at_most(1.5),
        "f equals": field("f").equals("x"), "s lacks": field("s").lacks("u"),
        "s equals true": field("s").equals(True), "a exists false": field("a").missing(),
    }
    for message, condition in [*failing.items(), (None, unchanged(item)), (None, missing())]:
        with pytest.raises(ombak.ConditionFailed, match=message):
            maps.delete("k", require=[field("none").missing(), condition])
    with pytest.raises(ombak.ConditionFailed):
        maps.update("other", {"a": 1}, require=exists())
    assert list(maps.keys()) == ["k"]
    with pytest.raises(TypeError, match="pass a list"):
        _ = exists() and missing()


@pytest.mark.both_stores
def test_a_condition_fails_for_a_value_of_another_type(db, server):
    maps = db.maps("b")
    values = {"zero": 0, "counter": increment(0), "false": False, "set": {"a"}, "map": {"a": 1}, "null": None,
              "text": "null", "digits": "0", "list": []}
    maps.update("k", values)
    cases = [("at_most", 0, ["zero", "counter", "null"]), ("equals", False, ["false"]), ("equals", None, ["null"]),
             ("lacks", "b", ["set", "list"])]
    for test, operand, holding in cases:
        for name in values:
            with nullcontext() if name in holding else pytest.raises(ombak.ConditionFailed, match=f"{name} {test}"):
                maps.update("k", {}, require=getattr(field(name), test)(operand))
    maps.update("k", {}, require=[field("zero").equals(0)] * 20)
    server.ombak("update", "maps/b", "k", '{"update": {"digits_register": "none"}}')
    assert maps.update_and_get("k", {}, require=field("digits").equals("none"))["digits"] == "none"


@pytest.mark.both_stores
def test_a_condition_sees_an_assigned_number_with_its_increments(db):
    maps = db.maps("b")
    for credit in [70, 60.5]:
        maps.update("k", {"credit": credit})
        for _ in range(2):
            maps.update("k", {"credit": increment(-30)}, require=field("credit").at_least(30))
        with pytest.raises(ombak.ConditionFailed):
            maps.update("k", {"credit": increment(-30)}, require=field("credit").at_least(30))
        assert maps.update_and_get("k", {}, require=field("credit").equals(credit - 60)) == {"credit": credit - 60}


def test_forked_processes_and_event_loops_have_their_own_connections(proxy):
    maps = ombak.Ombak(proxy.url).maps("b")
    maps.get("k")
    child = multiprocessing.get_context("fork").Process(target=maps.update, args=["k", {"n": 1}])
    child.start()
    child.join()
    assert (maps.get("k"), len(proxy.clients)) == ({"n": 1}, 2)
    counters = ombak.AsyncOmbak(proxy.url).counters("b")
    assert [asyncio.run(counters.update_and_get("k", increment())).value for _ in range(2)] == [1, 2]


def test_counters_and_sets(db):
    counters = db.counters("b")
    assert counters.update_and_get("k", increment(2**60)).value == 2**60
    with pytest.raises(ombak.ConditionFailed):
        counters.update("k", increment(), require=field().at_most(0))
    with pytest.raises(ombak.ConditionFailed):
        counters.update("k", increment(), require=field().missing())
    sets = db.sets("b")
    assert sets.update_and_get("k", remove("a")) is None
    assert sets.update_and_get("k", add("a", "b").remove("b", "c")).value == {"a"}
    assert db.sets("b", type="gsets").update_and_get("k", add("a")).value == {"a"}
    with pytest.raises(ombak.NotApplied, match="has the type set"):
        db.maps("b", type="sets").get("k")


def test_plain_objects_never_hide_siblings(db):
    objects = db.objects("b")
    objects.configure(allow_mult=True)
    objects.put("k", {"n": 2**70}, meta={"by": "ann"}, indexes={"age_int": 31, "tag_bin": ["a", "b"]})
    assert [item.value for item in objects.find("age_int", 18, 65)] == [{"n": 2**70}]
    assert next(objects.find("tag_bin", "b")).siblings[0].meta == {"by": "ann"}
    objects.put("k", {"n": 2**70}, context=objects.get("k"))
    assert next(objects.find("age_int", 31)).siblings[0].meta == {"by": "ann"}
    objects.put("k", b"\xff")
    objects.put("k", "1", content_type="text/plain")
    item = objects.get("k")
    values = {sibling.content_type: sibling.value for sibling in item.siblings}
    assert values == {"application/json": {"n": 2**70}, "application/octet-stream": b"\xff", "text/plain": "1"}
    with pytest.raises(ombak.SiblingsError):
        _ = item.value
    objects.put("k", None, context=item)
    assert objects.get("k").value is None


def test_transactions(db):
    accounts = db.maps("accounts")
    accounts.update("ann", {"balance": increment(50)})
    transfer = [
        db.objects("log").prepare_put("1", "paid"),
        accounts.prepare_update("ann", {"balance": increment(-30)}, require=field("balance").at_least(30)),
        accounts.prepare_update("bob", {"balance": increment(30)}),
        accounts.prepare_check("frozen", require=missing()),
    ]
    for _ in range(2):
        db.transaction(transfer, idempotency_key="order-17")
    with pytest.raises(ombak.ConditionFailed, match="balance at_least 30") as failed:
        db.transaction(transfer)
    assert failed.value.entry == 1
    assert accounts.get_many(["ann", "bob", "frozen"], atomic=True) == [{"balance": 20}, {"balance": 30}, None]
    ann = accounts.get("ann")
    accounts.update("ann", {"name": "Ann"})
    with pytest.raises(ombak.ConditionFailed):
        db.transaction([accounts.prepare_delete("ann", context=ann), transfer[2]])
    accounts.update("ann", {"credit": 0.1 + 0.2 - 0.3})
    accounts.update("ann", {"credit": increment(2_000_000)})
    accounts.update("ann", {"paid": True}, require=[field("credit").at_least(1), field("credit").at_most(1e300)])


def test_batches_and_listings_have_any_size_and_any_keys(db):
    maps = db.maps("a/b ?")
    keys = sorted([*map(str, range(1100)), ".", "..", "base64:eA==", "a/b%2F +&;#", "é"]) + ["\udcff"]
    writes = [maps.prepare_update(key, {"n": increment()}) for key in keys]
    with pytest.raises(ombak.BatchError) as failed:
        db.batch([*writes, db.maps("b").prepare_delete("k", require=exists()), writes[0]])
    assert [type(error) for error in failed.value.errors if error] == [ombak.ConditionFailed]
    assert failed.value.errors[-2]
    assert list(maps.keys()) == [item.key for item in maps.items()] == keys
    assert [item["n"] for item in maps.get_many(keys)] == [2] + [1] * (len(keys) - 1)
    assert all(maps.get(key) for key in keys if not key.isdigit())
    assert list(maps.keys(prefix="a/b%2F +&")) == ["a/b%2F +&;#"]


def test_a_batch_shares_requests_between_repeated_keys_and_alternating_buckets(connect, proxy):
    requests = []
    db = connect(proxy.url)
    proxy.fault = lambda direction, data: requests.append(data) if data.startswith(b"POST ") else None
    writes = [db.maps("ab"[n % 2]).prepare_update("k", {"seen": append(n), "last": n}) for n in range(300)]
    writes[7] = db.maps("b").prepare_delete("k", require=field("last").equals(0))
    with pytest.raises(ombak.BatchError) as failed:
        db.batch(writes)
    assert [at for at, error in enumerate(failed.value.errors) if error] == [7]
    assert len(requests) == 4
    assert db.maps("a").get("k") == {"seen": list(range(0, 300, 2)), "last": 298}


def test_deadlines_and_search(db):
    maps = db.maps("b")
    db.create_index("people")
    maps.configure(expire_at_field="ends", expire_after_ms=timedelta(hours=1), search_index="people")
    assert {"expire_at_field": "ends", "expire_after_ms": 3600000}.items() <= maps.properties().items()
    end = datetime(2099, 1, 31, tzinfo=UTC)
    assert maps.update_and_get("ann", {"ends": end, "zip": "80571"}).expires_at == end
    assert maps.update_and_get("bob", {"ends": end.replace(year=2002), "zip": "80571"}) is None
    for error, unset_time in [(ombak.NotApplied, end.replace(year=1970)), (ValueError, end.replace(tzinfo=None))]:
        with pytest.raises(error):
            maps.update("ann", {"ends": unset_time})
    assert db.search("people", "zip_register:80571", consistent=True).total == 1
    page = db.search("people", "zip:80571", facets=["zip"])
    assert [(hit.key, hit.item["zip"]) for hit in page.hits] == [("ann", "80571")]
    assert page.facets == {"zip": [("80571", 1)]}
    with pytest.raises(ombak.NotApplied, match="parentheses"):
        db.search("people", "zip:1 AND zip:2 OR zip:3")
    assert db.search("people", "zap:1").warnings
    assert [db.search("people", words=text).total for text in ["(80571", "x OR *:*"]] == [1, 0]
    with pytest.raises(ombak.NotApplied):
        maps.configure(expire_after="1h")
    maps.configure(search_index="_dont_index_")
    for _ in range(2):
        db.delete_index("people")


@pytest.mark.parametrize("value", [float("nan"), "\ud800", {1: 2}, {1}, [{"a"}], object()])
def test_a_value_that_cannot_be_stored_is_refused(value, server):
    maps = ombak.Ombak(server.url).maps("b")
    with pytest.raises((TypeError, ValueError, ombak.NotApplied)):
        maps.update("k", {"a": value})
    assert maps.get("k") is None


def test_operations_on_lists_and_objects(db):
    maps = db.maps("b")
    maps.put("k", {"tags": ["a", "b"], "card": {"number": 1, "name": "Ann"}, "n": 4.35})
    for wrong in [{"tags": add("c")}, {"tags": {"0": increment()}}, {"card.number": unset()}]:
        with pytest.raises(ombak.NotApplied):
            maps.update("k", wrong)
    changes = {"tags": ombak.append("c").remove("a"), "card": ombak.replace({"name": "Bo"}), "n": increment(-4)}
    assert maps.update_and_get("k", changes) == {"tags": ["b", "c"], "card": {"name": "Bo"}, "n": 0.35}


def test_an_outdated_context_never_overwrites_a_plain_object(db):
    objects = db.objects("b")
    objects.put("k", 1)
    old = objects.get("k")
    objects.put("k", 2, context=old)
    with pytest.raises(ombak.ConditionFailed):
        objects.put("k", 3, context=old)
    assert objects.get("k").value == 2


def test_a_used_idempotency_key_is_not_reported_as_not_applied(db):
    maps = db.maps("b")
    maps.update_and_get("k", {"paid": 1}, idempotency_key="payment")
    for amount, code in [(1, "applied"), (2, "idempotency_key_reused")]:
        with pytest.raises(ombak.OmbakError) as failed:
            maps.update_and_get("k", {"paid": amount}, idempotency_key="payment")
        assert (type(failed.value), failed.value.code) == (ombak.OmbakError, code)


def test_get_many_splits_a_response_that_is_too_large(connect, start):
    maps = connect(start(frame_size_bytes_max=100_000).url).maps("b")
    keys = list("abcdefgh")
    for key in keys:
        maps.put(key, {"text": key * 40_000})
    assert [item["text"][0] for item in maps.get_many(keys)] == keys
    with pytest.raises(ValueError, match="too long"):
        maps.get("é" * 20_000)


def test_a_lost_request_or_response_is_applied_once(connect, proxy):
    retries = []
    db = connect(proxy.url, timeout=15, on_retry=retries.append)
    maps = db.maps("b")
    write = maps.prepare_update("k", {"n": increment()})
    for direction in ["request", "response"]:
        for send in [lambda: maps.update("k", {"n": increment()}), lambda: db.batch([write, write]),
                     lambda: db.transaction([write])]:
            proxy.lose(direction, 2)
            send()
    proxy.lose("response", 1, "ignore")
    maps.update("k", {"n": increment()})
    assert maps.get("k") == {"n": 9}
    assert len(retries) >= 13


def test_a_refusal_is_final(db):
    maps = db.maps("b")
    for _ in range(2):
        with pytest.raises(ombak.ConditionFailed):
            maps.update("k", {"sold": True}, require=field("n").at_least(1), idempotency_key="sale")
        maps.update("k", {"n": increment()})


def test_a_lost_refusal_keeps_its_code(connect, proxy):
    db = connect(proxy.url)
    users, counters = db.maps("b"), db.counters("b")
    users.configure(indexes={"email": {"fields": ["email"], "unique": True}})
    users.update("ann", {"email": "taken"})
    counters.update("k", increment(2**63 - 1))
    for code, send in [("duplicate", lambda: users.update("bob", {"email": "taken"})),
                       ("duplicate", lambda: db.transaction([users.prepare_update("bob", {"email": "taken"})])),
                       ("conflict", lambda: counters.update("k", increment()))]:
        proxy.lose("response", 1)
        with pytest.raises(ombak.NotApplied) as failed:
            send()
        assert failed.value.code == code


def test_each_unfinished_write_of_a_batch_has_its_own_error(connect, start):
    db = connect(start(idempotency_keys_max="0").url, timeout=3)
    with pytest.raises(ombak.BatchError) as failed:
        db.batch([db.counters("b").prepare_update("k", increment()) for _ in range(2)])
    assert ["skipped" in str(error) for error in failed.value.errors] == [False, True]


def test_errors_tell_an_unknown_outcome_from_a_write_that_was_not_applied(connect, proxy):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        dead_url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(ombak.Unavailable):
            connect(dead_url, timeout=0.3).counters("b").update("k", increment())
        hasty = connect(proxy.url, timeout=1)
        proxy.lose("response", 1000)
        with pytest.raises(ombak.OutcomeUnknown) as unknown:
            hasty.counters("b").update("k", increment())
        with pytest.raises(ombak.BatchError) as failed:
            hasty.batch([hasty.counters(bucket).prepare_update("k", increment()) for bucket in "cdc"])
        kinds = [type(error) for error in failed.value.errors]
        assert kinds == [ombak.OutcomeUnknown, ombak.NotApplied, ombak.OutcomeUnknown]
        proxy.lose("response", 0)
        db = connect([dead_url, proxy.url])
        for bucket, error in zip("bcc", [unknown.value, *failed.value.errors[::2]], strict=True):
            db.counters(bucket).update("k", increment(), idempotency_key=error.idempotency_key)
        assert [db.counters(bucket).get("k").value for bucket in "bc"] == [1, 2]


def test_a_watch_reconnects_and_fetches_large_objects(connect, proxy, server):
    maps = connect(proxy.url).maps("b")
    states = maps.watch("k")
    assert next(states) is None
    maps.update("k", {"text": "a\u2028\n\nb"})
    assert next(filter(None, states)) == {"text": "a\u2028\n\nb"}
    server.kill()
    server.start()
    maps.update("k", {"large": "x" * 100_000})
    assert len(next(state for state in states if "large" in state)["large"]) == 100_000


def test_a_feed_resumes_and_reports_a_gap(db):
    maps = db.maps("b")
    maps.configure(changes_retention_ms="1h")
    maps.update("a", {"n": 1})
    tokens = []
    assert {change.key for change in maps.changes(follow=False, on_token=tokens.append)} == {"a"}
    maps.delete("a")
    assert [(change.key, change.item) for change in maps.changes(since=tokens[-1], follow=False)] == [("a", None)]
    maps.update("b", {"n": 2})
    for retention in [0, "1h"]:
        maps.configure(changes_retention_ms=retention)
    with pytest.raises(ombak.FeedGap):
        next(maps.changes(since=tokens[-1]))
    assert next(maps.changes(since=tokens[-1], on_gap=tokens.clear)).item == {"n": 2}
    assert not tokens
