"""Writes a nested map, and removes from it under a context."""

import os

import riak_compat  # noqa: F401

# isort: split
from riak import RiakClient, datatypes  # type: ignore[import-not-found]


def show(alice: datatypes.Map) -> None:
    address = alice.maps["address"]
    print(f"{alice.registers['name'].value} in {address.registers['city'].value}:", *sorted(address.sets["tags"]))


client = RiakClient(host=os.getenv("RIAK_HOST", "127.0.0.1"), pb_port=int(os.getenv("RIAK_PORT", "8087")))
bucket = client.bucket_type("maps").bucket("examples")

alice = datatypes.Map(bucket, "alice")
alice.registers["name"].assign("Alice")
alice.maps["address"].registers["city"].assign("Denpasar")
alice.maps["address"].sets["tags"].add("home")
alice.maps["address"].sets["tags"].add("work")
alice.store()
seen = bucket.get("alice")
show(seen)

# Meanwhile, another client adds "work" again.
other = datatypes.Map(bucket, "alice")
other.maps["address"].sets["tags"].add("work")
other.store()

# A fetched map sends its context. That limits the remove to what the fetch saw, so "work" stays.
seen.maps["address"].sets["tags"].discard("home")
seen.maps["address"].sets["tags"].discard("work")
seen.store()
show(bucket.get("alice"))
client.close()
