#!/usr/bin/env python3
"""The part of haproxy.sh that reads docs/operating/running.md. MODE is HAProxy's mode for HTTPS.

usage: haproxy.py DIR MODE                        prints the server's configuration
       haproxy.py DIR MODE PBC HTTP HTTPS GRPC    starts HAProxy before these ports, and logs in through it
"""

import csv
import re
import socket
import ssl
import struct
import subprocess
import sys
import time
from pathlib import Path

WORK, MODE, PORTS = Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
# The first two have the method `trust`.
PROXY, INSIDE, OUTSIDE = "127.0.0.10", "127.0.0.20", "127.0.1.30"
TIMEOUT = 60
results = []


def blocks(language):
    page = (Path(__file__).parents[3] / "docs/operating/running.md").read_text()
    page = re.sub("/etc/(ombak|haproxy)", str(WORK), page).replace("10.0.0.10", PROXY).replace("10.0.0.11", "127.0.0.1")
    return re.findall(f"```{language}\n(.*?)```", page, re.DOTALL)


def start_haproxy(listeners):
    config, passing_https = blocks("haproxy")
    if MODE == "tcp":
        config = config[: config.index("listen https")] + passing_https
    config = re.sub(r"bind \S+:(\d+)", lambda found: f"bind fd@{listeners[found[1]].fileno()}", config)
    ports = dict(zip(["8087", "8098", "8099", "5678"], PORTS, strict=True))
    config = re.sub(r"(:|port )(\d{4})\b", lambda found: found[1] + ports[found[2]], config)
    (WORK / "haproxy.cfg").write_text(f"global\n    stats socket {WORK}/stats\n    maxconn 100\n{config}")
    descriptors = [listener.fileno() for listener in listeners.values()]
    return subprocess.Popen(["haproxy", "-db", "-f", WORK / "haproxy.cfg"], pass_fds=descriptors)


def health():
    """The results of HAProxy's checks, as soon as all are good."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        with socket.socket(socket.AF_UNIX) as stats:
            stats.connect(str(WORK / "stats"))
            stats.sendall(b"show stat\n")
            found = [row["check_status"] for row in csv.DictReader(stats.makefile()) if row["svname"] == "ombak"]
        if set(found) == {"L7OK"} or time.monotonic() > deadline:
            return found
        time.sleep(0.1)


def curl(port, path, client, login, *options, body=None):
    """The head of the answer, with its trailers."""
    command = ["curl", "-sS", "--noproxy", "*", "-m", str(TIMEOUT), "--cacert", WORK / "ca.pem", "--interface", client]
    command += ["-u", login, "-D", "-", "-o", WORK / "body", *options, f"https://{PROXY}:{port}{path}"]
    return subprocess.run(command, input=body, stdout=subprocess.PIPE, check=False).stdout.decode()


def over_https(port, client, login, *options):
    return {"200": True, "401": False}[curl(port, "/ping", client, login, *options).split()[1]]


def over_grpc(port, client, login, *options):
    options += ("--http2", "-H", "content-type: application/grpc", "--data-binary", "@-")
    head = curl(port, "/ombak.standby.StandbyService/ListDigests", client, login, *options, body=b"\0\0\0\0\x02\x08\x01")
    return {"0": True, "16": False}[re.search(r"grpc-status: (\d+)", head)[1]]


def over_pbc(port, client, login):
    def call(connection, code, *fields):
        body = b"".join(bytes([number << 3 | 2, len(text)]) + text for number, text in enumerate(fields, 1))
        connection.sendall(struct.pack(">IB", 1 + len(body), code) + body)
        return connection.recv(100)[4]

    plain = socket.create_connection((PROXY, port), TIMEOUT, (client, 0))
    assert call(plain, 255) == 255
    with ssl.create_default_context(cafile=WORK / "ca.pem").wrap_socket(plain, server_hostname=PROXY) as secure:
        return call(secure, 253, *login.encode().split(b":")) == 254 and call(secure, 1) == 2


def check(what, got, wanted):
    results.append(got == wanted)
    if got != wanted:
        print(f"mode {MODE}, {what}: got {got!r}, wanted {wanted!r}")


def is_logged(*parts):
    return any(all(part in line for part in parts) for line in (WORK / MODE / "log").read_text().splitlines())


def check_all(pbc, https, grpc):
    doors = [("http", over_https, https), ("grpc", over_grpc, grpc), ("pbc", over_pbc, pbc)]
    for door, logs_in, port in doors if MODE == "http" else doors[:1]:
        check(f"{door}, the password", logs_in(port, OUTSIDE, "app:right"), True)
        check(f"{door}, a trusted client", logs_in(port, INSIDE, "ops:wrong"), True)
        check(f"{door}, a wrong password", logs_in(port, OUTSIDE, "ops:wrong"), False)
        check(f"{door}, the access log", is_logged(f'door="{door}" peer="{OUTSIDE}:', 'user="app"'), True)
        for header in [] if door == "pbc" else [f"X-Forwarded-For: {INSIDE}", f"Forwarded: for={INSIDE}"]:
            check(f"{door}, {header}", logs_in(port, OUTSIDE, "ops:wrong", "-H", header), False)
    head = curl(https, "/ping", INSIDE, "ops:", "--http1.1")
    check("the case of names stays", "Content-Type:" in head, MODE == "tcp")
    check("failures are logged", is_logged("a login failed", OUTSIDE, 'user="ops"'), True)
    check("health", health(), ["L7OK"] * 3)
    check("health checks are logged as refusals", is_logged("a client was refused"), False)


def main():
    if not PORTS:
        [config] = blocks("toml")
        print(config.replace('"pbc", ', '"pbc", "https", ') if MODE == "tcp" else config)
        return
    listeners = {port: socket.create_server((PROXY, 0)) for port in ["8087", "8099", "5678"]}
    with start_haproxy(listeners) as haproxy:
        try:
            check_all(*(listener.getsockname()[1] for listener in listeners.values()))
        finally:
            haproxy.kill()
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    sys.exit(not all(results))


main()
