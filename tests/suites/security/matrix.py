#!/usr/bin/env python3
"""Sends every request of Riak's protocol as users with one permission each, granted in every way, and as a user with none.

usage: matrix.py PORT PROTO_DIR CERTIFICATES     with the commands of `matrix.py --commands` as security_file

The table lists the permissions that Riak needs. docs/reference/differences.md names the requests that need more in Ombak. People write this table by
hand, so that it is independent of the server's code.
"""
import socket, ssl, struct, sys

from replay import Schema, to_bytes  # noqa: F401  (only the messages by their names)

PERMISSIONS = (
    "riak_core.get_bucket riak_core.get_bucket_type riak_core.set_bucket riak_core.set_bucket_type riak_kv.delete riak_kv.get "
    "riak_kv.get_preflist riak_kv.index riak_kv.list_buckets riak_kv.list_keys riak_kv.mapreduce riak_kv.put search.admin search.query"
).split()
# The ways to grant a permission: the scope, and whether a user or a group gets it. {t} stands for each bucket type of
# the requests.
WAYS = {
    "bucket": ("{t} b", "user"), "type": ("{t}", "user"), "any": ("any", "user"), "group": ("any", "group"),
    "other-bucket": ("{t} other", "user"), "other-type": ("mult", "user"),
}
TYPES = ["default", "counters", "index", "schema"]
JOB = '{"inputs":[["b","k"]],"query":[{"map":{"language":"erlang","module":"riak_kv_mapreduce","function":"map_object_value"}}]}'
LINKS = '{"inputs":"b","query":[]}'

# code, message, fields, the permissions that it needs, and their scope: (type, bucket), or a type alone
TABLE = [
    (1, "RpbPingReq", {}, [], None),
    (3, "RpbGetClientIdReq", {}, [], None),
    (5, "RpbSetClientIdReq", {"client_id": "x"}, [], None),
    (7, "RpbGetServerInfoReq", {}, [], None),
    (9, "RpbGetReq", {"bucket": "b", "key": "k"}, ["riak_kv.get"], "default/b"),
    (11, "RpbPutReq", {"bucket": "b", "key": "k", "content": {"value": "v"}}, ["riak_kv.put"], "default/b"),
    (13, "RpbDelReq", {"bucket": "b", "key": "k"}, ["riak_kv.delete"], "default/b"),
    (15, "RpbListBucketsReq", {}, ["riak_kv.list_buckets"], "default"),
    (17, "RpbListKeysReq", {"bucket": "b"}, ["riak_kv.list_keys"], "default/b"),
    (19, "RpbGetBucketReq", {"bucket": "b"}, ["riak_core.get_bucket"], "default/b"),
    (21, "RpbSetBucketReq", {"bucket": "b", "props": {"allow_mult": True}}, ["riak_core.set_bucket"], "default/b"),
    (23, "RpbMapRedReq", {"request": JOB, "content_type": "application/json"}, ["riak_kv.mapreduce"], "default/b"),
    (23, "RpbMapRedReq", {"request": LINKS, "content_type": "application/json"}, ["riak_kv.list_keys", "riak_kv.mapreduce"], "default/b"),
    (25, "RpbIndexReq", {"bucket": "b", "index": "f_bin", "qtype": "eq", "key": "x"}, ["riak_kv.index"], "default/b"),
    (27, "RpbSearchQueryReq", {"q": "*:*", "index": "b"}, ["search.query"], "index/b"),
    (29, "RpbResetBucketReq", {"bucket": "b"}, ["riak_core.set_bucket"], "default/b"),
    (31, "RpbGetBucketTypeReq", {"type": "counters"}, ["riak_core.get_bucket_type"], "counters"),
    (32, "RpbSetBucketTypeReq", {"type": "counters", "props": {"n_val": 3}}, ["riak_core.set_bucket_type"], "counters"),
    (33, "RpbGetBucketKeyPreflistReq", {"bucket": "b", "key": "k"}, ["riak_kv.get_preflist"], "default/b"),
    # Riak needs no permission for this request.
    (40, "RpbCSBucketReq", {"bucket": "b", "start_key": "a"}, ["riak_kv.index"], "default/b"),
    (50, "RpbCounterUpdateReq", {"bucket": "b", "key": "c", "amount": 1}, ["riak_kv.put"], "default/b"),
    (52, "RpbCounterGetReq", {"bucket": "b", "key": "c"}, ["riak_kv.get"], "default/b"),
    (54, "RpbYokozunaIndexGetReq", {}, ["search.admin"], "index"),
    (56, "RpbYokozunaIndexPutReq", {"index": {"name": "b", "schema": "none"}}, ["search.admin"], "index"),
    (57, "RpbYokozunaIndexDeleteReq", {"name": "b"}, ["search.admin"], "index"),
    (58, "RpbYokozunaSchemaGetReq", {"name": "b"}, ["search.admin"], "schema"),
    (60, "RpbYokozunaSchemaPutReq", {"schema": {"name": "b"}}, ["search.admin"], "schema"),
    (80, "DtFetchReq", {"bucket": "b", "key": "k", "type": "counters"}, ["riak_kv.get"], "counters/b"),
    (82, "DtUpdateReq", {"bucket": "b", "key": "k", "type": "counters", "op": {"counter_op": {"increment": 1}}}, ["riak_kv.put"], "counters/b"),
]
# Every user gets the same error for these, with or without permissions.
REFUSED = {255: "Security not enabled; STARTTLS not allowed."}
SERVED = {code for code, *_ in TABLE}
REPLIES = {2, 4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 34, 41, 51, 53, 55, 59, 81, 83}  # these close the connection


