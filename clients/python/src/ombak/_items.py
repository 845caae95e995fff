"""The results of reads."""

from dataclasses import dataclass
from typing import Any

from . import _wire as wire
from ._errors import SiblingsError
from ._values import decode
from ._wire import Json, Place


class Item[T]:
    """An object as it was read. Pass it as `context` to a write that removes or replaces what you read."""

    def __init__(self, place: Place, key: str, raw: Json, value: T) -> None:
        self._place = place
        self.key = key
        self.raw = raw
        """The object as the JSON API returned it."""
        self.context: str = raw["context"]
        end = raw.get("expires_at")
        self.expires_at = wire.to_time(end) if end else None
        self._value = value

    @property
    def value(self) -> T:
        return self._value

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.key!r}, {self._value!r})"


class Map(dict[str, Any], Item[Json]):
    """A map. It is both an Item and the dict of its fields."""

    def __init__(self, place: Place, key: str, raw: Json) -> None:
        dict.__init__(self, decode(raw["value"]))
        Item.__init__(self, place, key, raw, {})

    @property
    def value(self) -> Json:
        return self


@dataclass(frozen=True)
class Sibling:
    """One value of a plain object: parsed JSON, a string for `text/*`, or bytes. `deleted` marks a tombstone."""

    value: Any
    content_type: str
    meta: dict[str, str]
    indexes: dict[str, list[str]]
    deleted: bool


class PlainObject(Item[Any]):
    """A plain object. It has several siblings after concurrent puts, if its bucket has `allow_mult`."""

    def __init__(self, place: Place, key: str, raw: Json) -> None:
        self.siblings = [_sibling(sibling) for sibling in raw["siblings"]]
        super().__init__(place, key, raw, self.siblings)

    @property
    def value(self) -> Any:
        """The only value. Raises SiblingsError if there are several."""
        if len(self.siblings) > 1:
            message = f"{self.key!r} has {len(self.siblings)} siblings: put one value with this object as context"
            raise SiblingsError(message, "siblings")
        return self.siblings[0].value


def is_json(content_type: str) -> bool:
    media_type = content_type.partition(";")[0].strip().lower()
    return media_type == "application/json" or media_type.endswith("+json")


def _sibling(raw: Json) -> Sibling:
    content_type = wire.to_name(raw.get("content_type", ""))
    data = wire.to_bytes(raw["value"])
    text = wire.from_bytes(data)
    value: Any = data
    if isinstance(text, str) and is_json(content_type):
        value = wire.parse_or(text, data, wire.parse_plain)
    elif isinstance(text, str) and content_type.lower().startswith("text/"):
        value = text
    indexes: dict[str, list[str]] = {}
    for name, term in raw.get("indexes", []):
        indexes.setdefault(wire.to_name(name), []).append(wire.to_name(term))
    meta = {wire.to_name(name): wire.to_name(entry) for name, entry in raw.get("meta", [])}
    return Sibling(value, content_type, meta, indexes, raw.get("deleted", False))


def decode_item(place: Place, key: str, raw: Json) -> Item[Any] | None:
    match raw["type"]:
        case None:
            return None
        case "map":
            return Map(place, key, raw)
        case "object":
            return PlainObject(place, key, raw)
        case "set" | "gset":
            return Item(place, key, raw, set(map(wire.to_name, raw["value"])))
        case _:
            return Item(place, key, raw, int(raw["value"]))
