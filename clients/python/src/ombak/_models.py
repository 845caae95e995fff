"""Converts Python's own types, such as dataclasses, enums and dates, to the values of a document and back."""

import dataclasses
from base64 import b64encode
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from contextlib import suppress
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from types import UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints, is_typeddict
from uuid import UUID

from . import _wire as wire

_hints = cache(get_type_hints)


def to_json(value: Any) -> Any:
    """Converts what `json` cannot, as in `json.dumps(item, default=to_json)`. Sets become lists, and times strings."""
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, AbstractSet):
        return sorted(value)
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError(f"{value} has no time zone")
    if isinstance(value, date | UUID | Decimal | bytes):
        text = b64encode(value).decode() if isinstance(value, bytes) else str(value).replace(" ", "T")
        return getattr(value, "text", text)
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "model_dump"):
        return value.model_dump(by_alias=True, round_trip=True)
    raise TypeError(f"{value!r} cannot be stored")


def _with_decimals(value: Any) -> Any:
    """Pydantic would round an ExactFloat, even for a field of type Decimal."""
    if isinstance(value, dict):
        return {name: _with_decimals(member) for name, member in value.items()}
    if isinstance(value, list):
        return list(map(_with_decimals, value))
    return Decimal(value.text) if isinstance(value, wire.ExactFloat) else value


def lost_names(stored: Any, kept: Any) -> Iterator[str]:
    """Yields the paths that the first JSON value has, and the second lacks."""
    if isinstance(stored, list) and isinstance(kept, list):
        stored, kept = dict(enumerate(stored)), dict(enumerate(kept))
    if isinstance(stored, dict) and isinstance(kept, dict):
        for name, member in stored.items():
            yield from (f"{name}.{inner}" for inner in lost_names(member, kept[name])) if name in kept else [str(name)]


def convert(value: Any, model: Any) -> Any:
    """Raises TypeError or ValueError if the value does not fit. A dataclass ignores names that it does not declare."""
    kind = get_origin(model) or model
    arguments = get_args(model)
    if kind in (Union, UnionType):
        for option in arguments:
            with suppress(TypeError, ValueError):
                return convert(value, option)
    elif kind is Literal:
        if value in arguments:
            return value
    elif not isinstance(kind, type) or kind is Any:
        return value
    elif hasattr(kind, "model_validate"):
        return kind.model_validate(_with_decimals(value))
    elif isinstance(value, dict) and (dataclasses.is_dataclass(kind) or is_typeddict(kind)):
        hints = _hints(kind)
        fields = {name: convert(member, hints.get(name, Any)) for name, member in value.items()}
        if is_typeddict(kind):
            return fields
        return kind(**{it.name: fields[it.name] for it in dataclasses.fields(kind) if it.init and it.name in fields})
    elif isinstance(value, dict) and arguments and issubclass(dict, kind):
        return {convert(name, arguments[0]): convert(member, arguments[1]) for name, member in value.items()}
    elif isinstance(value, list | set) and (kind in (tuple, frozenset) or isinstance(value, kind)):
        is_fixed = kind is tuple and arguments and ... not in arguments
        models = arguments if is_fixed else [arguments[0] if arguments else Any] * len(value)
        items = [convert(item, model) for item, model in zip(value, models, strict=True)]
        return (kind if kind in (tuple, frozenset) else type(value))(items)
    elif kind in (Decimal, float) and isinstance(value, int | float) and not isinstance(value, bool):
        return Decimal(wire.dump_number(value)) if kind is Decimal else value if isinstance(value, float) else float(value)
    elif issubclass(kind, Enum) or kind is UUID and isinstance(value, str):
        return kind(value)
    elif kind in (date, datetime) and isinstance(value, str):
        return kind.fromisoformat(value.replace("Z", "+00:00"))
    elif isinstance(value, kind):
        return value
    raise TypeError(f"the stored value {value!r} does not fit {model}")
