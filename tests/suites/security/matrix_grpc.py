#!/usr/bin/env python3
"""Calls every gRPC method as users with one permission each, granted in every way, as a user with none, and with wrong logins.

usage: matrix_grpc.py PORT CERTIFICATES     with the commands of `matrix_grpc.py --commands` as security_file, and stubs of proto/ in PYTHONPATH
"""
import base64, sys

PERMISSIONS = ["atomix.admin", "atomix.backup", "atomix.get", "atomix.put", "atomix.remove"]
WAYS = {"map": "app m", "namespace": "app", "any": "any", "other-map": "app other", "other-namespace": "other"}

# method, permission, and whether a grant on the map or group `m` in the namespace `app` is enough
TABLE = {
    "Put": ("atomix.put", True), "Get": ("atomix.get", True), "Remove": ("atomix.remove", True), "Backup": ("atomix.backup", True),
    "JoinPartitionGroup": ("atomix.admin", True), "JoinCluster": ("atomix.admin", True),
    # These methods concern all maps, so they need a grant on everything.
    "ListDigests": ("atomix.backup", False), "FindMissing": ("atomix.backup", False), "Adopt": ("atomix.backup", False),
}
OPEN = ["Check", "ServerReflectionInfo"]


def users():
    yield "nobody", None, None
    for permission in PERMISSIONS:
        for way in WAYS:
            yield f"{permission.split('.')[1]}-{way}", permission, way


def commands():
    yield "add-source all 127.0.0.0/8 password"
    yield "add-user alice"
    yield "add-source alice 127.0.0.0/8 certificate"
    yield "grant atomix.get on any to alice"
    for name, permission, way in users():
        yield f"add-user {name} password=secret"
        if permission: yield f"grant {permission} on {WAYS[way]} to {name}"
    yield "enable"


def main():
    if sys.argv[1:] == ["--commands"]: return print("\n".join(commands()))
    import grpc
    from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
    from atomix.cluster import cluster_pb2, cluster_pb2_grpc
    from atomix.partition import partition_pb2, partition_pb2_grpc
    from atomix.pb.map import map_pb2, map_pb2_grpc
    from ombak import standby_pb2, standby_pb2_grpc
    port, certificates = sys.argv[1:]
    read = lambda name: open(f"{certificates}/{name}.pem", "rb").read()

    def channel(certificate=None):
        own = dict(private_key=read(certificate + "-key"), certificate_chain=read(certificate)) if certificate else {}
        return grpc.secure_channel(f"localhost:{port}", grpc.ssl_channel_credentials(read("ca"), **own))

    header = {"protocol": {"namespace": "p", "name": "q"}, "primitive": {"namespace": "app", "name": "m"}, "partition": 8}
    group = {"namespace": "app", "name": "m"}

    def calls(channel, metadata):
        """Returns a function for each method, by its name. For a stream, it returns the first answer."""
        maps, standby = map_pb2_grpc.MapServiceStub(channel), standby_pb2_grpc.StandbyServiceStub(channel)
        partitions, cluster = partition_pb2_grpc.PartitionServiceStub(channel), cluster_pb2_grpc.ClusterServiceStub(channel)
        reflection = reflection_pb2_grpc.ServerReflectionStub(channel)
        health = channel.unary_unary("/grpc.health.v1.Health/Check", request_serializer=bytes, response_deserializer=bytes)
        more = dict(metadata=metadata, timeout=30)
        entry = {"key": "foo", "value": {"value": b"x", "version": 1}, "digest": {"term": 1, "timestamp": 1}}
        asked = reflection_pb2.ServerReflectionRequest(list_services="")
        return {
            "Put": lambda: maps.Put(map_pb2.PutRequest(header=header, key="foo", value={"value": b"x"}), **more),
            "Get": lambda: maps.Get(map_pb2.GetRequest(header=header, key="foo"), **more),
            "Remove": lambda: maps.Remove(map_pb2.RemoveRequest(header=header, key="foo"), **more),
            "Backup": lambda: list(maps.Backup(iter([map_pb2.BackupRequest(header=header, entries=[entry])]), **more)),
            "JoinPartitionGroup": lambda: next(partitions.JoinPartitionGroup(partition_pb2.JoinPartitionGroupRequest(group_id=group), **more)),
            "JoinCluster": lambda: next(cluster.JoinCluster(cluster_pb2.JoinClusterRequest(cluster_id=group), **more)),
            "ListDigests": lambda: standby.ListDigests(standby_pb2.ListDigestsRequest(partition=8), **more),
            "FindMissing": lambda: standby.FindMissing(standby_pb2.FindMissingRequest(partition=8), **more),
            "Adopt": lambda: standby.Adopt(standby_pb2.AdoptRequest(origin=1, is_known=True), **more),
            "Check": lambda: health(b"", **more),
            "ServerReflectionInfo": lambda: next(reflection.ServerReflectionInfo(iter([asked]), **more)),
        }

    def status(call):
        try: call()
        except grpc.RpcError as error: return error.code().name
        return "OK"

    results = []

    def check(what, got, is_right):
        if not is_right: print(f"FAIL {what}: {got}")
        results.append(is_right)

    basic = lambda user, password, scheme="Basic": [("authorization", f"{scheme} " + base64.b64encode(f"{user}:{password}".encode()).decode())]
    with channel() as connection:
        for name, permission, way in users():
            for method, call in calls(connection, basic(name, "secret")).items():
                needed, reaches_map = TABLE.get(method, (None, None))
                granted = method in OPEN or needed == permission and way in (["map", "namespace", "any"] if reaches_map else ["any"])
                got = status(call)
                check(f"{name}: {method}", got, (got != "PERMISSION_DENIED") if granted else got == "PERMISSION_DENIED")
        # Anybody may ask for the health of the server, even without a login.
        for what, metadata in {"no login": [], "a wrong password": basic("get-any", "x"), "no such user": basic("eve", "secret"),
                               "no base64": [("authorization", "Basic ?")]}.items():
            for method, call in calls(connection, metadata).items():
                got = status(call)
                check(f"{what}: {method}", got, got == ("OK" if method in OPEN else "UNAUTHENTICATED"))
        got = status(calls(connection, basic("get-any", "secret", "Bearer"))["Get"])
        check("bearer", got, got == "OK")
    for certificate, metadata, wanted in [("alice", [], "OK"), ("alice", basic("alice", ""), "OK"), ("bob", basic("alice", ""), "UNAUTHENTICATED"),
                                          ("bob", [], "UNAUTHENTICATED"), ("otherca", [], "UNAVAILABLE")]:
        with channel(certificate) as connection:
            got = status(calls(connection, metadata)["Get"])
            check(f"certificate {certificate}", got, got == wanted)
    with grpc.insecure_channel(f"localhost:{port}") as connection:
        got = status(calls(connection, basic("get-any", "secret"))["Get"])
        check("without TLS", got, got == "UNAUTHENTICATED")
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
