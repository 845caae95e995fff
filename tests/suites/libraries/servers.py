"""Servers, nginx, and a proxy that loses requests and responses."""

import contextlib
import os
import re
import socket
import socketserver
import subprocess
import threading
import time
import zlib
from pathlib import Path

ROOT = Path(__file__).parents[3]
IS_CASSANDRA = os.environ.get("OMBAK_STORE") == "cassandra"
PATIENCE = 300


def wait_until(what, holds):
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.02)


def run(*command, **options):
    done = subprocess.run(command, text=True, capture_output=True, timeout=PATIENCE, check=False, **options)
    assert done.returncode == 0, f"{command}:\n{done.stdout}\n{done.stderr}"
    return done.stdout


class Server:
    """With Cassandra, the servers of one test share a keyspace."""

    def __init__(self, folder, name, keys):
        self.command = [os.environ["OMBAK"], "--data-dir", str(folder / name)]
        self.log = folder / f"{name}.log"
        keys = {"pbc_listen": "127.0.0.1:0", "http_listen": "127.0.0.1:0", "grpc_listen": "off", **keys}
        inherited = dict(os.environ)
        if keys.get("store") == "embedded":
            inherited = {name: value for name, value in inherited.items() if not name.startswith("OMBAK_CASSANDRA")}
        elif IS_CASSANDRA:
            keys |= {"cassandra_keyspace": f"test_{zlib.crc32(bytes(folder))}", "cassandra_conditional": "cluster"}
        self.env = inherited | {f"OMBAK_{key.upper()}": str(value) for key, value in keys.items()}

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen([*self.command, "serve"], env=self.env, stdout=subprocess.PIPE, stderr=log)
        printed = ""
        while "\ndata in " not in printed:
            line = self.process.stdout.readline().decode()
            assert line, self.log.read_text()
            printed += line
        self.ports = {door: int(port) for door, port in re.findall(r"serves (.*) on .*:(\d+)", printed)}
        self.port = self.ports["Riak's HTTP API"]
        self.url = f"http://127.0.0.1:{self.port}"

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def ombak(self, *arguments):
        return run(*self.command, *arguments, env=self.env)


NGINX = """
daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; client_max_body_size 0;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    gzip on; gzip_types application/json; gzip_min_length 1;
    server {
        listen 127.0.0.1:%d;
        location /db/ { proxy_pass %s/; proxy_http_version 1.1; error_page 502 =200 /page; }
        location = /page { default_type text/html; return 200 "<p>We will be back soon"; }
    }
}
"""


class Nginx:
    """Serves under a path prefix, compresses, and replaces its own errors with a page that has the status 200."""

    def __init__(self, server, folder):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}/db"
        (folder / "nginx.conf").write_text(NGINX % (self.port, server.url))
        self.process = subprocess.Popen(["nginx", "-p", folder, "-c", "nginx.conf", "-e", "nginx.log"])

    def __enter__(self):
        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_until("nginx listens", listens)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


class Proxy(socketserver.ThreadingTCPServer):
    """Keeps its address while its server restarts. `fault(direction, data)` may return "close" or "ignore"."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, server):
        super().__init__(("127.0.0.1", 0), None)
        self.server = server
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.fault = lambda direction, data: None
        self.clients = []
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, address):
        self.clients.append(address)
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.port)) as server:
            threading.Thread(target=self.forward, args=["request", client, server], daemon=True).start()
            self.forward("response", server, client)

    def forward(self, direction, source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and (fault := self.fault(direction, data)) != "close":
                if fault != "ignore":
                    target.sendall(data)
        for end in (source, target):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def lose(self, direction, count, how="close"):
        """Loses the next requests or responses."""
        faults = iter([how] * count)
        self.fault = lambda seen, _: next(faults, None) if seen == direction else None
