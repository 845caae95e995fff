"""The writes that are specific to maps, counters, sets and plain objects."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from . import _wire as wire
from ._bucket import Bucket, sending, sending_and_reading
from ._drivers import D, Stream, iterator
from ._items import Item, Map, PlainObject, is_json
from ._values import Increment, SetChange, assigns, deadline, encode_map, encode_set_change, encode_update
from ._writes import UNREAD, Context, Require, Write

Term = str | int


class Maps(Bucket[D, Map]):
    """A bucket of maps."""

    _TYPES = ("map",)
    _DEADLINE_SUFFIX = "_register"

    def prepare_update(self, key: str, changes: Mapping[str, Any], *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Map]:
        """Changes the named fields, also inside nested dicts, and keeps all others. It creates a missing map.

        A change is a new value, `increment`, `add`, `remove` or `unset`. With `context`, removals affect only what
        that read has seen, and the update cannot assign values.
        """
        if isinstance(changes, Map):
            raise TypeError("update() takes only the changed fields: to store a map that you have read, use put()")
        if context is not None and assigns(changes):
            raise ValueError("an update with a context cannot assign values: leave it out, or require unchanged(item)")
        return Write(self._place, "POST", key, encode_update(changes), context, require, idempotency_key)

    def prepare_put(self, key: str, value: Mapping[str, Any], *, context: Context = UNREAD, require: Require = (),
                    idempotency_key: str | None = None) -> Write[Map]:
        """Replaces the whole map. With `context`, it raises ConditionFailed if the map has changed since that read.

        If `value` is the Map that was read from this key, that is the default context. Without any context, the put
        overwrites the changes of other clients.
        """
        source = context if isinstance(context, Map) else value
        if context is UNREAD and isinstance(value, Map) and (value._place, value.key) == (self._place, key):
            context = value
        fields = encode_map(value, source.raw["value"] if isinstance(source, Map) else {})
        return Write(self._place, "PUT", key, {"value": fields}, context, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)
    put = sending(prepare_put)


class Counters(Bucket[D, Item[int]]):
    """A bucket of counters."""

    _TYPES = ("counter",)

    def prepare_update(self, key: str, change: Increment, *, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Item[int]]:
        """Applies `increment`."""
        if not isinstance(change, Increment):
            raise TypeError("a counter takes increment()")
        return Write(self._place, "POST", key, {"increment": change.amount}, None, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)


class Sets(Bucket[D, Item[set[str]]]):
    """A bucket of sets, or of grow-only sets."""

    _TYPES = ("set", "gset")

    def prepare_update(self, key: str, change: SetChange, *, context: Context = None, require: Require = (),
                       idempotency_key: str | None = None) -> Write[Item[set[str]]]:
        """Applies `add` or `remove`. With `context`, a member that was added again after that read stays."""
        body = {verb: members for verb, members in encode_set_change(change).items() if members or verb == "add"}
        return Write(self._place, "POST", key, body, context, require, idempotency_key)

    update = sending(prepare_update)
    update_and_get = sending_and_reading(prepare_update)


class Objects(Bucket[D, PlainObject]):
    """A bucket of plain objects."""

    _TYPES = ("object",)

    def prepare_put(self, key: str, value: Any, *, content_type: str | None = None,
                    meta: Mapping[str, str | datetime] | None = None,
                    indexes: Mapping[str, Term | Sequence[Term]] | None = None, context: Context = UNREAD,
                    require: Require = (), idempotency_key: str | None = None) -> Write[PlainObject]:
        """Stores bytes as they are, and other values as JSON. A string is stored as text if `content_type` says so.

        The value replaces the siblings that `context` has seen, and by default keeps the first one's `meta` and
        `indexes`. The name of a secondary index ends in `_bin` or `_int`.
        """
        for sibling in context.siblings if isinstance(context, PlainObject) else []:
            if not sibling.deleted:
                meta = sibling.meta if meta is None else meta
                indexes = sibling.indexes if indexes is None else indexes
        content_type = content_type or ("application/octet-stream" if isinstance(value, bytes) else "application/json")
        if not isinstance(value, bytes):
            value = (value if isinstance(value, str) and not is_json(content_type) else wire.dump(value)).encode()
        body = {
            "value": wire.from_bytes(value),
            "content_type": content_type,
            "meta": [
                [wire.from_name(name), wire.from_name(deadline(entry) if isinstance(entry, datetime) else entry)]
                for name, entry in (meta or {}).items()
            ],
            "indexes": [
                [name, wire.from_name(str(term))] for name, terms in (indexes or {}).items()
                for term in ([terms] if isinstance(terms, Term) else terms)
            ],
        }
        return Write(self._place, "PUT", key, body, context, require, idempotency_key)

    put = sending(prepare_put)

    @iterator
    def find(self, index: str, first: Term, last: Term | None = None) -> Stream[PlainObject]:
        """Yields the objects that have a term in a secondary index, or a term from `first` to `last`."""
        terms = {"term": first} if last is None else {"from": first, "to": last}
        return self._items(self._place.path("indexes", index), terms)
