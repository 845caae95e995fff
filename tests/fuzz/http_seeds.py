#!/usr/bin/env python3
"""http_seeds.py DIR : makes inputs for the fuzzer. Each recorded HTTP conversation becomes a file in DIR with its requests."""
import collections
import json
import pathlib
import sys

conversations = pathlib.Path(__file__).parents[1] / "suites" / "http"
sys.path.insert(0, str(conversations))
from replay import content, written  # noqa: E402

out = pathlib.Path(sys.argv[1])
out.mkdir(parents=True, exist_ok=True)
# Later requests use values from earlier answers. There are no answers here, so each value is "b".
known = collections.defaultdict(lambda: "b")
for file in sorted(conversations.glob("*.jsonl")):
    for line in file.read_text().splitlines():
        scenario = json.loads(line)
        steps = [b"".join(written(step["request"], known, "x")) for step in scenario["steps"] if "request" in step]
        steps += [content(step["raw"], known) for step in scenario["steps"] if "raw" in step]
        requests = b"".join(steps)
        if len(requests) <= 4096:
            (out / scenario["name"]).write_bytes(requests)
