#!/usr/bin/env python3
"""Attacks a server from web pages in Chromium, and checks that nothing is stored, read or run.

usage: browser.py CHROMIUM PORT LIFTED_PORT

The server on PORT has its usual protection. The server on LIFTED_PORT allows every origin, every host and active content, so every attack
must succeed there. Otherwise the attack proves nothing, and the test fails.
"""
import http.server
import json
import subprocess
import sys
import tempfile
import threading
import urllib.error
import urllib.parse
import urllib.request

CHROMIUM, PORT, LIFTED_PORT = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
PAGES = {}


class Pages(http.server.BaseHTTPRequestHandler):
    """The web site of the attacker."""

    def do_GET(self):
        page = PAGES.get(self.path, "").encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(page)

    def log_message(self, *_):
        pass


def stored(port, path, body=None, media_type="text/plain"):
    """Stores a value if there is a body, and else reads one. Returns None if there is no value."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data=body, method="PUT" if body is not None else "GET")
    request.add_header("Content-Type", media_type)
    try:
        return urllib.request.urlopen(request, timeout=30).read()
    except urllib.error.HTTPError as error:
        if error.code == 404:
            return None
        raise


def visit(url):
    """Opens a page. Returns its content after a few seconds."""
    with tempfile.TemporaryDirectory() as profile:
        command = [CHROMIUM, "--headless=new", "--no-sandbox", "--disable-gpu", f"--user-data-dir={profile}", "--virtual-time-budget=3000",
                   "--host-resolver-rules=MAP rebound.example 127.0.0.1", "--dump-dom", url]
        return subprocess.run(command, capture_output=True, timeout=300, check=True).stdout.decode()


def attack_from(page):
    """Makes an attack that opens a page of the attacker's site. In the page, %d stands for the port of the server."""
    def attack(port):
        path = f"/{len(PAGES)}"
        PAGES[path] = page.replace("%d", str(port))
        return visit(f"http://localhost:{site.server_port}{path}")
    return attack


def writes(bucket, page):
    """Makes an attack that succeeds if the page stores something in the bucket. No other page uses this bucket."""
    def attack(port):
        attack_from(page.replace("BUCKET", bucket))(port)
        return bool(json.loads(stored(port, f"/buckets/{bucket}/keys?keys=true"))["keys"])
    return attack


def reads(port):
    stored(port, "/buckets/b/keys/secret", b"the secret")
    page = """<body><script>fetch('http://127.0.0.1:%d/buckets/b/keys/secret').then(a => a.text())
        .then(text => document.body.append('read: ' + text))</script>"""
    return "read: the secret" in attack_from(page)(port)


def rebinds(port):
    # This page has the server's own origin as far as the browser knows, so it could read any object.
    stored(port, "/buckets/b/keys/secret", b"the secret")
    return "the secret" in visit(f"http://rebound.example:{port}/buckets/b/keys/secret")


def runs(media_type, value):
    """Makes an attack that stores a value with a script. It succeeds if the browser runs the script."""
    def attack(port):
        stored(port, "/buckets/b/keys/page", value.encode(), media_type)
        return "it ran" in visit(f"http://127.0.0.1:{port}/buckets/b/keys/page")
    return attack


SCRIPT = "document.documentElement.append('it' + ' ran')"
SVG = f'<svg xmlns="http://www.w3.org/2000/svg"><script>{SCRIPT}</script></svg>'
ATTACKS = {
    "a value posted by fetch": writes("fetched", """<script>fetch('http://127.0.0.1:%d/buckets/BUCKET/keys',
        {method: 'POST', mode: 'no-cors', headers: {'Content-Type': 'text/plain'}, body: 'x'})</script>"""),
    "a value posted by a form": writes("formed", """<form method="post" enctype="text/plain" action="http://127.0.0.1:%d/buckets/BUCKET/keys">
        <input name="x" value="y"></form><script>document.forms[0].submit()</script>"""),
    "a value read by fetch": reads,
    "a value read under a name that was pointed here": rebinds,
    "a stored page": runs("text/html", f"<p>page<script>{SCRIPT}</script>"),
    "a stored image": runs("image/svg+xml", SVG),
}


def names(port):
    """Stores an object whose names contain a script. Returns whether the browser runs it on a page that shows the names."""
    name = urllib.parse.quote(f"<img src=x onerror=\"{SCRIPT}\">", safe="")
    stored(port, f"/buckets/{name}/keys/{name}", b"v", "text/html")
    pages = ["/buckets?buckets=true", f"/buckets/{name}/keys?keys=true", f"/buckets/{name}/keys/{name}", f"/buckets/{name}/props",
             f"/buckets/{name}/keys/{name}?r={name}", f"/types/{name}/buckets/b/keys/k", f"/{name}"]
    return any("it ran" in visit(f"http://127.0.0.1:{port}{page}") for page in pages)


site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Pages)
threading.Thread(target=site.serve_forever, daemon=True).start()
failures = 0
for what, attack in ATTACKS.items():
    succeeded = attack(LIFTED_PORT)
    refused = not attack(PORT)
    failures += not (succeeded and refused)
    print(f"{what}: {'refused' if refused else 'SUCCEEDED'}, {'succeeds' if succeeded else 'FAILS'} without protection")
for port in (PORT, LIFTED_PORT):
    if names(port):
        failures += 1
        print("a name ran that was stored")
print(f"{len(ATTACKS) + 2 - failures} passed, {failures} failed")
sys.exit(1 if failures else 0)
