"""How names, bytes and JSON appear in requests and responses."""

import json
import math
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

Json = dict[str, Any]
BASE64 = "base64:"


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite number")
    return number


def parse(text: str | bytes) -> Any:
    return json.loads(text, parse_float=_finite, parse_constant=_finite)


def dump(value: Any) -> str:
    return json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":"))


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
    return to_bytes(wire).decode("utf-8", "surrogateescape")


def from_name(name: str) -> str | Json:
    return from_bytes(name_bytes(name))


def from_field_name(name: str) -> str:
    wire = from_name(name)
    is_plain = isinstance(wire, str) and not wire.startswith(BASE64)
    return str(wire) if is_plain else BASE64 + b64encode(name_bytes(name)).decode()


def to_field_name(wire: str) -> str:
    return to_name({"base64": wire[len(BASE64):]}) if wire.startswith(BASE64) else wire


def path(*names: str) -> str:
    def segment(name: str) -> str:
        data = name_bytes(name)
        is_special = name in ("", ".", "..") or name.startswith(BASE64)
        return "/" + quote(BASE64.encode() + b64encode(data) if is_special else data, safe="")

    return "".join(map(segment, names))


@dataclass(frozen=True)
class Place:
    bucket_type: str
    bucket: str

    def path(self, *names: str) -> str:
        return path("types", self.bucket_type, "buckets", self.bucket, *names)


def query(parameters: Mapping[str, Any]) -> str:
    """Leaves out parameters that are None or False, and repeats those that are lists."""
    pairs = [
        f"{name}={'true' if item is True else quote(name_bytes(str(item)), safe='')}"
        for name, value in parameters.items() if value is not None and value is not False
        for item in (value if isinstance(value, list) else [value])
    ]
    return "?" + "&".join(pairs) if pairs else ""
