"""Finds maps by their fields."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from . import _wire as wire
from ._bucket import POLL_SECONDS, Bucket
from ._conditions import as_list
from ._drivers import Async, Blocking, Emit, Steps, Stream, iterator, operation
from ._errors import NotApplied, Unavailable
from ._items import Item
from ._session import Request, problem
from ._values import encode_name
from ._wire import Json
from ._writes import BATCH_ITEMS_MAX, Require

Sort = str | Sequence[str | Sequence[str]]


@dataclass(frozen=True)
class Page[T: Item[Any]]:
    """A result of a query. Pass `next` as `after` to get the following page, unless it is None."""

    items: list[T]
    next: str | None
    count: int | None
    """The number of all matches, if the query has asked for it."""
    caught_up: bool = True
    """False if a live query already knows of later changes."""


def _members(where: Require, sort: Sort, reverse: bool) -> str:
    conditions = as_list(where)
    if not all(condition._json for condition in conditions):
        raise TypeError("a query takes only conditions that field() has made")
    checks = ",".join(condition._json for condition in conditions)
    fields = ",".join(encode_name(name) if isinstance(name, str) else f"[{','.join(map(encode_name, name))}]"
                      for name in ([sort] if isinstance(sort, str) else sort))
    return f'"where":[{checks}],"sort":[{fields}],"reverse":{wire.dump(reverse)}'


class Documents[D: (Blocking, Async), T: Item[Any]](Bucket[D, T]):
    """A bucket of maps."""

    _TYPES = ("map",)

    def _query(self, members: str, limit: int, after: str | None, counts: bool) -> Steps[Page[T]]:
        items: list[T] = []
        count = None
        target = self._place.path("query") + "?etags=true"
        while True:
            paging = {"limit": min(limit - len(items), BATCH_ITEMS_MAX), "after": after, "count": counts}
            body = f"{{{members},{wire.dump(paging)[1:]}"
            page = yield from self._session.send(Request("POST", target, "next", body))
            for listed in page["objects"]:
                key = wire.to_name(listed["key"])
                # A separate read could return a value that no longer matches.
                if not wire.is_whole(listed):
                    raise problem(listed.get("error", {"code": "too_large", "detail": f"{key!r} is too large"}))
                if (item := (yield from self._read(key, listed))) is not None:
                    items.append(item)
            after, count, counts = page["next"], page.get("count", count), False
            if after is None or len(items) >= limit:
                return Page(items, after, count)

    @operation
    def query(self, where: Require = (), *, sort: Sort = (), reverse: bool = False, limit: int = 100,
              after: str | None = None, count: bool = False) -> Steps[Page[T]]:
        """Returns up to `limit` maps that meet all conditions. `sort` names fields, such as "address.city"."""
        return self._query(_members(where, sort, reverse), limit, after, count)

    def _feed(self, since: str, wait: int = 0) -> Steps[Json]:
        parameters = wire.query({"since": since, "limit": 1, "wait_ms": wait * 1000 or None})
        return self._session.read(self._place.path("changes") + parameters, "next", wait)

    @iterator
    def live_query(self, where: Require = (), *, sort: Sort = (), reverse: bool = False, limit: int = 100,
                   count: bool = False) -> Stream[Page[T]]:
        """Yields the result of a query now, and whenever it differs. The bucket needs `changes_retention_ms`."""
        members = _members(where, sort, reverse)
        shown: Any = None
        while True:
            try:
                before = yield from self._feed("now")
                page = yield from self._query(members, limit, None, count)
                since = yield from self._feed(before["next"])
                page = replace(page, caught_up=not (since["changes"] or since["more"]))
                versions = [(item.key, item.raw["etag"]) for item in page.items]
                state = (page.caught_up, page.count, page.next is None, versions)
                # Changes of other maps do not repeat a result that has caught up.
                if shown is None or state[1:] != shown[1:] or state[0] > shown[0]:
                    shown = state
                    yield Emit(page)
                if page.caught_up:
                    yield from self._feed(since["next"], POLL_SECONDS)
            except NotApplied as error:
                if isinstance(error, Unavailable) and shown is not None:
                    yield from self._session.pause(error)
                elif error.code != "gone":
                    raise
