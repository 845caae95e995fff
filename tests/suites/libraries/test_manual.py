"""Runs the examples of the manual as printed, except for their ports, with the installed packages."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pytest
from servers import PATIENCE, ROOT, run, wait_until

TSX = "node_modules/.bin/tsx"
TSC = ["node_modules/.bin/tsc", "--strict", "--noEmit", "--module", "nodenext", "--target", "esnext", "--types", "node"]


def examples(page, language, url):
    """The examples that use a library, each with the text that it prints."""
    blocks = re.findall(r"^```(\w+)\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    return [
        (code.replace("http://127.0.0.1:8098", url), printed if after == "text" else "")
        for (name, code), (after, printed) in zip(blocks, [*blocks[1:], ("", "")], strict=True)
        if name == language and re.search(r'from "?(ombak|metering|\./metering)', code)
    ]


@contextmanager
def running(*command):
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("page", ["README.md", "docs/coding/libraries.md"])
def test_python_examples(server, page):
    [(code, printed)] = examples(page, "python", server.url)
    assert run(sys.executable, "-c", code) == printed


def test_pip_installs_from_a_git_url(server, tmp_path):
    run(sys.executable, "-m", "venv", tmp_path / "venv")
    run(tmp_path / "venv/bin/pip", "install", f"git+file://{ROOT}#subdirectory=clients/python")
    [(code, printed)] = examples("README.md", "python", server.url)
    assert run(tmp_path / "venv/bin/python", "-c", code, cwd=tmp_path) == printed


@pytest.mark.parametrize(("language", "suffix", "runner"), [("python", "py", sys.executable), ("ts", "mts", TSX)])
def test_the_tutorial(server, proxy, language, suffix, runner):
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    files = [f"{name}.{suffix}" for name in ["metering", "calls", "report", "page"]]
    blocks = examples("docs/start/tutorial.md", language, proxy.url)
    for file, (code, _) in zip(files, blocks, strict=True):
        Path(file).write_text(re.sub(r"\b8000\b", str(port), code))
    if language == "ts":
        run(*TSC, *files)
    for step in [1, 2]:
        assert run(runner, files[step]) == blocks[step][1]

    def has_page():
        with suppress(httpx.ConnectError):
            return "EventSource('/ann')" in httpx.get(f"http://127.0.0.1:{port}", timeout=PATIENCE).text

    with running(runner, files[3]):
        wait_until("the page is served", has_page)
        with httpx.stream("GET", f"http://127.0.0.1:{port}/ann", timeout=PATIENCE) as events:
            states = (json.loads(line.removeprefix("data: ")) for line in events.iter_lines() if line)
            assert next(states) == {"calls": 3, "routes": {"search": 2, "export": 1}}
            server.kill()
            server.start()
            Path(files[1]).write_text(re.sub(r"(quota\"?): 3", r"\1: 5", blocks[1][0]))
            run(runner, files[1])
            assert {"calls": 5, "routes": {"search": 4, "export": 1}} in states


def test_the_device_shadow(server):
    run(*TSC, "shadow.mts")
    reports = [{"temperature": 21.5, "on": False, "firmware": "1.10", "sensors": [1, None]}, {"on": {"since": None}}]
    with running(TSX, "shadow.mts", server.url, "lamp") as watcher:
        for report in reports:
            printed = run(TSX, "shadow.mts", server.url, "lamp", json.dumps(report))
        assert json.loads(printed) == reports[0] | reports[1]
        assert printed.encode() in watcher.stdout


TYPED = """
from dataclasses import dataclass
from typing import assert_type
from ombak import AsyncOmbak, Blocking, Item, Map, Maps, Ombak, increment

@dataclass
class Cart:
    total: int

async def use(blocking: Ombak, db: AsyncOmbak) -> None:
    maps: Maps[Blocking] = blocking.maps("b")
    assert_type(maps.get("k"), Map | None)
    assert_type(await db.counters("b").update_and_get("k", increment()), Item[int] | None)
    assert_type(blocking.maps("b", model=Cart).get("k"), Item[Cart] | None)
    async for change in db.maps("b").changes():
        assert_type(change.item, Map | None)
    maps.update("k", {}, requires=[])  # type: ignore[call-arg]
    db.maps("b").update("k", {})  # type: ignore[unused-coroutine]
"""


def test_mypy_knows_the_blocking_and_async_signatures():
    run(sys.executable, "-m", "mypy", "--strict", "-c", TYPED)


SHAPED = """
import { Ombak, add, append, increment, now, replace, unset } from "ombak";
interface Address { city: string }
interface Cart { total: number; tags: Set<string>; address?: Address; ends: Date; lines: Address[] }
declare const address: Address;
const db = new Ombak("http://127.0.0.1:1");
const carts = db.maps<Cart>("b");
carts.update("k", { total: increment(), tags: add("a"), address, ends: new Date() });
carts.update("k", { address: unset(), ends: now(), lines: append(address) });
carts.update("k", { address: replace(address) });
// @ts-expect-error
carts.update("k", { lines: append(1) });
db.maps("b").update("k", { address, total: increment() });
// @ts-expect-error
carts.update("k", { totl: 1 });
// @ts-expect-error
carts.update("k", { tags: increment() });
// @ts-expect-error
carts.put("k", { total: 1 });
"""


def test_tsc_checks_changes_against_the_shape_of_a_map():
    Path("shaped.mts").write_text(SHAPED)
    run(*TSC, "shaped.mts")
    Path("shaped.ts").write_text(SHAPED)
    run(*TSC, "--module", "commonjs", "shaped.ts")
