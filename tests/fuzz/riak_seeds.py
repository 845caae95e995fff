#!/usr/bin/env python3
"""riak_seeds.py DIR : writes the recorded states of Riak's data types to DIR. They are inflated, so that changes reach their terms."""

import base64
import hashlib
import json
import sys
import zlib
from pathlib import Path

COMPRESSED = b"\x83\x50"

out = Path(sys.argv[1])
out.mkdir(parents=True, exist_ok=True)
for line in (Path(__file__).parent / "../vectors/riak/objects.jsonl").read_text().splitlines():
    recorded = json.loads(line)
    for content in recorded["get"]["content"] if recorded["datatype"] else []:
        seeds = [base64.b64decode(content.get("value", ""))]
        wrapper, found, rest = seeds[0].partition(COMPRESSED)
        if found and len(wrapper) < 32:
            seeds.append(wrapper + b"\x83" + zlib.decompress(rest[4:]))
        for seed in seeds:
            if len(seed) <= 2048:
                (out / hashlib.sha1(seed).hexdigest()).write_bytes(seed)
