#!/usr/bin/env python3
"""Sends every request of the HTTP API as users with one permission each or none, and without a login. The users are those of matrix.py.

usage: matrix_http.py HTTP_PORT HTTPS_PORT CERTIFICATES     with the commands of `matrix.py --commands` as security_file

The table lists the permissions that Riak needs. docs/reference/differences.md names the requests that need more in Ombak. People write this table by
hand, so that it is independent of the server's code.
"""
import base64, http.client, ssl, sys

from matrix import JOB, LINKS, is_granted, users

TEXT, JSON = "text/plain", "application/json"
# method, path, type and text of the body, the permissions that it needs, and their scope
TABLE = [
    ("GET", "/buckets/b/keys/k", None, None, ["riak_kv.get"], "default/b"),
    ("HEAD", "/buckets/b/keys/k", None, None, ["riak_kv.get"], "default/b"),
    ("PUT", "/buckets/b/keys/k", TEXT, "v", ["riak_kv.put"], "default/b"),
    ("POST", "/buckets/b/keys/k", TEXT, "v", ["riak_kv.put"], "default/b"),
    ("POST", "/buckets/b/keys", TEXT, "v", ["riak_kv.put"], "default/b"),
    ("DELETE", "/buckets/b/keys/k", None, None, ["riak_kv.delete"], "default/b"),
    ("GET", "/riak/b/k", None, None, ["riak_kv.get"], "default/b"),
    ("PUT", "/riak/b/k", TEXT, "v", ["riak_kv.put"], "default/b"),
    ("POST", "/riak/b", TEXT, "v", ["riak_kv.put"], "default/b"),
    ("DELETE", "/riak/b/k", None, None, ["riak_kv.delete"], "default/b"),
    ("GET", "/types/counters/buckets/b/keys/k", None, None, ["riak_kv.get"], "counters/b"),
    ("GET", "/buckets/b/keys?keys=true", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/buckets/b/keys?keys=stream", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/buckets/b/keys", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/riak/b?keys=true", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/buckets?buckets=true", None, None, ["riak_kv.list_buckets"], "default"),
    ("GET", "/buckets?buckets=stream", None, None, ["riak_kv.list_buckets"], "default"),
    ("GET", "/riak?buckets=true", None, None, ["riak_kv.list_buckets"], "default"),
    ("GET", "/types/counters/buckets?buckets=true", None, None, ["riak_kv.list_buckets"], "counters"),
    ("GET", "/buckets/b/props", None, None, ["riak_core.get_bucket"], "default/b"),
    ("PUT", "/buckets/b/props", JSON, '{"props":{"allow_mult":true}}', ["riak_core.set_bucket"], "default/b"),
    ("DELETE", "/buckets/b/props", None, None, ["riak_core.set_bucket"], "default/b"),
    ("GET", "/riak/b", None, None, ["riak_core.get_bucket"], "default/b"),
    ("PUT", "/riak/b", JSON, '{"props":{"allow_mult":true}}', ["riak_core.set_bucket"], "default/b"),
    ("GET", "/types/counters/props", None, None, ["riak_core.get_bucket_type"], "counters"),
    ("PUT", "/types/counters/props", JSON, '{"props":{"n_val":3}}', ["riak_core.set_bucket_type"], "counters"),
    ("GET", "/buckets/b/index/f_bin/x", None, None, ["riak_kv.index"], "default/b"),
    ("GET", "/buckets/b/index/f_bin/a/z?stream=true", None, None, ["riak_kv.index"], "default/b"),
    ("GET", "/buckets/b/counters/c", None, None, ["riak_kv.get"], "default/b"),
    ("POST", "/buckets/b/counters/c", TEXT, "1", ["riak_kv.put"], "default/b"),
    ("GET", "/types/counters/buckets/b/datatypes/k", None, None, ["riak_kv.get"], "counters/b"),
    ("POST", "/types/counters/buckets/b/datatypes/k", JSON, "1", ["riak_kv.put"], "counters/b"),
    ("POST", "/types/counters/buckets/b/datatypes", JSON, "1", ["riak_kv.put"], "counters/b"),
    ("POST", "/mapred", JSON, JOB, ["riak_kv.mapreduce"], "default/b"),
    ("POST", "/mapred", JSON, LINKS, ["riak_kv.list_keys", "riak_kv.mapreduce"], "default/b"),
    ("GET", "/ping", None, None, [], None),
    # In Riak, the next two requests need no login.
    ("GET", "/membership_request", None, None, [], None),
    ("GET", "/queuename/q", None, None, ["riak_kv.list_keys"], "any"),
    ("GET", "/aaebucketlist", None, None, ["riak_kv.list_keys"], "any"),
    ("GET", "/cachedtrees/nvals/3/root", None, None, ["riak_kv.list_keys"], "any"),
    ("GET", "/rangetrees/buckets/b/trees/small", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/siblings/types/counters/buckets/b/counts/2", None, None, ["riak_kv.list_keys"], "counters/b"),
    ("GET", "/objectstats/buckets/b", None, None, ["riak_kv.list_keys"], "default/b"),
    ("GET", "/erase/buckets/b", None, None, ["riak_kv.delete"], "default/b"),
    ("GET", "/reap/buckets/b", None, None, ["riak_kv.delete"], "default/b"),
]
OPEN = ["/", "/stats"]
WALK = "Link walking is deprecated in Riak 2.0 and is not compatible with security."


def has(permission, way, needed, on):
    return permission == needed and way in ("any", "group") if on == "any" else is_granted(permission, way, needed, on)


def main():
    http_port, https_port, certificates = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
    trusted = ssl.create_default_context(cafile=certificates + "/ca.pem")

    def ask(connection, method, path, media_type=None, body=None, user=None):
        headers = {"Content-Type": media_type} if media_type else {}
        if user: headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:x".encode()).decode()
        try:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
        except (http.client.RemoteDisconnected, OSError):
            # The server may refuse a request and close the connection before it has the whole body.
            connection.close()
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
        return answer.status, answer.read().decode("utf-8", "replace")

    results = []

    def check(what, got, is_right):
        if not is_right: print(f"FAIL {what}: {got}")
        results.append(is_right)

    connection = http.client.HTTPSConnection("localhost", https_port, context=trusted, timeout=60)
    plain = http.client.HTTPConnection("localhost", http_port, timeout=60)
    for name, permission, way in users():
        for method, path, media_type, body, needed, on in TABLE:
            status, text = ask(connection, method, path, media_type, body, name)
            missed = next((n for n in needed if not has(permission, way, n, on)), None)
            denial = f"Permission denied: User '{name}' does not have '{missed}' on {on}"
            # A request with all permissions may fail for other reasons. Only a denial is wrong.
            is_right = (status == 403 and text == ("" if method == "HEAD" else denial)) if missed else status not in (401, 403, 426)
            check(f"{name}: {method} {path}", (status, text[:200]), is_right)
    for method, path, media_type, body, *_ in TABLE:
        check(f"nobody: {method} {path}", got := ask(connection, method, path, media_type, body), got[0] == 401)
        check(f"without TLS: {method} {path}", got := ask(plain, method, path, media_type, body, "nobody"), got[0] == 426)
    for what, door, user in ("link walk", connection, "get-any"), ("link walk without login", connection, None), ("link walk without TLS", plain, None):
        status, text = ask(door, "GET", "/buckets/b/keys/k/_,_,1", user=user)
        check(what, (status, text), status == 403 and " ".join(text.split()) == WALK)
    # The server checks the form of a request before the login.
    for method, path, body in ("PUT", "/buckets/b/props", "x"), ("PUT", "/types/counters/props", "x"), ("POST", "/mapred", "x"), ("GET", "/mapred", None):
        for what, door in ("nobody", connection), ("without TLS", plain):
            check(f"{what}: malformed {method} {path}", got := ask(door, method, path, JSON, body), got[0] == 400)
    for path in OPEN:
        check(f"nobody: {path}", got := ask(connection, "GET", path), got[0] == 200)
        check(f"without TLS: {path}", got := ask(plain, "GET", path), got[0] == 200)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
