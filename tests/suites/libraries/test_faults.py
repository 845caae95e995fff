"""Both libraries write through proxies that lose messages, while servers are killed and fail over."""

import os
import random
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest
from ombak import Ombak
from servers import IS_CASSANDRA, PATIENCE, Proxy, wait_until

COUNT = 400 if IS_CASSANDRA else 5000
WORKERS = {"python": [sys.executable, Path(__file__).with_name("worker.py")], "typescript": ["node", "worker.mjs"]}


@pytest.mark.both_stores
@pytest.mark.parametrize("language", WORKERS)
def test_each_increment_counts_once_and_a_mirror_equals_the_bucket(start, tmp_path, language):
    archive = {} if IS_CASSANDRA else {"archive_url": f"file://{tmp_path}/archive"}
    first = start("first", **archive)
    Ombak(first.url).maps("counted").configure(changes_retention_ms="1h")
    second = start("second", **(archive and archive | {"standby_of_archive": archive["archive_url"]}))
    choices = random.Random(os.environ.get("OMBAK_TEST_SEED", "0"))
    lost = Counter()

    def fault(direction, _):
        if choices.random() < 0.02:
            lost[direction] += 1
            return "close"
        return None

    def crash(server):
        server.kill()
        server.start()

    # The former primary keeps running after the promotion.
    events = [lambda: crash(first), lambda: crash(first), lambda: second.ombak("promote", "--lossless"),
              lambda: crash(second)]
    if IS_CASSANDRA:
        events = [first.kill]
    with ExitStack() as stack:
        proxies = [stack.enter_context(Proxy(server)) for server in [first, second]]
        for proxy in proxies:
            proxy.fault = fault
        command = [*WORKERS[language], str(COUNT), *(proxy.url for proxy in proxies)]
        progress = tmp_path / "progress"
        output = stack.enter_context(progress.open("w"))
        worker = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output))
        stack.callback(worker.kill)
        for number, event in enumerate([*events, lambda: worker.communicate(b"\n", PATIENCE)], 1):
            goal = COUNT * number // (len(events) + 1)
            wait_until("the worker proceeds", lambda goal=goal: worker.poll() or progress.stat().st_size >= goal)
            event()
    assert worker.returncode == 0
    counts = [item[language] for item in Ombak(second.url).maps("counted").items(prefix="key-")]
    assert counts == [COUNT // 20] * 20
    assert lost["request"] and lost["response"]
