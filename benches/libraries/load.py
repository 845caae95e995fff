"""load.py python|async ombak|valkey|postgres PORT WORKLOAD KEYS CALLERS SECONDS : calls a server through its library.

It uses the data of benches/load, and the statements of benches/postgres.sh in the folder $STATEMENTS. It prints the
number of calls, their rate after a warm-up, and the client's CPU time per call in microseconds.

Each call is a generator that yields what its library returns, and receives the result. So the blocking and the
asynchronous clients run the same code.
"""

import asyncio
import inspect
import json
import os
import sys
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from random import choice, getrandbits, randrange
from time import monotonic, process_time
from typing import Any, NoReturn

import ombak
import psycopg
import redis.asyncio

type Steps[R] = Generator[Any, Any, R]
type Update = tuple[str, str, str]
"""A key, a new name and a member."""

interface, server, port, workload = sys.argv[1:5]
key_count, callers, seconds = int(sys.argv[5]), int(sys.argv[6]), float(sys.argv[7])
is_async = interface == "async"
MEMBERS = [f"member-{number:012}" for number in range(10)]
LARGE_FIELDS = 10_000


def check(holds: bool) -> None:
    if not holds:
        raise ValueError(f"{server} has sent a wrong response in {workload}")


def refuse_retry(error: Exception) -> NoReturn:
    raise RuntimeError("a request has failed") from error


@cache
def ombak_client() -> Any:
    return (ombak.AsyncOmbak if is_async else ombak.Ombak)(f"http://127.0.0.1:{port}", on_retry=refuse_retry)


class Ombak:
    def connect(self) -> Steps[None]:
        self.db = yield ombak_client()
        self.maps, self.large, self.orders = map(self.db.maps, ["bench", "large", "orders"])

    def update(self, updates: list[Update]) -> Steps[None]:
        update = self.maps.update if workload == "map" else self.maps.prepare_update
        writes = [update(key, {"visits": ombak.increment(), "name": name, "active": True, "tags": ombak.add(member)})
                  for key, name, member in updates]
        yield writes[0] if workload == "map" else getattr(self.db, workload)(writes)

    def fetch(self, keys: list[str]) -> Steps[list[Any]]:
        return (yield self.maps.get_many(keys)) if len(keys) > 1 else [(yield self.maps.get(keys[0]))]

    def fetch_all(self) -> Steps[list[Any]]:
        return list((yield self.maps.items()))

    def update_large(self, key: str, fields: dict[str, str]) -> Steps[None]:
        yield self.large.update(key, fields)

    def fetch_large(self, key: str) -> Steps[Any]:
        return (yield self.large.get(key))

    def query(self, customer: str) -> Steps[list[Any]]:
        page = yield self.orders.query(ombak.field("customer").equals(customer), sort="placed", reverse=True, limit=20)
        return list(page.items)


class Valkey:
    def connect(self) -> Steps[None]:
        kind = redis.asyncio.Redis if is_async else redis.Redis
        self.db: Any = yield kind(host="127.0.0.1", port=int(port), decode_responses=True)

    def update(self, updates: list[Update]) -> Steps[None]:
        multi = self.db.pipeline()
        for key, name, member in updates:
            multi.hincrby(f"map:{key}", "visits").hset(f"map:{key}", mapping={"name": name, "active": 1})
            multi.sadd(f"tags:{key}", member)
        yield multi.execute()

    def fetch(self, keys: list[str]) -> Steps[list[Any]]:
        multi = self.db.pipeline()
        for key in keys:
            multi.hgetall(f"map:{key}").smembers(f"tags:{key}")
        replies = yield multi.execute()
        return [fields | {"tags": tags} for fields, tags in zip(replies[::2], replies[1::2], strict=True)]

    def fetch_all(self) -> Steps[list[Any]]:
        cursor = None
        maps: dict[str, Any] = {}
        while cursor != 0:
            cursor, names = yield self.db.scan(cursor or 0, match="map:*", count=2000)
            maps.update(zip(names, (yield from self.fetch([name[4:] for name in names])), strict=True))
        return list(maps.values())

    def update_large(self, key: str, fields: dict[str, str]) -> Steps[None]:
        yield self.db.hset(f"large:{key}", mapping=fields)

    def fetch_large(self, key: str) -> Steps[Any]:
        return (yield self.db.hgetall(f"large:{key}"))


