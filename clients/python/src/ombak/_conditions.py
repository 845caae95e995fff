"""Conditions for the `require` argument of a write."""

from dataclasses import dataclass
from typing import Any

from . import _wire as wire
from ._items import Item
from ._values import KINDS, encode_leaf, is_number
from ._wire import Json


@dataclass(frozen=True)
class Condition:
    """Made by `field`, `counter`, `exists`, `missing` or `unchanged`."""

    _checks: tuple[tuple[Json, str], ...] = ()
    """The server's conditions, each with the message for its failure."""
    _tag: tuple[str, str] | None = None
    """`if_match` or `if_none_match`, and its value."""


@dataclass(frozen=True)
class _Target:
    _path: tuple[str, ...]

    def _field(self, kind: str) -> Json:
        if not self._path:
            return {}
        *maps, last = map(wire.from_field_name, self._path)
        return {"field": [*(f"{name}_map" for name in maps), f"{last}_{kind}"]}

    def _compare(self, kind: str, shown: str, **tests: Any) -> Condition:
        name = ".".join(self._path) or "the value"
        checks = [({**self._field(kind), test: operand}, f"{name} must {shown}") for test, operand in tests.items()]
        # The server treats a missing counter as 0, even if the name holds an assigned number.
        if self._path:
            rival = "counter" if kind == "register" else "register"
            advice = "is a counter: use counter()" if rival == "counter" else f"holds an assigned value, not a {kind}"
            checks.insert(0, ({**self._field(rival), "exists": False}, f"{name} {advice}"))
        return Condition(tuple(checks))


class Counter(_Target):
    def equals(self, value: int) -> Condition:
        return self._compare("counter", f"equal {value}", equals=value)

    def at_least(self, value: int) -> Condition:
        return self._compare("counter", f"be at least {value}", at_least=value)

    def at_most(self, value: int) -> Condition:
        return self._compare("counter", f"be at most {value}", at_most=value)


class Field(_Target):
    def equals(self, value: str | float | bool | None) -> Condition:
        """A missing field equals False, and nothing else."""
        shown = f"equal {value!r}"
        if isinstance(value, bool):
            return self._compare("flag", shown, equals=value)
        text = encode_leaf(value)["register"]
        if is_number(value):
            return self._compare("register", shown, at_least=text, at_most=text)
        return self._compare("register", shown, equals=text)

    def at_least(self, value: float) -> Condition:
        return self._compare("register", f"be at least {value}", at_least=wire.dump(value))

    def at_most(self, value: float) -> Condition:
        return self._compare("register", f"be at most {value}", at_most=wire.dump(value))

    def contains(self, member: str) -> Condition:
        return self._compare("set", f"contain {member!r}", contains=wire.from_name(member))

    def lacks(self, member: str) -> Condition:
        return self._compare("set", f"lack {member!r}", lacks=wire.from_name(member))

    def missing(self) -> Condition:
        message = f"{'.'.join(self._path) or 'the object'} must be missing"
        return Condition(tuple(({**self._field(kind), "exists": False}, message) for kind in KINDS))


def field(*path: str) -> Field:
    """An assigned value or a set, by the names that lead to it. Without names, this is the object itself."""
    return Field(path)


def counter(*path: str) -> Counter:
    """A counter, by the names that lead to it. Without names, this is the object itself. A missing counter is 0."""
    return Counter(path)


def exists() -> Condition:
    """The object exists."""
    return Condition(_tag=("if_match", "*"))


def missing() -> Condition:
    """The object does not exist."""
    return Condition(_tag=("if_none_match", "*"))


def unchanged(item: Item[Any]) -> Condition:
    """Nobody has written to the object since this item was read."""
    if "etag" not in item.raw:
        raise ValueError("an item from a watch has no version: read the object with get()")
    return Condition(_tag=("if_match", item.raw["etag"]))
