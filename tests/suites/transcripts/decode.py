"""Runs replay.py with these arguments. Then `ombak pbc decode` must read all that was sent and received.

It may refuse only a frame that is cut, or that Python's protobuf does not know wholly, and must name its offset.
"""

import json
import os
import re
import socket
import subprocess
import sys

import replay
from google.protobuf.message import DecodeError

STREAMS = []


class Recorded:
    def __init__(self, inner):
        self.inner, self.sent, self.received = inner, bytearray(), bytearray()
        STREAMS.extend([self.sent, self.received])

    def sendall(self, data):
        self.sent += data
        self.inner.sendall(data)

    def recv(self, count):
        data = self.inner.recv(count)
        self.received += data
        return data

    def __getattr__(self, name):
        return getattr(self.inner, name)


def frames_of(stream):
    """The whole frames with their offsets, and the offset behind them."""
    frames, at = [], 0
    while len(stream) - at > 4 and 0 < (length := int.from_bytes(stream[at : at + 4], "big")) <= len(stream) - at - 4:
        frames.append((at, stream[at + 4], bytes(stream[at + 5 : at + 4 + length])))
        at += 4 + length
    return frames, at


def is_sound(schema, code, payload):
    kind = schema.classes.get(replay.CODES.get(code))
    if kind is None:
        return code in replay.CODES and not payload
    try:
        message = kind.FromString(payload)
    except DecodeError:
        return False
    whole = message.SerializePartialToString()
    message.DiscardUnknownFields()
    return message.SerializePartialToString() == whole


def check(schema, stream):
    frames, end = frames_of(stream)
    done = subprocess.run([os.environ["OMBAK"], "pbc", "decode", "--json"], input=stream, capture_output=True, check=False)
    refused = {int(offset) for offset in re.findall(rb"the frame at offset (\d+): ", done.stderr)}
    assert done.returncode == bool(refused) and (end in refused) == (end < len(stream)), done.stderr
    for at, code, payload in frames:
        assert at not in refused or not is_sound(schema, code, payload), done.stderr
    printed = [json.loads(line)["code"] for line in done.stdout.splitlines()]
    assert printed == [code for at, code, _ in frames if at not in refused]
    return len(printed)


def main():
    connect = socket.create_connection
    socket.create_connection = lambda *arguments, **options: Recorded(connect(*arguments, **options))
    status, schema = replay.main(), replay.Schema(sys.argv[3])
    whole = b"".join(stream for stream in STREAMS if frames_of(stream)[1] == len(stream))
    streams = [whole, *(bytes(stream) for stream in STREAMS if frames_of(stream)[1] < len(stream))]
    count = sum(check(schema, stream) for stream in streams)
    assert count > 0
    print(f"decoded {count} frames")
    return status


sys.exit(main())
