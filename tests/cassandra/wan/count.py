#!/usr/bin/env python3
"""count.py ADDRESS PORT NODE_PORT WORD: a proxy that counts the CQL statements for the node at the same address.

For each line of input, it prints two numbers and resets them: the statements, and the peak number of concurrent
EACH_QUORUM reads that contain WORD. It delays those reads, so that the peak does not depend on the machine's speed.
"""

import asyncio
import sys

QUERY, EXECUTE, BATCH = 0x07, 0x0A, 0x0D
EACH_QUORUM = b"\x00\x07"
HEADER_BYTES = 9
DELAY_SECONDS = 2


def decompress(block: bytes) -> bytes:
    """Decodes an LZ4 block."""
    source, out = iter(block), bytearray()

    def length(short: int) -> int:
        total, has_more = short, short == 15
        while has_more:
            byte = next(source)
            total, has_more = total + byte, byte == 255
        return total

    for token in source:
        out.extend(next(source) for _ in range(length(token >> 4)))
        if distance := next(source, 0) + 256 * next(source, 0):
            for _ in range(length(token & 15) + 4):
                out.append(out[-distance])
    return bytes(out)


class Proxy:
    def __init__(self, address: str, node_port: int, word: bytes) -> None:
        self.node, self.word = (address, node_port), word
        self.statements = self.delayed = self.peak = 0

    def is_watched(self, header: bytes, body: bytes) -> bool:
        if header[4] != EXECUTE:
            return False
        body = decompress(body[4:]) if header[1] & 1 else body
        after_id = body[2 + int.from_bytes(body[:2], "big") :]
        return after_id.startswith(EACH_QUORUM) and self.word in after_id

    def release(self, frame: bytes, writer: asyncio.StreamWriter) -> None:
        self.delayed -= 1
        writer.write(frame)

    async def forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                header = await reader.readexactly(HEADER_BYTES)
                body = await reader.readexactly(int.from_bytes(header[5:], "big"))
                self.statements += header[4] in (QUERY, EXECUTE, BATCH)
                if self.is_watched(header, body):
                    self.delayed += 1
                    self.peak = max(self.peak, self.delayed)
                    asyncio.get_running_loop().call_later(DELAY_SECONDS, self.release, header + body, writer)
                else:
                    writer.write(header + body)
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()

    async def connect(self, from_server: asyncio.StreamReader, to_server: asyncio.StreamWriter) -> None:
        from_node, to_node = await asyncio.open_connection(*self.node)
        await asyncio.gather(self.forward(from_server, to_node), self.forward(from_node, to_server))

    async def run(self, port: int) -> None:
        await asyncio.start_server(self.connect, self.node[0], port)
        while await asyncio.to_thread(sys.stdin.readline):
            print(self.statements, self.peak, flush=True)
            self.statements = self.peak = 0


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    asyncio.run(Proxy(sys.argv[1], int(sys.argv[3]), sys.argv[4].encode()).run(int(sys.argv[2])))
