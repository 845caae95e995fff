"""Runs checks.mjs, and logs in over TLS with both libraries."""

import json
import os
import socket
import ssl
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from ombak import NotApplied, Ombak, Unavailable, increment
from servers import IS_CASSANDRA, ROOT, Nginx, run


def run_checks(server, *page):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        site = {"url": server.url, "deadUrl": f"http://127.0.0.1:{closed.getsockname()[1]}",
                "vectors": (ROOT / "clients/vectors.json").read_text(), "only": "vectors" if IS_CASSANDRA else ""}
        printed = run("node", "run_checks.mjs", json.dumps(site), *page)
    assert printed.strip() and all(line.endswith(": ok") for line in printed.splitlines()), printed


@pytest.mark.both_stores
def test_in_node(server):
    run_checks(server)


def test_in_node_behind_nginx(server, tmp_path):
    with Nginx(server, tmp_path) as nginx:
        run_checks(nginx)


def test_in_chromium(start):
    imports = {"imports": {"ombak": "./node_modules/ombak/dist/index.js"}}
    Path("index.html").write_text(f'<script type="importmap">{json.dumps(imports)}</script>')
    with ThreadingHTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as files:
        threading.Thread(target=files.serve_forever, daemon=True).start()
        origin = f"http://127.0.0.1:{files.server_port}"
        run_checks(start(http_allowed_origins=origin), origin)
        files.shutdown()


LOG_IN = """
import { Ombak, increment } from "ombak";
for (const password of ["pässword", "wrong"]) {
  const counters = new Ombak(process.argv[1], { user: "ann", password }).counters("b");
  console.log(await counters.updateAndGet("k", increment()).then((item) => item.value, (error) => error.code));
}
"""


def test_both_libraries_log_in_over_tls(start, tmp_path):
    key = tmp_path / "key.pem"
    certificate = tmp_path / "certificate.pem"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext",
        "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate)
    server = start(https_listen="127.0.0.1:0", tls_certificate_file=certificate, tls_key_file=key, tls_required="false")
    for command in ["add-user ann password=pässword", "add-source all 127.0.0.1/32 password",
                    "grant riak_kv.get,riak_kv.put on counters to ann", "enable"]:
        server.ombak("security", *command.split())
    url = "https://127.0.0.1:{}".format(server.ports["Riak's HTTP API over TLS"])
    db = Ombak([url, url], user="ann", password="pässword", verify=ssl.create_default_context(cafile=certificate))
    db.counters("b").update("k", increment())
    with pytest.raises(NotApplied) as denied:
        db.counters("b").delete("k")
    assert denied.value.code == "forbidden"
    with pytest.raises(Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
        Ombak(url, user="ann", password="pässword", timeout=3).counters("b").get("k")
    with pytest.raises(ValueError, match="https"):
        Ombak("http://db.example:8098", user="ann", password="pässword")
    env = os.environ | {"NODE_EXTRA_CA_CERTS": str(certificate)}
    assert run("node", "--input-type=module", "-e", LOG_IN, url, env=env) == "2\nno_login\n"
