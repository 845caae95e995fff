"""The idempotency keys that both libraries generate, and how they expire."""

import json
import re
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import ProxyHandler, build_opener

import pytest
from ombak import Ombak
from servers import run

# Each program runs a list of steps, and prints their errors. Its clocks stand still, unless a step moves one.
PYTHON = """
import json, sys, ombak, ombak._clocks as clocks
clocks.time = clocks.monotonic = lambda: 0
ombak._session.monotonic = lambda: clocks.monotonic()
db = ombak.Ombak(sys.argv[2:], timeout=100, on_retry=lambda _: print("retry"))
for step, argument in json.loads(sys.argv[1]):
    maps = db.maps("b")
    try:
        if step in ("time", "monotonic"):
            setattr(clocks, step, lambda read=getattr(clocks, step), by=argument: read() + by)
        elif step == "batch":
            db.batch([maps.prepare_update("k", {}), db.maps("c").prepare_update("k", {})])
        else:
            maps.update("k", {}, idempotency_key=argument)
    except ombak.OmbakError as error:
        print(type(error).__name__, error.code, error.idempotency_key)
"""
TYPESCRIPT = """
import { Ombak } from "ombak";
Date.now = () => 0;
performance.now = () => 0;
const db = new Ombak(process.argv.slice(2), { timeoutMs: 100_000, onRetry: () => console.log("retry") });
for (const [step, argument] of JSON.parse(process.argv[1])) {
  const maps = db.maps("b");
  const clock = { time: Date, monotonic: performance }[step];
  const read = clock?.now.bind(clock);
  if (clock) clock.now = () => read() + 1000 * argument;
  else if (step === "batch") await db.batch([maps.prepareUpdate("k", {}), db.maps("c").prepareUpdate("k", {})]);
  else await maps.update("k", {}, { idempotencyKey: argument }).catch((it) => console.log(it.name, it.code, it.idempotencyKey));
}
"""
UPDATE = ["update", None]
# The time of the fake servers, which differs from the client's by decades.
DATE = 1_000_000_000
LIFETIME = 1 + 10 + 100 + 60


@pytest.fixture(params=["python", "typescript"])
def play(request):
    program = [sys.executable, "-c", PYTHON]
    if request.param == "typescript":
        program = ["node", "--input-type=module", "-e", TYPESCRIPT]
    return lambda steps, *servers: run(*program, json.dumps(steps), *(server.url for server in servers)).splitlines()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(200 if self.server.replies else 503, "writable")

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.keys.append(self.headers["Idempotency-Key"])
        reply = self.server.replies.pop(0)
        if isinstance(reply, dict):
            self.respond(reply["status"], json.dumps(reply | {"detail": "refused"}))
        else:
            self.respond(*((200, '{"results": [{}]}') if "/write" in self.path else (204, "")), reply)

    def respond(self, status, body, date=None):
        head = f"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Type: application/problem+json\r\n"
        head += "Date: Thu, 01 Jan 1998 00:00:00 GMT\r\n" + (f"Ombak-Time: {date}\r\n" if date else "")
        self.wfile.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())


class Fake(ThreadingHTTPServer):
    """Answers each write with the next reply, which is the time of a success or a problem. Its proxy's clock is wrong."""

    def __init__(self, *replies):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.replies = list(replies)
        self.keys = []
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def dates(self):
        """The date that each key was made from."""
        matches = [re.fullmatch(r"(?:until=(\d+):)?[\w-]{32,}", key) for key in self.keys]
        return [match[1] and int(match[1]) - LIFETIME for match in matches]


@pytest.mark.parametrize("clock", ["time", "monotonic"])
def test_a_key_expires_by_a_recent_date_of_the_server(play, clock):
    with Fake(DATE, DATE + 1, DATE + 9, DATE + 20, DATE + 21) as fake:
        assert play([UPDATE, UPDATE, [clock, 9], UPDATE, [clock, 11], UPDATE, UPDATE], fake) == []
    assert fake.dates() == [None, DATE, DATE + 1, None, DATE + 20]
    assert len(set(fake.keys)) == 5


@pytest.mark.parametrize("date", [None, "soon"])
def test_without_a_date_keys_are_ordinary(play, date):
    with Fake(date, date) as fake:
        assert play([UPDATE, UPDATE], fake) == []
    assert fake.dates() == [None, None]


def test_a_date_is_not_used_for_another_server(play):
    with Fake(DATE) as first, Fake(DATE + 500, DATE + 500) as second:
        assert play([UPDATE, ["monotonic", 2], UPDATE, UPDATE], first, second) == []
    assert second.dates() == [None, DATE + 500]


def test_each_request_of_a_batch_gets_its_key_when_it_is_sent(play):
    with Fake(DATE, DATE) as fake:
        assert play([["batch", None]], fake) == []
    assert fake.dates() == [None, DATE]


def test_a_retry_and_an_own_key_keep_their_text(play):
    with Fake(DATE, {"status": 503, "code": "uncertain", "outcome": "unknown"}, DATE, DATE) as fake:
        assert play([UPDATE, UPDATE, ["update", "order-17"]], fake) == ["retry"]
    assert fake.keys[1].startswith("until=") and fake.keys[2:] == [fake.keys[1], "order-17"]


def test_a_real_server_tells_its_time(server):
    before = int(time.time())
    with build_opener(ProxyHandler({})).open(f"{server.url}/v1/types") as response:
        assert before - 1 <= int(response.headers["Ombak-Time"]) <= time.time() + 1


def test_a_repeat_with_an_expired_key_is_neither_applied_nor_retried(play, server):
    assert play([["update", "until=1:a"]], server) == ["OutcomeUnknown idempotency_key_expired until=1:a"]
    assert Ombak(server.url).maps("b").get("k") is None
