"""The clients, and the operations that are not tied to one bucket."""

import builtins
import ssl
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, overload

from . import _wire as wire
from ._bucket import read_item
from ._bucket_kinds import Counters, Maps, Models, Objects, Sets
from ._drivers import Async, Blocking, Steps, operation
from ._errors import OmbakError
from ._items import Item
from ._session import Outcome, Request, Session
from ._values import decode
from ._wire import Place
from ._writes import Write, send_batch, send_transaction

if TYPE_CHECKING:
    from typing import Self


@dataclass(frozen=True)
class Hit:
    """A search result. `item` was read after the search, so it may no longer match, or be None."""

    bucket_type: str
    bucket: str
    key: str
    score: float
    item: Item[Any] | None


@dataclass(frozen=True)
class SearchPage:
    """`next` is the `start` of the next page. `unindexed` counts the objects that the index lacks, wholly or partly."""

    total: int
    hits: list[Hit]
    next: int | None
    facets: dict[str, list[tuple[Any, int]]]
    warnings: list[str]
    unindexed: int


class _Client[D: (Blocking, Async)]:
    _DRIVER: type[D]

    def __init__(self, urls: str | Sequence[str], *, user: str | None = None, password: str | None = None,
                 verify: ssl.SSLContext | bool = True, timeout: float = 30,
                 on_retry: Callable[[OmbakError], object] | None = None) -> None:
        """Connects on first use. With several URLs, requests go to the server that passes /writez.

        A request is retried for `timeout` seconds, and `on_retry` receives the reason for each retry.
        """
        self._driver: D = self._DRIVER(verify)
        self._session = Session(urls, user, password, timeout, on_retry, self._driver._owner)

    @overload
    def maps(self, bucket: str, *, type: str = "maps") -> Maps[D]: ...
    @overload
    def maps[M](self, bucket: str, *, type: str = "maps", model: builtins.type[M]) -> Models[D, M]: ...
    def maps[M](self, bucket: str, *, type: str = "maps",
                model: builtins.type[M] | None = None) -> Maps[D] | Models[D, M]:
        """With `model`, the `value` of each item is an instance of that class."""
        place = Place(type, bucket)
        return Models(self._driver, self._session, place, model) if model else Maps(self._driver, self._session, place)

    def counters(self, bucket: str, *, type: str = "counters") -> Counters[D]:
        return Counters(self._driver, self._session, Place(type, bucket))

    def sets(self, bucket: str, *, type: str = "sets") -> Sets[D]:
        return Sets(self._driver, self._session, Place(type, bucket))

    def objects(self, bucket: str, *, type: str = "default") -> Objects[D]:
        return Objects(self._driver, self._session, Place(type, bucket))

    @operation
    def transaction(self, writes: Iterable[Write[Any]], *, idempotency_key: str | None = None) -> Steps[None]:
        """Applies all writes or none, to at most 100 distinct objects. It needs the embedded store."""
        return send_transaction(self._session, list(writes), idempotency_key)

    @operation
    def batch(self, writes: Iterable[Write[Any]]) -> Steps[None]:
        """Applies any number of writes separately, those to one key in order. Raises BatchError if any fails."""
        return send_batch(self._session, list(writes))

    @operation
    def create_index(self, name: str, *, schema: str | None = None) -> Steps[None]:
        """Creates a search index, unless it exists. `configure(search_index=name)` adds a bucket to it."""
        body = wire.dump({"schema": schema} if schema else {})
        yield from self._session.send(Request("PUT", wire.path("search", name), None, body, outcome=Outcome()))

    @operation
    def delete_index(self, name: str) -> Steps[None]:
        """Deletes a search index, if it exists."""
        try:
            yield from self._session.send(Request("DELETE", wire.path("search", name), outcome=Outcome()))
        except OmbakError as error:
            if error.code != "no_such_index":
                raise

    @operation
    def search(self, index: str, query: str = "*:*", *, words: str | None = None, sort: str | None = None,
               start: int = 0, limit: int = 100, facets: Sequence[str] = (), consistent: bool = False,
               solr: bool = False) -> Steps[SearchPage]:
        """Returns one page of results. A query names the values of maps, as in `name:Ann AND address.city:Ubud`.

        Pass the text of a search box as `words`. It has no syntax, and a map must contain all its words.

        With `consistent`, the results include every write that was acknowledged before the query. A query with a
        probable mistake raises an error, unless `solr` asks for the result that Solr would return.
        """
        facet_names = [facets] if isinstance(facets, str) else list(facets)
        parameters = {"q": query, "words": words, "sort": sort, "start": start, "limit": limit, "facet": facet_names,
                      "consistent": consistent, "solr": solr, "values": True, "etags": True, "document": True}
        page = yield from self._session.read(wire.path("search", index) + wire.query(parameters), "hits")
        hits = []
        for hit, listed in zip(page["hits"], page["objects"], strict=True):
            place = Place(wire.to_name(hit["type"]), wire.to_name(hit["bucket"]))
            key = wire.to_name(hit["key"])
            item = yield from read_item(self._session, place, key, listed)
            hits.append(Hit(place.bucket_type, place.bucket, key, hit["score"], item))
        counts = {
            name: [(decode(it["value"]), it["count"]) for it in facet] for name, facet in page.get("facets", {}).items()
        }
        warnings = [warning["message"] for warning in page.get("warnings", [])]
        unindexed = page.get("missing", 0) + page.get("incomplete", 0)
        return SearchPage(page["total"], hits, page["next"], counts, warnings, unindexed)


class Ombak(_Client[Blocking]):
    """A blocking client. Threads and forked processes can share it."""

    _DRIVER = Blocking

    def close(self) -> None:
        self._driver._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncOmbak(_Client[Async]):
    """The same client for an event loop: await its methods, and use `async for` with its iterators."""

    _DRIVER = Async

    async def close(self) -> None:
        self._driver._close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
