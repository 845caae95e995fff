# deadlines.py create|check DEADLINE PORT... : the client of deadlines.sh, with the
# unmodified PyPI package "riak" 2.7.0. DEADLINE is in Unix seconds.
import sys
import time

from riak.client import RiakClient
from riak.datatypes import Map

TOO_LATE = 75
action, deadline = sys.argv[1], int(sys.argv[2])
clients = [
    RiakClient(protocol="pbc", host="127.0.0.1", pb_port=int(port))
    for port in sys.argv[3:]
]
buckets = [client.bucket_type("logins").bucket("web") for client in clients]


def visit(bucket):
    login = Map(bucket, "short")
    login.counters["visits"].increment(1)
    login.store()


def create(bucket):
    for key, expires in [("short", deadline), ("long", deadline + 3600)]:
        login = Map(bucket, key)
        login.registers["expires"].assign(str(expires))
        login.store()


def check():
    visits = 0
    while time.time() < deadline:
        visits += 1
        for bucket in buckets:
            visit(bucket)
            login = Map(bucket, "short").reload()
            if time.time() < deadline:
                assert login.registers["expires"].value == str(deadline), login.value
                assert login.counters["visits"].value == visits, login.value
        time.sleep(max(0, min(0.2, deadline - time.time())))
    if visits < 2:
        sys.exit(TOO_LATE)
    for bucket in buckets:
        # An update just after the deadline may have created a new map.
        value = Map(bucket, "short").reload().value
        assert value in ({}, {("visits", "counter"): 1}), value
        expires = Map(bucket, "long").reload().registers["expires"].value
        assert expires == str(deadline + 3600), expires
    print(str(visits) + " updates on each server before the deadline")
    print(str(len(buckets)) + " passed, 0 failed")


if action == "create":
    for each in buckets:
        create(each)
else:
    check()