class Postgres:
    def connect(self) -> Steps[None]:
        self.statement = Path(os.environ["STATEMENTS"], f"{workload}.sql").read_bytes()
        kind: Any = psycopg.AsyncConnection if is_async else psycopg.Connection
        connection = yield kind.connect(f"postgres://bench@127.0.0.1:{port}/bench", autocommit=True)
        self.cursor: Any = (psycopg.AsyncRawCursor if is_async else psycopg.RawCursor)(connection)

    def write(self, rows: int, *parameters: object) -> Steps[None]:
        yield self.cursor.execute(self.statement, parameters, prepare=True)
        check(self.cursor.rowcount == rows)

    def read(self, *parameters: object) -> Steps[list[Any]]:
        yield self.cursor.execute(self.statement, parameters, prepare=True)
        return [value for _, value in (yield self.cursor.fetchall())]

    def update(self, updates: list[Update]) -> Steps[None]:
        return self.write(len(updates), *(updates[0] if len(updates) == 1 else map(list, zip(*updates, strict=True))))

    def fetch(self, keys: list[str]) -> Steps[list[Any]]:
        return self.read(keys if len(keys) > 1 else keys[0])

    fetch_all = query = read

    def update_large(self, key: str, fields: dict[str, str]) -> Steps[None]:
        return self.write(1, key, json.dumps(fields))

    def fetch_large(self, key: str) -> Steps[Any]:
        return (yield from self.read(key))[0]


def random_keys(count: int) -> list[str]:
    """They are evenly spread, and ascend so that PostgreSQL meets no deadlock."""
    stride = key_count // count
    return [f"key-{number:012}" for number in range(randrange(stride), stride * count, stride)]


@cache
def large_fields(version: int) -> dict[str, str]:
    return {f"field-{number:05}": f"value-{randrange(10**12):012}" for number in range(LARGE_FIELDS)}


def call(client: Any) -> Steps[None]:
    count = {"transaction": 2, "fetch-100": 100, "batch": 1000}.get(workload, 1)
    match workload:
        case "map" | "transaction" | "batch":
            updates = [(key, f"{getrandbits(128):032x}{'v' * 32}", choice(MEMBERS)) for key in random_keys(count)]
            yield from client.update(updates)
        case "fetch-map" | "fetch-100" | "list":
            maps = yield from client.fetch_all() if workload == "list" else client.fetch(random_keys(count))
            check(len(maps) == (key_count if workload == "list" else count))
            check(all(len(it) == 4 and len(it["name"]) == 64 and len(it["tags"]) == len(MEMBERS) for it in maps))
        case "large":
            yield from client.update_large(*random_keys(1), large_fields(randrange(4)))
        case "fetch-large":
            check(len((yield from client.fetch_large(*random_keys(1)))) == LARGE_FIELDS)
        case "query":
            customer = f"customer-{randrange(key_count) // 100:012}"
            check([order["customer"] for order in (yield from client.query(customer))] == [customer] * 20)
        case _:
            raise ValueError(f"there is no workload {workload}")


def repeat(client: Any, end: float) -> Steps[int]:
    count = 0
    while not count or monotonic() < end:
        yield from call(client)
        count += 1
    return count


def run_blocking(steps: Steps[Any]) -> Any:
    result = None
    try:
        while True:
            result = steps.send(result)
    except StopIteration as end:
        return end.value


async def run_async(steps: Steps[Any]) -> Any:
    result = None
    try:
        while True:
            result = steps.send(result)
            if inspect.isasyncgen(result):
                result = [item async for item in result]
            elif inspect.isawaitable(result):
                result = await result
    except StopIteration as end:
        return end.value


async def main() -> None:
    clients = [{"ombak": Ombak, "valkey": Valkey, "postgres": Postgres}[server]() for _ in range(callers)]
    pool = ThreadPoolExecutor(callers)

    async def each(work: Callable[[Any], Steps[Any]]) -> list[Any]:
        if is_async:
            return await asyncio.gather(*map(run_async, map(work, clients)))
        return list(pool.map(run_blocking, map(work, clients)))

    async def calls(end: float) -> int:
        return sum(await each(lambda client: repeat(client, end)))

    await each(lambda client: client.connect())
    warm_up = await calls(monotonic() + min(seconds / 4, 1))
    began, cpu = monotonic(), process_time()
    count = await calls(began + seconds)
    print(warm_up + count, f"{count / (monotonic() - began):.2f} {(process_time() - cpu) * 1e6 / count:.1f}")


asyncio.run(main())
