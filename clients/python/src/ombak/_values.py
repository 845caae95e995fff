"""Converts between ordinary values and map fields (docs/coding/libraries.md#how-values-are-stored)."""

import re
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any

from . import _wire as wire
from ._wire import Json

KINDS = ("register", "counter", "flag", "set", "map")
_LOOKS_LIKE_JSON = re.compile(r"null|-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?|\[.*\]", re.DOTALL)
_DEADLINE_MIN = datetime.fromtimestamp(10**9, timezone.utc)


@dataclass(frozen=True)
class Increment:
    amount: int


@dataclass(frozen=True)
class SetChange:
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()

    def add(self, *members: str) -> "SetChange":
        return SetChange(self.added + members, tuple(member for member in self.removed if member not in members))

    def remove(self, *members: str) -> "SetChange":
        return SetChange(tuple(member for member in self.added if member not in members), self.removed + members)


@dataclass(frozen=True)
class Unset:
    pass


@dataclass(frozen=True)
class Siblings:
    """The values of a name that is stored with several types. Assigning to the name replaces them all."""

    values: list[Any]


def increment(amount: int = 1) -> Increment:
    """Adds to a counter. The amount may be negative."""
    if not _is_integer(amount):
        raise TypeError(f"a counter takes integers, not {amount!r}")
    return Increment(amount)


def add(*members: str) -> SetChange:
    """Adds members to a set. `add("a").remove("b")` does both in one update."""
    return SetChange(added=members)


def remove(*members: str) -> SetChange:
    """Removes members from a set, if they are in it."""
    return SetChange(removed=members)


def unset() -> Unset:
    """Removes a field from a map, if it exists."""
    return Unset()


def _is_integer(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def is_number(value: Any) -> bool:
    return _is_integer(value) or isinstance(value, float)


def deadline(time: datetime) -> str:
    if time.utcoffset() is None:
        raise ValueError(f"{time} has no time zone")
    if time < _DEADLINE_MIN:
        raise ValueError(f"a datetime is stored as a deadline, and {time} is probably unset; use a string instead")
    return time.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def encode_leaf(value: Any) -> Json:
    """The fields that hold a value other than a map, by kind."""
    if isinstance(value, bool):
        return {"flag": value}
    if isinstance(value, AbstractSet):
        return {"set": [wire.from_name(member) for member in sorted(value)]}
    if isinstance(value, datetime):
        return {"register": deadline(value)}
    if isinstance(value, str | bytes):
        text = wire.from_bytes(value.encode() if isinstance(value, str) else value)
        is_ambiguous = isinstance(text, str) and _LOOKS_LIKE_JSON.fullmatch(text)
        return {"register": text, "flag": True} if is_ambiguous else {"register": text}
    if value is None or isinstance(value, int | float | list | tuple):
        return {"register": wire.dump(value)}
    raise TypeError(f"{value!r} cannot be stored here")


def encode_set_change(change: SetChange) -> Json:
    if not isinstance(change, SetChange):
        raise TypeError("a set takes add() or remove()")
    return {"add": list(map(wire.from_name, change.added)), "remove": list(map(wire.from_name, change.removed))}


def assigns(changes: Mapping[str, Any]) -> bool:
    return any(assigns(change) if isinstance(change, Mapping) else not isinstance(change, Increment | SetChange | Unset)
               for change in changes.values())


def encode_update(changes: Mapping[str, Any]) -> Json:
    return _encode_update(changes)[0]


def _encode_update(changes: Mapping[str, Any]) -> tuple[Json, bool]:
    """Also returns whether the update only removes data. Such an update changes no field's type."""
    updates: Json = {}
    removals: list[str] = []
    only_removes = bool(changes)
    for name, value in changes.items():
        fields: Json
        is_removal = False
        if isinstance(value, Unset):
            fields = {}
            is_removal = True
            kept = set()
        elif isinstance(value, Increment):
            fields = {"counter": value.amount}
            kept = {"counter", "register"}
        elif isinstance(value, SetChange):
            fields = {"set": encode_set_change(value)} if value.added or value.removed else {}
            is_removal = not value.added
            kept = set(KINDS) if is_removal else {"set"}
        elif isinstance(value, Mapping):
            nested, is_removal = _encode_update(value)
            fields = {"map": nested} if nested["update"] or nested["remove"] or not is_removal else {}
            kept = set(KINDS) if is_removal else {"map"}
        else:
            fields = encode_leaf(value)
            kept = set(fields) - {"set"}
            if "set" in fields:
                fields = {"set": {"add": fields["set"]}}
        prefix = wire.from_field_name(name)
        updates.update({f"{prefix}_{kind}": operation for kind, operation in fields.items()})
        removals.extend(f"{prefix}_{kind}" for kind in KINDS if kind not in kept)
        only_removes &= is_removal
    return {"update": updates, "remove": removals}, only_removes


def encode_map(value: Mapping[str, Any], stored: Json) -> Json:
    """The fields of a whole map. Counters in `stored` stay counters, and unchanged values keep their spelling."""
    groups = _group(stored)
    result: Json = {}
    for name, new in value.items():
        old = groups.get(name, {})
        fields: Json
        if isinstance(new, Mapping):
            fields = {"map": encode_map(new, old.get("map", {}))}
        elif old and _is_same(_decode_field(old), new):
            fields = old
        elif isinstance(new, Increment):
            fields = {"counter": new.amount}
        elif "counter" in old and _is_integer(new):
            fields = {"counter": new}
        else:
            fields = encode_leaf(new)
        result.update({f"{wire.from_field_name(name)}_{kind}": content for kind, content in fields.items()})
    return result


def _is_same(old: Any, new: Any) -> bool:
    # In Python, True equals 1.
    return type(old) is type(new) and bool(wire.dump(old) == wire.dump(new) if isinstance(old, list) else old == new)


def _group(stored: Json) -> dict[str, Json]:
    groups: dict[str, Json] = {}
    for field, content in stored.items():
        name, _, kind = field.rpartition("_")
        groups.setdefault(wire.to_field_name(name), {})[kind] = content
    return groups


def decode_map(stored: Json) -> Json:
    return {name: _decode_field(fields) for name, fields in _group(stored).items()}


def decode_set(stored: list[Any]) -> set[str]:
    return set(map(wire.to_name, stored))


def _decode_field(fields: Json) -> Any:
    values = {kind: fields[kind] for kind in KINDS if kind in fields}
    if values.get("register") is not None:
        data = wire.to_bytes(values["register"])
        text = wire.from_bytes(data)
        values["register"] = text if isinstance(text, str) else data
        if values.get("flag"):
            del values["flag"]
        elif isinstance(text, str) and _LOOKS_LIKE_JSON.fullmatch(text):
            values["register"] = parse_or(text, text)
    if "counter" in values:
        values["counter"] = int(values["counter"])
        if values.get("register") is None or is_number(values["register"]):
            values["counter"] += values.pop("register", 0) or 0
    if "set" in values:
        values["set"] = decode_set(values["set"])
    if "map" in values:
        values["map"] = decode_map(values["map"])
    return Siblings(list(values.values())) if len(values) > 1 else next(iter(values.values()))


def parse_or(text: str, fallback: Any) -> Any:
    try:
        return wire.parse(text)
    except (ValueError, RecursionError):
        return fallback
