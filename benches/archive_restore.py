#!/usr/bin/env python3
"""Measures the time and memory needed to restore many small segments from an S3 server with latency.

OMBAK names the program (default: the release build). A real server writes an empty base backup. This script adds
segments with one write each, in the format of docs/internals/archive-format.md, and serves the archive from memory.
"""

import argparse
import asyncio
import bisect
import os
import struct
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path
from typing import cast
from urllib.parse import parse_qsl

OMBAK = Path(os.environ.get("OMBAK", Path(__file__).parent.parent / "target/release/ombak")).resolve()
ENV = {name: value for name, value in os.environ.items() if not name.startswith(("OMBAK_", "AWS_"))}
PAGE_KEYS = 1000
# A child inherits the peak memory of its parent, so a small process starts the restore and reports its usage.
MEASURE = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / (2**20 if sys.platform == "darwin" else 2**10))"""


def empty_archive(work: Path) -> dict[str, bytes]:
    """Returns the pieces that a new server writes, except for its log."""
    archive = work / "archive"
    env = ENV | {"OMBAK_ARCHIVE_URL": archive.as_uri(), "OMBAK_HTTP_LISTEN": "off", "OMBAK_GRPC_LISTEN": "off"}
    command = [str(OMBAK), "--data-dir", "primary", "serve", "--pbc", "127.0.0.1:0"]
    deadline = time.monotonic() + 60
    with (
        (work / "log").open("w") as log,
        subprocess.Popen(command, cwd=work, env=env, stdout=log, stderr=log) as server,
    ):
        try:
            while all(path.suffix for path in archive.glob("*/bases/*")):
                if server.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"the server wrote no base backup:\n{(work / 'log').read_text()}")
                time.sleep(0.05)
        finally:
            server.kill()
    files = {str(path.relative_to(archive)): path for path in archive.rglob("*") if path.is_file()}
    return {key: path.read_bytes() for key, path in files.items() if "/log/" not in key}


def segment(history: str, position: int, time_us: int, run: int) -> tuple[str, bytes]:
    """Returns the key and content of a segment that adds a member to a new set."""
    entry = b"\x06\x04sets\x01b\x10%016x" % position + struct.pack(">QQ", 1, time_us)
    entry += bytes.fromhex("00 02  0000 01 00  0000 070178 00")
    commit = struct.pack(">IQI", len(entry) + 4, time_us, len(entry)) + entry
    commit = struct.pack(">I", zlib.crc32(commit)) + commit
    # A zstd frame with the server's window size and one uncompressed block.
    frame = bytes.fromhex("28b52ffd 00 48") + (len(commit) << 3 | 1).to_bytes(3, "little") + commit
    name = "-".join(f"{number:016x}" for number in (position, time_us, run, position, run))
    key = f"{history}/log/{position >> 24:010x}/{position >> 12 & 0xFFF:03x}/{name}"
    return key, struct.pack("<II8sII", 0x184D2A5C, 16, b"OMBAKLOG", 1, zlib.crc32(key.encode() + frame)) + frame


class Bucket:
    """A read-only S3 bucket that does not check signatures."""

    def __init__(self, pieces: dict[str, bytes], latency: float) -> None:
        self.pieces, self.keys, self.latency = pieces, sorted(pieces), latency
        self.folders = {key.split("/")[0] for key in pieces if "/" in key}
        self.requests = self.connections = 0

    def listing(self, query: dict[str, str]) -> str:
        if "delimiter" in query:
            return "".join(f"<CommonPrefixes><Prefix>{name}/</Prefix></CommonPrefixes>" for name in self.folders)
        start = bisect.bisect(self.keys, max(query.get(n, "") for n in ("prefix", "start-after", "continuation-token")))
        page = [key for key in self.keys[start : start + PAGE_KEYS] if key.startswith(query.get("prefix", ""))]
        token = f"<NextContinuationToken>{page[-1]}</NextContinuationToken>" if len(page) == PAGE_KEYS else ""
        return token + "".join(
            f"<Contents><Key>{key}</Key><Size>{len(self.pieces[key])}</Size>"
            "<LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
            for key in page
        )

    def get(self, target: str) -> bytes:
        self.requests += 1
        path, _, query = target.partition("?")
        body = self.pieces.get(path.removeprefix("/bench/"), b"")
        if query:
            body = f"<ListBucketResult>{self.listing(dict(parse_qsl(query)))}</ListBucketResult>".encode()
        return b"HTTP/1.1 %d \r\nContent-Length: %d\r\n\r\n%b" % (200 if body else 404, len(body), body)


class Connection(asyncio.Protocol):
    def __init__(self, bucket: Bucket) -> None:
        self.bucket, self.request = bucket, b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.bucket.connections += 1

    def data_received(self, data: bytes) -> None:
        self.request += data
        if self.request.endswith(b"\r\n\r\n"):
            response, self.request = self.bucket.get(self.request.split(b" ", 2)[1].decode()), b""
            asyncio.get_running_loop().call_later(self.bucket.latency, self.transport.write, response)


async def restore(work: Path, bucket: Bucket) -> str:
    """Restores the archive, and describes what that cost."""
    server = await asyncio.get_running_loop().create_server(lambda: Connection(bucket), "127.0.0.1", 0, backlog=1024)
    endpoint = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    env = ENV | {"OMBAK_ARCHIVE_S3_ENDPOINT": endpoint, "AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "bench"}
    command = [sys.executable, "-c", MEASURE, str(OMBAK), "--data-dir=restored", "restore", "--from-archive=s3://bench"]
    began = time.monotonic()
    async with server:
        usage = await asyncio.to_thread(lambda: subprocess.check_output(command, cwd=work, env=env))
    cpu, memory = map(float, usage.split())
    return f"{time.monotonic() - began:.1f} s, {cpu:.1f} s of CPU, {memory:.0f} MiB peak memory"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("segments", type=int, nargs="?", default=86_400, help="default: %(default)s")
    parser.add_argument("--latency-ms", type=int, default=30, help="delay of each response (default: %(default)s)")
    args = parser.parse_args()
    if args.segments < 1 or args.latency_ms < 0:
        parser.error("the segment count must be positive, and the latency must not be negative")
    if not OMBAK.is_file():
        parser.error(f"{OMBAK} does not exist: build it, or set OMBAK")
    with tempfile.TemporaryDirectory() as work:
        pieces = empty_archive(Path(work))
        history, _, base = next(key for key in pieces if "/bases/" in key).split("/")
        position, time_us, run = (int(number, 16) for number in base.split("-"))
        pieces.update(segment(history, position + n, time_us + n, run) for n in range(1, args.segments + 1))
        bucket = Bucket(pieces, args.latency_ms / 1000)
        cost = asyncio.run(restore(Path(work), bucket))
        export = [str(OMBAK), "--data-dir=restored", "export", "sets/b"]
        restored = subprocess.check_output(export, cwd=work, env=ENV).count(b'["x"]')
    if restored != args.segments:
        sys.exit(f"only {restored} of {args.segments} writes were restored")
    print(f"{args.segments} segments at {args.latency_ms} ms per request: {cost}")
    print(f"{bucket.requests} requests on {bucket.connections} connections")


if __name__ == "__main__":
    main()
