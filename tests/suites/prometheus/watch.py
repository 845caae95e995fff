"""Watches servers with Prometheus: run.sh says what for.

Each server has a name, which Prometheus uses as its instance:
  loaded    gets requests of every kind, and has a certificate that ends tomorrow
  standby   is the standby of `loaded`, and is killed
  failed    cannot write its log
  damaged   has a corrupt block in a table
  small     has a small disk
  stalled   gets more writes than its slow disk takes
  member    is the primary of a group, and needs a backup that is killed
"""

import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

OMBAK, DEPLOY = sys.argv[1], Path(sys.argv[2])
SECONDS = 70
# The standby is killed this long before the end.
SECONDS_ALONE = 30
# Prometheus scrapes every second here. The test of the alerts stretches that to the usual interval.
SCRAPE_SECONDS = 15

EXPECTED = {
    ("OmbakDown", "standby"),
    ("OmbakStoreFailed", "failed"),
    ("OmbakStoreDamaged", "damaged"),
    ("OmbakDiskFilling", "small"),
    ("OmbakWritesStall", "stalled"),
    ("OmbakCertificateEnding", "loaded"),
    ("OmbakStandbyBehind", "loaded"),
    ("OmbakBackupOld", "stalled"),
    ("OmbakGroupMemberNotReady", "member"),
    ("OmbakGroupMemberOut", "member"),
    ("OmbakArchiveBehind", "archived"),
    ("OmbakArchiveFailing", "archived"),
    ("OmbakArchiveGap", "archived"),
    ("OmbakArchiveFailing", "follower"),
    ("OmbakArchiveStandbyBehind", "follower"),
    ("OmbakReplaced", "replaced"),
    ("OmbakArchiveStale", "follower"),
    ("OmbakArchiveStale", "replaced"),
    ("OmbakArchiveStrandedWrites", "successor"),
    ("OmbakArchiveConflict", "second"),
    ("OmbakArchiveConflict", "successor"),
}

processes = []


def start(command, **options):
    process = subprocess.Popen(command, **options)
    processes.append(process)
    return process


def wait_for(process, log, pattern):
    """Waits until a process has written a line, and returns the groups of the pattern."""
    deadline = time.monotonic() + 600
    while time.monotonic() < deadline:
        ended = process.poll() is not None
        found = re.search(pattern, log.read_text())
        if found:
            return found.groups()
        if ended:
            sys.exit(f"{process.args} ended:\n{log.read_text()}")
        time.sleep(0.05)
    sys.exit(f"{process.args} did not start:\n{log.read_text()}")