def users():
    """Yields the name, the permission and the kind of grant of each user."""
    yield "nobody", None, None
    for permission in PERMISSIONS:
        for way in WAYS:
            yield f"{permission.split('.')[1]}-{way}", permission, way


def commands():
    yield "add-source all 127.0.0.0/8 trust"
    for name, permission, way in users():
        yield f"add-group g-{name}"
        yield f"add-user {name} groups=g-{name}"
        if permission:
            on, to = WAYS[way]
            for t in TYPES if "{t}" in on else [""]:
                yield f"grant {permission} on {on.format(t=t)} to {name if to == 'user' else 'g-' + name}"
    yield "enable"


def is_granted(permission, way, needed, on):
    reaches = {None: False, "any": True, "group": True, "type": True, "bucket": "/" in on, "other-bucket": False, "other-type": False}
    return permission == needed and reaches[way]


class Connection:
    def __init__(self, port, certificates, schema, user):
        self.schema = schema
        trusted = ssl.create_default_context(cafile=certificates + "/ca.pem")
        self.socket = trusted.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="localhost")
        assert self.ask(253, "RpbAuthReq", {"user": user, "password": ""}, ends=254) == []

    def frame(self):
        data = b""
        while len(data) < 4 or len(data) < 4 + struct.unpack(">I", data[:4])[0]:
            length = struct.unpack(">I", data[:4])[0] if len(data) >= 4 else 0
            more = self.socket.recv(4 + length - len(data))
            if not more: raise EOFError("the connection is closed")
            data += more
        return data[4], data[5:]

    def ask(self, code, message=None, body=None, ends=2):
        """Sends a request, and returns the texts of all errors in its answer. A ping after the request marks the end of the answer."""
        payload = self.schema.encode(message, body, None) if message else b""
        ping = b"" if ends != 2 else b"\0\0\0\1\1"
        self.socket.sendall(struct.pack(">IB", 1 + len(payload), code) + payload + ping)
        errors, pongs = [], 2 if code == 1 else 1
        while pongs:
            got, data = self.frame()
            if got == ends: pongs -= 1
            if got == 0: errors.append(self.schema.decode("RpbErrorResp", data)["errmsg"].decode())
        return errors


class Text:
    """Replaces an object of the replayer, which would fill in names. The texts here have none."""
    @staticmethod
    def text(value): return value


def main():
    if sys.argv[1:] == ["--commands"]: return print("\n".join(commands()))
    port, proto, certificates = int(sys.argv[1]), sys.argv[2], sys.argv[3]
    schema = Schema(proto)
    encode = schema.encode
    schema.encode = lambda message, body, env: encode(message, body, env or Text)
    passed = failed = 0
    for name, permission, way in users():
        connection = Connection(port, certificates, schema, name)
        checks = [(code, message, body, next((n for n in needed if not is_granted(permission, way, n, on)), None), on)
                  for code, message, body, needed, on in TABLE]
        for code, message, body, missed, on in checks:
            errors = connection.ask(code, message, body)
            denial = f"Permission denied: User '{name}' does not have '{missed}' on {on}"
            # A request with all permissions may fail for other reasons. Only a denial is wrong.
            is_right = errors == [denial] if missed else not any("denied" in error for error in errors)
            if not is_right: print(f"FAIL {name}: {message}: {errors}, wanted {denial if missed else 'no denial'}")
            passed += is_right; failed += not is_right
        if way in (None, "any"):
            for code in sorted(set(range(256)) - SERVED - REPLIES):
                errors, wanted = connection.ask(code), REFUSED.get(code, f"Unknown message code: {code}")
                if errors != [wanted]: print(f"FAIL {name}: code {code}: {errors}, wanted {wanted}")
                passed += errors == [wanted]; failed += errors != [wanted]
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
