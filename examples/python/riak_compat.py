"""Lets `riak` 2.7.0 run on Python 3.7 and later. Import this module first."""

import collections
import collections.abc
from collections import namedtuple
from typing import Any


def _namedtuple(*args: Any, verbose: bool = False, **options: Any) -> Any:
    return namedtuple(*args, **options)


vars(collections)["namedtuple"] = _namedtuple
for _name in ("Iterable", "Mapping", "Sequence", "Set", "Sized"):
    setattr(collections, _name, getattr(collections.abc, _name))
