#!/usr/bin/env python3
"""delay.py MILLISECONDS INTERFACE INTERFACE: forwards Ethernet frames between two interfaces after a delay.

Unlike netem, this needs no optional kernel module.
"""

import select
import socket
import sys
import time
from collections import deque

ETH_P_ALL = 3
SOL_PACKET = 263
PACKET_VNET_HDR = 15
FRAME_BYTES_MAX = 1 << 17


def attach(interface: str) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    # A veth device neither computes checksums nor splits large segments. This header tells the receiver so.
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    port.bind((interface, ETH_P_ALL))
    return port


def forward(delay: float, one: socket.socket, other: socket.socket) -> None:
    queue: deque[tuple[float, socket.socket, bytes]] = deque()
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        for port in select.select([one, other], [], [], timeout)[0]:
            queue.append((time.monotonic() + delay, other if port is one else one, port.recv(FRAME_BYTES_MAX)))
        while queue and queue[0][0] <= time.monotonic():
            _, port, frame = queue.popleft()
            port.send(frame)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    forward(float(sys.argv[1]) / 1000, attach(sys.argv[2]), attach(sys.argv[3]))
