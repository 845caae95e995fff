"""A client for Ombak's JSON API, with ordinary values and safe retries.

    carts = Ombak("http://127.0.0.1:8098").maps("carts")
    carts.update("ann", {"visits": increment(1), "tags": add("new"), "address": {"city": "Ubud"}})
    carts.get("ann")  # {"visits": 1, "tags": {"new"}, "address": {"city": "Ubud"}}
"""

from ._bucket import Change
from ._bucket_kinds import Counters, Maps, Models, Objects, Sets
from ._client import AsyncOmbak, Hit, Ombak, SearchPage
from ._conditions import Condition, exists, field, missing, unchanged
from ._drivers import Async, Blocking
from ._errors import (
    BatchError,
    ConditionFailed,
    FeedGap,
    NotApplied,
    OmbakError,
    OutcomeUnknown,
    SiblingsError,
    Unavailable,
)
from ._items import Item, Map, PlainObject, Sibling
from ._models import to_json
from ._queries import Page
from ._values import Siblings, add, append, increment, now, remove, replace, unset
from ._writes import Write

__all__ = [
    "Async", "AsyncOmbak", "BatchError", "Blocking", "Change", "Condition", "ConditionFailed", "Counters", "FeedGap",
    "Hit", "Item", "Map", "Maps", "Models", "NotApplied", "Objects", "Ombak", "OmbakError", "OutcomeUnknown",
    "Page", "PlainObject", "SearchPage", "Sets", "Sibling", "Siblings", "SiblingsError", "Unavailable", "Write",
    "add", "append", "exists", "field", "increment", "missing", "now", "remove", "replace", "to_json", "unchanged",
    "unset",
]
