"""How names, bytes and JSON appear in requests and responses."""

import json
import math
import re
from base64 import b64decode, b64encode, urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from enum import Enum
from functools import cached_property
from typing import Any
from urllib.parse import quote

Json = dict[str, Any]
_PLAIN_SEGMENT = re.compile(r"[\w-][\w.-]*", re.ASCII)
# Clients and proxies would change these in a path, even if they are percent-encoded.
_SPECIAL_SEGMENT = re.compile(r"\A(\.{0,2}\Z|base64:)|[/\\\0]")
dump = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode
dump_text = json.encoder.encode_basestring


class ExactFloat(float):
    """A number with more digits than a float has. It keeps them, so that writing it back changes nothing."""

    text: str


class ExactTime(datetime):
    """The same for a time with nanoseconds."""

    text: str


def to_time(text: str) -> datetime:
    if len(text) <= len("2000-01-01T00:00:00.000000Z"):
        return datetime.fromisoformat(text)
    time = ExactTime.fromisoformat(text)
    time.text = text
    return time


def dump_number(number: float | Decimal | None) -> str:
    if type(number) is int or isinstance(number, Decimal) and number.is_finite():
        return str(number)
    if number is None or type(number) is bool:
        return "null" if number is None else "true" if number else "false"
    return getattr(number, "text", None) or dump(float(number) if isinstance(number, Decimal) else number)


def _exact(text: str) -> float:
    if len(text) < 16 and "e" not in text.lower() or repr(float(text)) == text:
        return float(text)
    number = ExactFloat(text)
    number.text = text
    return number


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite number")
    return number


parse = json.JSONDecoder(parse_float=_exact).decode
parse_plain = json.JSONDecoder(parse_float=_finite, parse_constant=_finite).decode


def parse_or(text: str, fallback: Any, parse: Any = parse) -> Any:
    try:
        return parse(text)
    except (ValueError, RecursionError):
        return fallback


def is_whole(listed: Json) -> bool:
    """Whether an item of a page or batch has its object."""
    return "too_large" not in listed and "error" not in listed


def text_of(term: object) -> str:
    """The text of an index term or a parameter."""
    return str(term.value if isinstance(term, Enum) else term)


def name_bytes(name: str) -> bytes:
    """A key, field name or member. Bytes that are not UTF-8 are represented by lone surrogates, as in file names."""
    if not isinstance(name, str):
        raise TypeError(f"keys, field names and set members must be strings, not {name!r}")
    return name.encode("utf-8", "surrogateescape")


def to_bytes(wire: Any) -> bytes:
    return wire.encode() if isinstance(wire, str) else b64decode(wire["base64"])


def from_bytes(data: bytes) -> str | Json:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": b64encode(data).decode()}


def to_name(wire: Any) -> str:
    return wire if isinstance(wire, str) else to_bytes(wire).decode("utf-8", "surrogateescape")


def from_name(name: str) -> str | Json:
    return name if type(name) is str and name.isascii() else from_bytes(name_bytes(name))


def dump_name(name: str) -> str:
    return dump_text(name) if type(name) is str and name.isascii() else dump(from_name(name))


def _segment(name: str) -> str:
    if type(name) is str and _PLAIN_SEGMENT.fullmatch(name):
        return name
    data = name_bytes(name)
    return quote(b"base64:" + urlsafe_b64encode(data) if _SPECIAL_SEGMENT.search(name) else data, safe="")


def path(*names: str) -> str:
    return "/" + "/".join(map(_segment, names))


@dataclass(frozen=True)
class Place:
    bucket_type: str
    bucket: str

    @cached_property
    def prefix(self) -> str:
        return path("types", self.bucket_type, "buckets", self.bucket)

    @cached_property
    def members(self) -> str:
        """Names the bucket in a write of a transaction."""
        return f',"bucket_type":{dump_name(self.bucket_type)},"bucket":{dump_name(self.bucket)}'

    def path(self, *names: str) -> str:
        return self.prefix + path(*names)

    def key_path(self, key: str) -> str:
        return f"{self.prefix}/keys/{_segment(key)}"


def query(parameters: Mapping[str, Any]) -> str:
    """Leaves out parameters that are None or False, and repeats those that are lists."""
    pairs = [
        f"{name}={'true' if item is True else quote(name_bytes(text_of(item)), safe='')}"
        for name, value in parameters.items() if value is not None and value is not False
        for item in (value if isinstance(value, list) else [value])
    ]
    return "?" + "&".join(pairs) if pairs else ""
