"""Converts values to the JSON of documents and back (docs/coding/documents.md). The server checks their types."""

from base64 import b64decode
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

from . import _wire as wire
from ._models import to_json


class Operation:
    """A change of a stored value. It is no dataclass, so that `dataclasses.asdict` keeps it."""

    def __init__(self, **operands: Any) -> None:
        self._operands = operands


class Items(Operation):
    def add(self, *members: str) -> Items:
        return Items(**self._operands | {"add": self._operands.get("add", ()) + members})

    def append(self, *items: Any) -> Items:
        return Items(**self._operands | {"append": self._operands.get("append", ()) + items})

    def remove(self, *items: Any) -> Items:
        kept = {name: tuple(it for it in old if it not in items) for name, old in self._operands.items()}
        return Items(**kept | {"remove": kept.get("remove", ()) + items})


@dataclass(frozen=True)
class Siblings(Operation):
    """The values of a name that is stored with several types. Assigning to the name replaces them all."""

    values: list[Any]
    _operands = property(lambda self: {"siblings": self.values})


def increment(amount: float | Decimal = 1) -> Operation:
    """Adds to a number. The amount may be negative, and in a map it may have a fraction."""
    return Operation(increment=amount)


def add(*members: str) -> Items:
    """Adds members to a set. `add("a").remove("b")` does both in one update."""
    return Items(add=members)


def append(*items: Any) -> Items:
    """Appends items to a list."""
    return Items(append=items)


def remove(*items: Any) -> Items:
    """Removes members from a set, or all equal items from a list."""
    return Items(remove=items)


def replace(value: Any) -> Operation:
    """Replaces a nested object, instead of changing only the names in `value`."""
    return Operation(replace=value)


def unset() -> Operation:
    """Removes a name from a map, if it exists."""
    return Operation(unset=True)


def now() -> Any:
    """The server's time, as a value or in a condition."""
    return Operation(now=True)


def encode_name(name: str) -> str:
    if type(name) is str and name.isascii() and "$" not in name:
        return wire.dump_text(name)
    text = wire.from_name(name)
    return wire.dump(f"$base64:{text['base64']}" if isinstance(text, dict) else "$" + text if text[:1] == "$" else text)


def encode(value: Any, is_plain: bool = False) -> str:
    """With `is_plain`, the result is ordinary JSON without the types of a document."""
    if isinstance(value, str):
        text = value if value.isascii() or is_plain else wire.from_name(value)
        return wire.dump_text(text) if isinstance(text, str) else encode(wire.name_bytes(value))
    if value is None or isinstance(value, (int, float, Decimal)):
        return wire.dump_number(value)
    if isinstance(value, (list, tuple)):
        return "[" + ",".join([encode(item, is_plain) for item in value]) + "]"
    if isinstance(value, Operation) and not is_plain:
        return "{" + ",".join([f'"${name}":{encode(operand)}' for name, operand in value._operands.items()]) + "}"
    if isinstance(value, (dict, Mapping)):
        name = (lambda key: wire.dump(wire.text_of(key))) if is_plain else encode_name
        return "{" + ",".join([f"{name(key)}:{encode(member, is_plain)}" for key, member in value.items()]) + "}"
    for kind, tag in [] if is_plain else [(AbstractSet, "set"), (datetime, "time"), (bytes, "bytes")]:
        if isinstance(value, kind):
            return f'{{"${tag}":{encode(to_json(value))}}}'
    return encode(to_json(value), is_plain)


def decode(value: Any) -> Any:
    if type(value) is not dict:
        return [decode(item) for item in value] if type(value) is list else value
    if len(value) == 1 and (tag := next(iter(value))) in _TAGS:
        return _TAGS[tag](value[tag])
    return {
        _decode_name(name) if name.startswith("$") else name: decode(member) if type(member) in _NESTED else member
        for name, member in value.items()
    }


def _decode_name(name: str) -> str:
    return name[1:] if name[1] == "$" else wire.to_name({"base64": name.partition(":")[2]})


def _decode_set(members: list[Any]) -> set[str]:
    try:
        return set(members)
    except TypeError:
        return {it if type(it) is str else wire.to_name({"base64": it["$bytes"]}) for it in members}


_NESTED = {dict, list}
_TAGS: dict[str, Any] = {
    "$set": _decode_set, "$time": wire.to_time, "$bytes": b64decode,
    "$siblings": lambda values: Siblings(decode(values)),
}