class Server:
    def __init__(self, work, name, before=(), **settings):
        self.name, self.data, out = name, work / name / "data", work / name / "out"
        out.parent.mkdir(exist_ok=True)
        env = {key: value for key, value in os.environ.items() if not key.startswith("OMBAK_")}
        env |= {"OMBAK_HTTP_LISTEN": "127.0.0.1:0", "OMBAK_GRPC_LISTEN": "127.0.0.1:0"}
        env |= {f"OMBAK_{key.upper()}": str(value) for key, value in settings.items()}
        command = [*before, OMBAK, "--data-dir", self.data, "serve", "--pbc", "127.0.0.1:0"]
        with out.open("w") as lines:
            self.process = start(command, env=env, stdout=lines, stderr=subprocess.STDOUT, cwd=work)
        wait_for(self.process, out, "(?m)^data in ")
        printed = out.read_text()
        self.riak = re.search(r"serves Riak clients on (\S+)", printed)[1]
        self.http = re.search(r"serves Riak's HTTP API on (\S+)", printed)[1]
        self.https = re.search(r"over TLS on (\S+)|$", printed)[1]
        self.grpc = re.search(r"serves maps over gRPC on (\S+)", printed)[1]

    def ombak(self, *arguments):
        """Begins a command against this server."""
        return start([OMBAK, "--data-dir", self.data, *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def bench(self, workload, *options):
        self.ombak("bench", workload, "--host", self.riak, "--seconds", str(SECONDS), "--json", *options)

    def ask(self, path, data=None, method=None, **headers):
        """Sends a request over HTTP, and returns the status."""
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        request = urllib.request.Request(f"http://{self.http}{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=120) as answer:
                answer.read()
                return answer.status
        except urllib.error.HTTPError as refusal:
            return refusal.code


def certificate(work):
    files = {"tls_certificate_file": work / "cert.pem", "tls_key_file": work / "key.pem"}
    command = "openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -keyout key.pem -out cert.pem"
    subprocess.run(command.split(), cwd=work, check=True, stderr=subprocess.DEVNULL)
    return files


def start_servers(work):
    loaded = Server(work, "loaded", https_listen="127.0.0.1:0", **certificate(work))
    standby = Server(work, "standby")
    # Writes return an error once the log has reached this size, in units of 512 bytes.
    failed = Server(work, "failed", ["sh", "-c", "trap '' XFSZ; ulimit -f 20480; exec \"$@\"", "sh"])
    small_disk = 'mkdir small/data && mount -t tmpfs -o size=600m,mode=700 small small/data && exec "$@"'
    small = Server(work, "small", ["unshare", "-rm", "sh", "-c", small_disk, "sh"])
    # On a busy machine, the load alone may be too slow to make writes wait.
    syncs = "fsync,fdatasync"
    slow_disk = f"strace -Df --seccomp-bpf -o /dev/null -e trace={syncs} -e inject={syncs}:delay_enter=100ms"
    stalled = Server(work, "stalled", slow_disk.split(), store_memory_bytes_max=32 << 20)
    return loaded, standby, failed, small, stalled, start_group(work), start_damaged(work)


def start_damaged(work):
    server = Server(work, "damaged")
    objects = [{"bucket": "b", "key": str(key), "siblings": [{"value": os.urandom(500).hex()}]} for key in range(1000)]
    (work / "objects.jsonl").write_text("\n".join(map(json.dumps, objects)))
    assert server.ombak("import", "jsonl", work / "objects.jsonl").wait() == 0
    assert server.ombak("compact").wait() == 0
    table = max((server.data / "rows/tables").iterdir(), key=lambda file: (file.stat().st_size, int(file.name)))
    with table.open("r+b") as file:
        file.seek(table.stat().st_size // 2)
        file.write(bytes(64))
    assert server.ombak("export").wait() == 1
    return server


def start_group(work):
    host = f"127.{os.getpid() >> 8 & 255 or 1}.{os.getpid() & 255}.255"
    url, peer = f"http://{host}:23790", f"http://{host}:23800"
    urls = f"--listen-client-urls {url} --advertise-client-urls {url} --listen-peer-urls {peer}"
    peers = f"--initial-advertise-peer-urls {peer} --initial-cluster default={peer}"
    start(["etcd", *urls.split(), *peers.split()], cwd=work, stderr=subprocess.DEVNULL)
    group = {"group_etcd_endpoints": url, "group_name": "g", "group_local_objects": True, "group_in_sync_min": 2}
    member = Server(work, "member", group_member="a", group_lease_ms="1m", **group)
    wait_for(member.process, work / "member/out", "this member is the primary")
    backup = Server(work, "backup", group_member="b", **group)
    wait_for(member.process, work / "member/out", r'in_sync=\["a", "b"\]')
    backup.process.kill()
    return member


def start_archives(work):
    """A server and its standby whose archive has become a file, and a primary whose standby was promoted."""
    urls = [(work / name).as_uri() for name in ("broken", "ended")]
    archived = Server(work, "archived", archive_url=urls[0], archive_backlog_bytes_max=1 << 20)
    follower = Server(work, "follower", standby_of_archive=urls[0])
    (work / "broken").rename(work / "gone")
    (work / "broken").touch()
    assert archived.ask("/buckets/b/keys/k", os.urandom(2 << 20), "PUT", Content_Type="a/b") == 204
    replaced = Server(work, "replaced", archive_url=urls[1])
    assert Server(work, "promoted", standby_of_archive=urls[1]).ombak("promote").wait() == 0
    return archived, follower, replaced


def start_failover_problems(work):
    """A promoted standby that lacks a write of its primary, and a second database in their archive."""
    url = (work / "stranded").as_uri()
    paused = Server(work, "paused", archive_url=url, archive_interval_ms="1m")
    successor = Server(work, "successor", standby_of_archive=url, archive_url=url)
    assert paused.ask("/buckets/b/keys/k", b"v", "PUT", Content_Type="a/b") == 204
    paused.process.send_signal(signal.SIGSTOP)
    assert successor.ombak("promote", "--accept-loss").wait() == 0
    paused.process.send_signal(signal.SIGCONT)
    second = Server(work, "second")
    assert second.ask("/buckets/b/keys/k", b"v", "PUT", Content_Type="a/b") == 204
    second.process.terminate()
    assert second.process.wait() == 0
    return successor, Server(work, "second", archive_url=url)


def make_causes(loaded, standby, failed, stalled):
    for server in loaded, stalled:
        assert server.ombak("backup", "--to", "-").wait() == 0
    os.utime(stalled.data / "LAST_BACKUP", (time.time() - 27 * 3600,) * 2)
    loaded.ombak("map", "backup", "--to", standby.grpc)
    failed.bench("put", "--connections", "4", "--value-bytes", "100000", "--value-random-percent", "100")
    stalled.bench("put", "--connections", "32", "--value-bytes", "1000000", "--value-random-percent", "100")
    loaded.bench("mixed", "--connections", "4", "--rate", "200")


def ask_everything(server, number):
    """Sends some of what the load has none of."""
    server.ask(f"/buckets/b/keys/{number}", b"v", "PUT", Content_Type="text/plain", X_Riak_Index_field_bin="x")
    server.ask(f"/buckets/b/keys/{number - 5}", method="DELETE")
    for path in "/buckets?buckets=true", "/buckets/b/keys?keys=true", "/buckets/b/index/field_bin/x":
        assert server.ask(path) == 200, path
    assert server.ask("/buckets/b/keys/k?r=nonsense") == 400
    job = {"inputs": "b", "query": [{"map": {"language": "erlang", "module": "riak_kv_mapreduce", "function": "map_object_value"}}]}
    assert server.ask("/mapred", json.dumps(job).encode(), Content_Type="application/json") == 200
    server.ombak("map", "put", "m", "k", str(number)).wait()
    subprocess.run(["curl", "-sk", f"https://{server.https}/ping"], check=True, stdout=subprocess.DEVNULL)


class Prometheus:
    def __init__(self, work, servers):
        targets = [{"targets": [server.http], "labels": {"instance": server.name}} for server in servers]
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(DEPLOY / "prometheus/alerts.yml")],
            "scrape_configs": [{"job_name": "ombak", "static_configs": targets}],
        }
        # JSON is YAML too.
        (work / "prometheus.yml").write_text(json.dumps(config))
        log = work / "prometheus.log"
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus", "--web.listen-address=127.0.0.1:0"]
        with log.open("w") as lines:
            process = start(["prometheus", *options], cwd=work, stderr=lines)
        [address] = wait_for(process, log, r'msg="Listening on" address=(\S+)')
        self.url = f"http://{address}/api/v1"

    def ask(self, path, **parameters):
        with urllib.request.urlopen(f"{self.url}/{path}?{urllib.parse.urlencode(parameters)}", timeout=120) as answer:
            return json.load(answer)["data"]

    def alerts(self):
        return [rule for group in self.ask("rules")["groups"] for rule in group["rules"]]


def queries_without_data(prometheus):
    """All queries of the dashboard, filled in as Grafana does, that find nothing."""
    panels = json.loads((DEPLOY / "grafana/ombak.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    queries = [query.replace("$instance", ".*").replace("$__rate_interval", "20s") for query in queries]
    assert len(queries) > 40 and not any("$" in query for query in queries)
    for query in queries:
        found = prometheus.ask("query", query=query)["result"]
        if all(math.isnan(float(series["value"][1])) for series in found):
            yield query


def scraped_series(prometheus, names, began):
    """What was scraped under these names, as `promtool test rules` wants it."""
    query = f'{{__name__=~"{"|".join(sorted(names))}"}}'
    data = prometheus.ask("query_range", query=query, start=began, end=began + SECONDS, step=1)
    for series in data["result"]:
        labels = dict(series["metric"])
        name = labels.pop("__name__")
        values = {round(at - began): float(value) for at, value in series["values"]}
        if name.endswith("_timestamp_seconds"):
            # The clock of the test begins with 0.
            values = {at: value - began for at, value in values.items()}
        if re.search("_(total|sum|count|bucket)$", name):
            # In the test, more time passes between two scrapes. So counters must rise by more.
            values = {at: value * SCRAPE_SECONDS for at, value in values.items()}
        values = [f"{values[at]:f}" if at in values else "_" for at in range(SECONDS + 1)]
        labels = ",".join(f"{label}={json.dumps(value)}" for label, value in labels.items())
        yield {"series": f"{name}{{{labels}}}", "values": " ".join(values)}


def check_alerts(work, prometheus, began):
    """Has promtool say which alerts fire at the end."""
    tested_separately = re.findall(r'alertname="(\w+)"', Path(__file__).with_name("synthetic.yml").read_text())
    rules = [rule for rule in prometheus.alerts() if rule["name"] not in tested_separately]
    assert {rule["name"] for rule in rules} == {name for name, _ in EXPECTED}, "there is a cause for every alert"
    names = {name for rule in rules for name in re.findall(r"\b(?:up\b|ombak_\w+)", rule["query"])}
    series = list(scraped_series(prometheus, names, began))
    missing = names - {one["series"].split("{")[0] for one in series}
    assert not missing, f"not scraped: {missing}"
    firing = [{"labels": f'{{alertname="{name}",instance="{instance}"}}', "value": 1} for name, instance in EXPECTED]
    test = {
        "interval": f"{SCRAPE_SECONDS}s",
        "input_series": series,
        "promql_expr_test": [
            {
                "expr": 'count by (alertname, instance) (ALERTS{alertstate="firing"})',
                "eval_time": f"{SECONDS * SCRAPE_SECONDS}s",
                "exp_samples": firing,
            }
        ],
    }
    rule_file = str(DEPLOY / "prometheus/alerts.yml")
    tests = {"rule_files": [rule_file], "evaluation_interval": f"{SCRAPE_SECONDS}s", "tests": [test]}
    (work / "test.yml").write_text(json.dumps(tests))
    return subprocess.run(["promtool", "test", "rules", work / "test.yml"]).returncode == 0


def watch(work):
    servers = loaded, standby, failed, small, stalled, member, damaged = start_servers(work)
    prometheus = Prometheus(work, [*servers, *start_archives(work), *start_failover_problems(work)])
    began = time.time()
    make_causes(loaded, standby, failed, stalled)
    number = 0
    while (left := began + SECONDS - time.time()) > 0:
        if left < SECONDS_ALONE and standby.process.poll() is None:
            standby.process.kill()
            standby.process.wait()
        number += 1
        ask_everything(loaded, number)
        time.sleep(min(left, 0.5))
    without_data = list(queries_without_data(prometheus))
    for query in without_data:
        print(f"no data: {query}")
    alerts_fire = check_alerts(work, prometheus, began)
    failures = len(without_data) + (not alerts_fire)
    print(f"{2 - bool(without_data) - (not alerts_fire)} passed, {failures} failed")
    return failures == 0


def main():
    with tempfile.TemporaryDirectory() as work:
        try:
            sys.exit(not watch(Path(work)))
        finally:
            for process in reversed(processes):
                process.send_signal(signal.SIGKILL)
                process.wait()


main()
