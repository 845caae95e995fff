#!/usr/bin/env python3
"""A relay for programs that cannot send RpbStartTls. It sends this request on each connection, and then passes all bytes on.

usage: starttls.py PORT     PORT is that of the server. The relay prints its own port.
"""
import socket, sys, threading

ASKED = bytes([0, 0, 0, 1, 255])


def pass_on(source, target):
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        pass  # one side has left


def serve(client):
    with client, socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as server:
        server.sendall(ASKED)
        answer = b""
        while len(answer) < len(ASKED) and (more := server.recv(len(ASKED) - len(answer))):
            answer += more
        if answer != ASKED:
            return
        back = threading.Thread(target=pass_on, args=(server, client))
        back.start()
        pass_on(client, server)
        back.join()


listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
