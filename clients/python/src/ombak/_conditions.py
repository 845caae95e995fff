"""Conditions for the `require` argument of a write."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, NoReturn

from ._items import Item
from ._values import encode, encode_name


@dataclass(frozen=True)
class Condition:
    """Made by `field`, `exists`, `missing` or `unchanged`."""

    _json: str = ""
    _tag: tuple[str, str] | None = None
    """`if_match` or `if_none_match`, and its value."""

    def __bool__(self) -> bool:
        raise TypeError("`and`, `or` and `not` do not combine conditions: pass a list, which requires them all")


def as_list(given: Condition | Iterable[Condition] | None) -> list[Condition]:
    """Refuses anything else. A False that counted as no condition would make a write unconditional."""
    conditions = [] if given is None else list(given) if isinstance(given, Iterable) else [given]
    if not all(isinstance(condition, Condition) for condition in conditions):
        raise TypeError("pass a condition, such as field('n').equals(1), or a list of conditions")
    return conditions


def _comparison(name: str) -> Callable[[Field, Any], Condition]:
    return lambda field, operand: Condition(f'{{{field._json}"{name}":{encode(operand)}}}')


class Field:
    def __init__(self, path: tuple[str, ...]) -> None:
        self._json = f'"field":[{",".join(map(encode_name, path))}],' if path else ""

    def __eq__(self, other: object) -> NoReturn:
        raise TypeError("`==` and `!=` do not make a condition: use equals() or not_equals()")

    __hash__ = object.__hash__

    equals = _comparison("equals")
    not_equals = _comparison("not_equals")
    at_least = _comparison("at_least")
    at_most = _comparison("at_most")
    greater_than = _comparison("greater_than")
    less_than = _comparison("less_than")
    contains = _comparison("contains")
    lacks = _comparison("lacks")

    def one_of(self, *values: Any) -> Condition:
        """Takes the values as arguments, or as one collection."""
        is_collection = len(values) == 1 and isinstance(values[0], list | tuple | set | frozenset)
        return _comparison("one_of")(self, list(values[0]) if is_collection else values)

    def exists(self) -> Condition:
        return _comparison("exists")(self, True)

    def missing(self) -> Condition:
        return _comparison("exists")(self, False)


def field(*path: str) -> Field:
    """A value of a map, by the names that lead to it. Without names, this is the counter or set itself."""
    return Field(path)


def exists() -> Condition:
    """The object exists."""
    return Condition(_tag=("if_match", "*"))


def missing() -> Condition:
    """The object does not exist."""
    return Condition(_tag=("if_none_match", "*"))


def unchanged(item: Item[Any]) -> Condition:
    """Nobody has written to the object since this item was read."""
    if not isinstance(item, Item) or not item.raw.get("etag"):
        raise TypeError("unchanged() needs an item that is not from a watch: if there was none, use missing()")
    return Condition(_tag=("if_match", item.raw["etag"]))
