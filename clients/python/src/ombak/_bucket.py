"""What every kind of bucket can do."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import timedelta
from functools import partial, wraps
from typing import Any, ClassVar, Concatenate, cast

from . import _wire as wire
from ._drivers import Async, Blocking, Emit, Notify, Receive, Steps, Stream, iterator, operation
from ._errors import FeedGap, NotApplied, OmbakError, Unavailable, no_response
from ._items import Item, decode_item
from ._session import Outcome, Request, Session, problem
from ._wire import Json, Place
from ._writes import BATCH_ITEMS_MAX, Context, Require, Write, send_write

_PAGE = {"limit": BATCH_ITEMS_MAX}
_WITH_ITEMS = {**_PAGE, "values": True, "etags": True, "document": True}
_READ = "?etags=true&document=true"
# A larger object is read separately, so that it delays no other call.
_SHARED_READ = f"/get{_READ}&value_bytes_max=65536"
POLL_SECONDS = 10
# An idle watch receives a comment every five seconds.
_WATCH_SILENCE_SECONDS = 20


@dataclass(frozen=True)
class Change[T: Item[Any]]:
    """The current state of a key that has changed. `item` is None if the object was deleted or has expired."""

    key: str
    item: T | None
    expired: bool


def read_item(session: Session, place: Place, key: str, listed: Json | None = None) -> Steps[Item[Any] | None]:
    """Reads an object, unless `listed` already contains it."""
    if listed is not None and wire.is_whole(listed):
        return decode_item(place, key, listed)
    request = Request("GET", place.key_path(key) + _READ, "type")
    if listed is None:
        request.shared = place.prefix + _SHARED_READ, lambda _: wire.dump_name(key)
    try:
        return decode_item(place, key, (yield from session.send(request)))
    except NotApplied as error:
        if error.code != "not_found":
            raise
    return None


def sending[**P](prepare: Callable[Concatenate[Any, P], Write[Any]]) -> operation[P, None]:
    """The method that sends a prepared write at once."""

    @wraps(prepare)
    def send(bucket: Any, /, *args: P.args, **options: P.kwargs) -> Steps[None]:
        yield from send_write(bucket._session, prepare(bucket, *args, **options))

    return operation(send)


def sending_and_reading[**P, T](prepare: Callable[Concatenate[Any, P], Write[T]]) -> operation[P, T | None]:
    """The same, but the method returns the object after the write."""

    @wraps(prepare)
    def send(bucket: Any, /, *args: P.args, **options: P.kwargs) -> Steps[T | None]:
        write = prepare(bucket, *args, **options)
        body = yield from send_write(bucket._session, write, returns=True)
        if "replayed" in body:
            message = "an earlier attempt has applied the write, but its result was lost: read the object instead"
            raise OmbakError(message, "applied")
        return cast("T | None", (yield from bucket._read(write._key, body)))

    return operation(send)


class Bucket[D: (Blocking, Async), T: Item[Any]]:
    _TYPES: ClassVar[tuple[str, ...]]

    def __init__(self, driver: D, session: Session, place: Place) -> None:
        self._driver: D = driver
        self._session = session
        self._place = place

    def _read(self, key: str, listed: Json | None = None) -> Steps[T | None]:
        item = yield from read_item(self._session, self._place, key, listed)
        if item is not None and item.raw["type"] not in self._TYPES:
            raise NotApplied(f"{key!r} has the type {item.raw['type']}, not {self._TYPES[0]}", "wrong_type")
        return cast("T | None", item)

    @operation
    def get(self, key: str) -> Steps[T | None]:
        """Returns None if the object does not exist."""
        return self._read(key)

    @operation
    def get_many(self, keys: Iterable[str], *, atomic: bool = False) -> Steps[list[T | None]]:
        """Returns a result for each key. `atomic` reads them as one snapshot, which needs the embedded store."""
        if isinstance(keys, str):
            raise TypeError("keys must be a list of strings")
        names = list(keys)
        items: list[T | None] = []
        step = len(names) if atomic else BATCH_ITEMS_MAX
        while chunk := names[len(items):len(items) + step]:
            body = wire.dump({"keys": list(map(wire.from_name, chunk)), "atomic": atomic})
            try:
                page = yield from self._session.send(Request("POST", self._place.path("get") + _READ, "objects", body))
            except NotApplied as error:
                if atomic or error.code != "too_large" or len(chunk) == 1:
                    raise
                step = len(chunk) // 2
                continue
            for key, listed in zip(chunk, page["objects"], strict=True):
                if atomic and not wire.is_whole(listed):
                    raise problem(listed.get("error", {"code": "too_large", "detail": f"{key!r} is too large"}))
                items.append((yield from self._read(key, listed)))
        return items

    def _pages(self, path: str, parameters: Json, emit: Callable[[Json], Stream[Any]]) -> Stream[Any]:
        after = None
        while True:
            page = yield from self._session.read(path + wire.query({**parameters, "after": after}), "next")
            yield from emit(page)
            if page["next"] is None:
                return
            after = wire.to_name(page["next"])

    def _items(self, path: str, parameters: Json) -> Stream[T]:
        def emit(page: Json) -> Stream[T]:
            for listed in page["objects"]:
                if (item := (yield from self._read(wire.to_name(listed["key"]), listed))) is not None:
                    yield Emit(item)

        return self._pages(path, {**_WITH_ITEMS, **parameters}, emit)

    @iterator
    def keys(self, *, prefix: str | None = None, reverse: bool = False) -> Stream[str]:
        """Yields the keys in byte order."""

        def emit(page: Json) -> Stream[str]:
            for key in page["keys"]:
                yield Emit(wire.to_name(key))

        return self._pages(self._place.path("keys"), {**_PAGE, "prefix": prefix, "reverse": reverse}, emit)

    @iterator
    def items(self, *, prefix: str | None = None, reverse: bool = False) -> Stream[T]:
        """Yields the objects in the order of their keys."""
        return self._items(self._place.path("keys"), {"prefix": prefix, "reverse": reverse})

    @iterator
    def watch(self, key: str) -> Stream[T | None]:
        """Yields the object's state now, after changes, and after each reconnect. It may skip intermediate states."""
        request = Request("GET", self._place.key_path(key) + "/watch?document=true", "type", streams=True)
        has_connected = False
        while True:
            try:
                yield from self._session.send(request)
                has_connected = True
                received = b""
                while chunk := (yield Receive(_WATCH_SILENCE_SECONDS)):
                    *events, received = (received + chunk).split(b"\n\n")
                    for name, _, data in (event.partition(b"\ndata: ") for event in events):
                        if name == b"event: error":
                            raise problem(wire.parse(data.decode()))
                        if name == b"event: state":
                            yield Emit((yield from self._read(key, wire.parse(data.decode()))))
                raise no_response("the server has ended the watch")
            except OSError as cause:
                yield from self._session.pause(no_response(f"the watch was interrupted: {cause!r}"))
            except Unavailable as error:
                if not has_connected:
                    raise
                yield from self._session.pause(error)

    @iterator
    def changes(self, *, since: str | None = None, prefix: str | None = None, follow: bool = True,
                on_gap: Callable[[], object] | None = None,
                on_token: Callable[[str], object] | None = None) -> Stream[Change[T]]:
        """Yields all existing objects, and then each change at least once. The bucket needs `changes_retention_ms`.

        `since` is "now", or a token that `on_token` has received after you consumed the changes before it. Without
        `follow`, the iterator ends when it has caught up. If changes were missed, it calls `on_gap` and starts again
        with all existing objects. Without `on_gap`, it raises FeedGap.
        """
        has_connected = False
        wait = 0
        while True:
            parameters = {**_WITH_ITEMS, "since": since, "prefix": prefix, "wait_ms": wait * 1000 or None}
            try:
                page = yield from self._session.read(self._place.path("changes") + wire.query(parameters), "next", wait)
                has_connected = True
                for listed in page["changes"]:
                    key = wire.to_name(listed["key"])
                    item = None if listed["deleted"] else (yield from self._read(key, listed))
                    yield Emit(Change(key, item, listed.get("expired", False)))
            except NotApplied as error:
                if error.code == "gone" and on_gap:
                    yield Notify(on_gap)
                    since = None
                    wait = 0
                elif error.code == "gone":
                    raise FeedGap(str(error), error.code) from None
                elif isinstance(error, Unavailable) and has_connected and follow:
                    yield from self._session.pause(error)
                else:
                    raise
                continue
            since = page["next"]
            if on_token:
                yield Notify(partial(on_token, page["next"]))
            if not (page["more"] or follow):
                return
            wait = 0 if page["more"] else POLL_SECONDS

    def prepare_delete(self, key: str, *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Any]:
        """Deletes the object. With `context`, data that was written after that read stays, and fails a transaction."""
        return Write(self._place, "DELETE", key, "", context, require, idempotency_key)

    delete = sending(prepare_delete)

    def prepare_check(self, key: str, *, require: Require) -> Write[Any]:
        """Makes a transaction depend on an object that it does not write."""
        return Write(self._place, None, key, "", None, require, None)

    @operation
    def properties(self) -> Steps[Json]:
        """Returns the bucket's properties."""
        response = yield from self._session.read(self._place.path("props") + "?document=true", "props")
        return cast(Json, response["props"])

    @operation
    def configure(self, /, **properties: Any) -> Steps[None]:
        """Sets properties, such as `expire_after_ms`, `expire_at_field`, `changes_retention_ms` or `search_index`.

        A duration is a timedelta, a string such as "1h", or a number of milliseconds.
        """
        for name, value in properties.items():
            if isinstance(value, timedelta):
                properties[name] = -(value // timedelta(milliseconds=-1))
        target = self._place.path("props") + "?document=true"
        body = wire.dump({"props": properties})
        yield from self._session.send(Request("PATCH", target, None, body, outcome=Outcome()))
