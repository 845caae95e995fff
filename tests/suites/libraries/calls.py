"""calls.py URL: makes the calls in its input with the Python library, and prints what they return.

A call has the kind of bucket, its type, its name, a method and a key. A write also has a value and options, in the
notation of tagged.py. calls.mjs is the same for TypeScript.
"""

import json
import sys

from ombak import Ombak
from tagged import tag, untag


def make(db, kind, bucket_type, bucket, method, key, value=None, options=None):
    bucket = getattr(db, kind)(bucket, type=bucket_type)
    if method != "get":
        return getattr(bucket, method)(key, untag(value), **untag(options))
    item = bucket.get(key)
    if kind == "objects":
        return [tag([it.value, it.content_type, it.meta, it.indexes]) for it in item.siblings]
    return tag(item.value)


if __name__ == "__main__":
    db = Ombak(sys.argv[1])
    json.dump([make(db, *call) for call in json.load(sys.stdin)], sys.stdout)
