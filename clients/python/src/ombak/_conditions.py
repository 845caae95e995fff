"""Conditions for the `require` argument of a write."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from . import _wire as wire
from ._items import Item
from ._values import KINDS, encode_leaf, is_number
from ._wire import Json


@dataclass(frozen=True)
class Condition:
    """Made by `field`, `exists`, `missing` or `unchanged`."""

    _checks: tuple[tuple[Json, str], ...] = ()
    """The server's conditions, each with the message for its failure."""
    _tag: tuple[str, str] | None = None
    """`if_match` or `if_none_match`, and its value."""

    def __bool__(self) -> bool:
        raise TypeError("`and`, `or` and `not` do not combine conditions: pass a list, which requires them all")


@dataclass(frozen=True)
class Field:
    _path: tuple[str, ...]

    def _condition(self, shown: str, kinds: Collection[str], *tests: tuple[str, str, Any]) -> Condition:
        """The name may be stored only as `kinds`. Each test has the kind of field, the comparison and its operand."""
        names = list(map(wire.from_field_name, self._path))
        absences = [(kind, "exists", False) for kind in KINDS if names and kind not in kinds]
        maps = [f"{name}_map" for name in names[:-1]]
        message = f"{'.'.join(self._path) or 'the value'} must {shown}"
        return Condition(tuple(
            ({"field": [*maps, f"{names[-1]}_{kind}"], test: operand} if names else {test: operand}, message)
            for kind, test, operand in [*tests, *absences]))

    def _compare(self, shown: str, value: float, *tests: str) -> Condition:
        if not is_number(value):
            raise TypeError(f"only numbers can be compared by size, not {value!r}")
        prefix = "sum_" if self._path else ""
        sums = (("register", prefix + test, wire.dump(value)) for test in tests)
        return self._condition(f"{shown} {value}", ["register", "counter"], *sums)

    def at_least(self, value: float) -> Condition:
        """Compares a number or a counter. A missing field counts as 0."""
        return self._compare("be at least", value, "at_least")

    def at_most(self, value: float) -> Condition:
        """Compares a number or a counter. A missing field counts as 0."""
        return self._compare("be at most", value, "at_most")

    def equals(self, value: str | float | bool | None) -> Condition:
        """A missing field equals 0 and False."""
        shown = f"equal {value!r}"
        if isinstance(value, bool):
            return self._condition(shown, ["flag"], ("flag", "equals", value))
        if isinstance(value, int | float):
            return self._compare("equal", value, "at_least", "at_most")
        if not (value is None or isinstance(value, str)):
            raise TypeError(f"a field cannot be compared with {value!r}")
        kinds = ["register"] if value is None else ["register", "flag"]
        return self._condition(shown, kinds, ("register", "equals", encode_leaf(value)["register"]))

    def contains(self, member: str) -> Condition:
        return self._condition(f"contain {member!r}", ["set"], ("set", "contains", wire.from_name(member)))

    def lacks(self, member: str) -> Condition:
        """Fails for a list or another assigned value, because the server cannot look inside it."""
        return self._condition(f"be a set without {member!r}", ["set"], ("set", "lacks", wire.from_name(member)))

    def missing(self) -> Condition:
        return self._condition("be missing", []) if self._path else missing()


def field(*path: str) -> Field:
    """A field of a map, by the names that lead to it. Without names, this is the counter or set itself.

    A comparison fails if the field holds a value of another type.
    """
    return Field(path)


def exists() -> Condition:
    """The object exists."""
    return Condition(_tag=("if_match", "*"))


def missing() -> Condition:
    """The object does not exist."""
    return Condition(_tag=("if_none_match", "*"))


def unchanged(item: Item[Any]) -> Condition:
    """Nobody has written to the object since this item was read."""
    if not isinstance(item, Item):
        raise TypeError("unchanged() needs an item: for an object that did not exist, use missing()")
    if "etag" not in item.raw:
        raise ValueError("an item from a watch has no version: read the object with get()")
    return Condition(_tag=("if_match", item.raw["etag"]))
