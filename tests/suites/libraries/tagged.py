"""The notation of clients/vectors.json for values that JSON lacks. tagged.mjs is the same for TypeScript."""

from base64 import b64decode, b64encode
from datetime import datetime
from decimal import Decimal

from ombak import Siblings, add, increment, unset

READERS = {
    "$set": set, "$int": int, "$float": float, "$decimal": Decimal, "$bytes": b64decode,
    "$date": datetime.fromisoformat, "$increment": lambda amount: increment(untag(amount)), "$unset": lambda _: unset(),
}


def untag(value):
    if isinstance(value, list):
        return [untag(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "$add" in value or "$remove" in value:
        return add(*value.get("$add", [])).remove(*value.get("$remove", []))
    for name in READERS.keys() & value.keys():
        return READERS[name](value[name])
    return {name: untag(member) for name, member in value.items()}


def tag(value):
    if isinstance(value, dict):
        return {name: tag(member) for name, member in value.items()}
    if isinstance(value, list):
        return [tag(item) for item in value]
    if isinstance(value, set):
        return {"$set": sorted(value)}
    if isinstance(value, Siblings):
        return {"$siblings": tag(value.values)}
    if isinstance(value, bytes):
        return {"$bytes": b64encode(value).decode()}
    if isinstance(value, datetime):
        return {"$date": value.isoformat(timespec="milliseconds").replace("+00:00", "Z")}
    if hasattr(value, "text") and Decimal(value.text) != Decimal(repr(value)):
        return {"$decimal": value.text}
    if isinstance(value, int | float) and abs(value) >= 2**53:
        return {"$int": str(value)} if isinstance(value, int) else {"$float": repr(value)}
    return value


def strict(value):
    """A form in which True differs from 1, and 2.0 equals 2."""
    if isinstance(value, dict):
        return {name: strict(member) for name, member in value.items()}
    if isinstance(value, list):
        return [strict(item) for item in value]
    return ("boolean", value) if isinstance(value, bool) else value
