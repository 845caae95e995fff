"""The writes that are specific to maps, counters, sets and plain objects."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from . import _wire as wire
from ._bucket import Bucket, sending, sending_and_reading
from ._conditions import Condition
from ._drivers import Async, Blocking, Steps, Stream, iterator
from ._items import Item, Map, PlainObject, is_json
from ._models import convert, lost_names, to_json
from ._queries import Documents
from ._session import Session
from ._values import Items, Operation, decode, encode
from ._wire import Json, Place
from ._writes import UNREAD, Context, Require, Write

Term = str | int


def _only_increments(change: Any) -> bool:
    if isinstance(change, dict):
        return all(map(_only_increments, change.values()))
    return isinstance(change, Operation) and "increment" in change._operands


def _prepare_update[T: Item[Any]](bucket: Bucket[Any, T], key: str, changes: Any, context: Context, require: Require,
                                  idempotency_key: str | None) -> Write[T]:
    if isinstance(changes, Item):
        raise TypeError("update() takes only the changed values: to store a map that you have read, use put()")
    change = '"update":' + encode(changes)
    return Write(bucket._place, "POST", key, change, context, require, idempotency_key, _only_increments(changes))


def _prepare_put[T: Item[Any]](bucket: Bucket[Any, T], key: str, value: Any, context: Context, overwrite: bool,
                               require: Require, idempotency_key: str | None) -> Write[T]:
    if isinstance(value, Item):
        if context is UNREAD and not overwrite and (value._place, value.key) == (bucket._place, key):
            context = value
        value = value.value
    require = [require] if isinstance(require, Condition) else list(require or ())
    only_creates = context is UNREAD and not overwrite and not any(condition._tag for condition in require)
    context = None if only_creates else context
    write: Write[T] = Write(bucket._place, "PUT", key, '"value":' + encode(value), context, require, idempotency_key)
    if only_creates:
        write._advice = "a put without a context only creates: pass the item you read as context, or overwrite=True"
    return write


class Maps[D: (Blocking, Async)](Documents[D, Map]):
    """A bucket of maps."""

    def prepare_update(self, key: str, changes: Any, *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Map]:
        """Changes the named values, also inside nested dicts, and keeps all others. It creates a missing map.

        A change is a new value, `increment`, `add`, `append`, `remove`, `replace`, `unset` or `now`. With `context`,
        removals affect only what that read has seen, and the update cannot assign values.
        """
        return _prepare_update(self, key, changes, context, require, idempotency_key)

    def prepare_put(self, key: str, value: Any, *, context: Context = UNREAD, overwrite: bool = False,
                    require: Require = (), idempotency_key: str | None = None) -> Write[Map]:
        """Creates a map, or replaces the map that `context` was read from. Otherwise it raises ConditionFailed.

        If `value` is the item that was read from this key, that is the default context. With `overwrite`, the put
        replaces whatever other clients have stored.
        """
        return _prepare_put(self, key, value, context, overwrite, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)
    put = sending(prepare_put)


class Models[D: (Blocking, Async), M](Documents[D, Item[M]]):
    """A bucket of maps whose values are read as a dataclass, a TypedDict or a Pydantic model. See Maps."""

    def __init__(self, driver: D, session: Session, place: Place, model: type[M]) -> None:
        super().__init__(driver, session, place)  # type: ignore[arg-type]  # mypy does not expand D in super().
        self._model = model

    def _read(self, key: str, listed: Json | None = None) -> Steps[Item[M] | None]:
        item = yield from super()._read(key, listed)
        return None if item is None else Item(self._place, key, item.raw, convert(item.value, self._model))

    def prepare_update(self, key: str, changes: Mapping[str, Any], *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Item[M]]:
        return _prepare_update(self, key, changes, context, require, idempotency_key)

    def prepare_put(self, key: str, value: M | Item[M], *, context: Context = UNREAD, overwrite: bool = False,
                    require: Require = (), idempotency_key: str | None = None) -> Write[Item[M]]:
        """Without `overwrite`, this refuses to replace an item that has names which the model does not declare."""
        read = context if isinstance(context, Item) else value
        if isinstance(read, Item) and not overwrite:
            stored = read.raw["value"]
            for name in lost_names(stored, wire.parse(encode(convert(decode(stored), self._model)))):
                raise ValueError(f"the put would delete {name!r}, which {self._model.__name__} does not declare: "
                                 "declare it, use update(), or pass overwrite=True")
        return _prepare_put(self, key, value, context, overwrite, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)
    put = sending(prepare_put)


class Counters[D: (Blocking, Async)](Bucket[D, Item[int]]):
    """A bucket of counters."""

    _TYPES = ("counter",)

    def prepare_update(self, key: str, change: Operation, *, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Item[int]]:
        """Applies `increment`."""
        if not (isinstance(change, Operation) and _only_increments(change)):
            raise TypeError("a counter takes increment()")
        return Write(self._place, "POST", key, encode(change._operands)[1:-1], None, require, idempotency_key, True)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)


class Sets[D: (Blocking, Async)](Bucket[D, Item[set[str]]]):
    """A bucket of sets, or of grow-only sets."""

    _TYPES = ("set", "gset")

    def prepare_update(self, key: str, change: Items, *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Item[set[str]]]:
        """Applies `add` or `remove`. With `context`, a member that was added again after that read stays."""
        if not isinstance(change, Items):
            raise TypeError("a set takes add() or remove()")
        # The server applies the verbs in their order, and `remove` has already dropped earlier additions.
        verbs = sorted(change._operands.items(), reverse=True)
        members = wire.dump({verb: list(map(wire.from_name, members)) for verb, members in verbs})
        return Write(self._place, "POST", key, members[1:-1], context, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)


class Objects[D: (Blocking, Async)](Bucket[D, PlainObject]):
    """A bucket of plain objects."""

    _TYPES = ("object",)

    def prepare_put(self, key: str, value: Any, *, content_type: str | None = None,
                    meta: Mapping[str, str | datetime] | None = None,
                    indexes: Mapping[str, Term | Sequence[Term]] | None = None, context: Context = UNREAD,
                    require: Require = (), idempotency_key: str | None = None) -> Write[PlainObject]:
        """Stores bytes as they are, and other values as JSON. A string is stored as text if `content_type` says so.

        The value replaces the siblings that `context` has seen, and by default keeps the first one's `meta` and
        `indexes`. If the bucket keeps no siblings, an outdated context raises ConditionFailed. The name of a secondary
        index ends in `_bin` or `_int`.
        """
        for sibling in context.siblings if isinstance(context, PlainObject) else []:
            if not sibling.deleted:
                meta = sibling.meta if meta is None else meta
                indexes = sibling.indexes if indexes is None else indexes
        content_type = content_type or ("application/octet-stream" if isinstance(value, bytes) else "application/json")
        if not isinstance(value, bytes):
            value = (value if isinstance(value, str) and not is_json(content_type) else encode(value, True)).encode()
        body = {
            "value": wire.from_bytes(value),
            "content_type": content_type,
            "meta": [
                [wire.from_name(name), wire.from_name(to_json(entry) if isinstance(entry, datetime) else entry)]
                for name, entry in (meta or {}).items()
            ],
            "indexes": [
                [name, wire.from_name(wire.text_of(term))] for name, terms in (indexes or {}).items()
                for term in (terms if isinstance(terms, list | tuple | set) else [terms])
            ],
        }
        return Write(self._place, "PUT", key, wire.dump(body)[1:-1], context, require, idempotency_key)

    put = sending(prepare_put)

    @iterator
    def find(self, index: str, first: Term, last: Term | None = None) -> Stream[PlainObject]:
        """Yields the objects that have a term in a secondary index, or a term from `first` to `last`."""
        terms = {"term": first} if last is None else {"from": first, "to": last}
        return self._items(self._place.path("indexes", index), terms)
