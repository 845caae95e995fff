#!/usr/bin/env python3
"""Measures requests and logins while many connections never finish their login, and others guess a password. siege.sh starts the server.

usage: siege.py PORT HTTPS_PORT SERVER_PID CERTIFICATES
"""
import base64, multiprocessing, os, socket, ssl, struct, sys, threading, time

PORT, HTTPS_PORT, PID, CERTIFICATES = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3], sys.argv[4]
# SHAKING connections stay in their handshake, which is the greatest number that the server allows at the same time. Half as many send
# nothing, and half as many finish the handshake but send no login. One half of each group uses Riak's protocol, and the other HTTPS.
SHAKING, GUESSERS, SECONDS = 1000, 100, 20
TRUSTED = ssl.create_default_context(cafile=f"{CERTIFICATES}/ca.pem")


def message(code, *fields):
    body = b"".join(bytes([number << 3 | 2, len(text)]) + text for number, text in fields)
    return struct.pack(">IB", 1 + len(body), code) + body


def ask(connection, request):
    connection.sendall(request)
    header = b""
    while len(header) < 5:
        part = connection.recv(5 - len(header))
        if not part:
            raise ConnectionError("closed")
        header += part
    length, code = struct.unpack(">IB", header)
    while length > 1:
        length -= len(connection.recv(length - 1))
    return code


def secured(source="127.0.0.1", port=PORT):
    plain = socket.create_connection(("127.0.0.1", port), 60, (source, 0))
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return TRUSTED.wrap_socket(plain, server_hostname="localhost")


def login(password, source="127.0.0.1"):
    connection = secured(source)
    return connection, ask(connection, message(253, (1, b"pass"), (2, password)))


def memory_mib():
    with open(f"/proc/{PID}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmRSS")) / 1024


def percentile(times, share):
    return sorted(times)[int(len(times) * share)] * 1000


def measure(what):
    """Measures requests on an open connection and logins on new ones, in turn."""
    connection, code = login(b"secret")
    assert code == 254, code
    requests, logins, until = [], [], time.monotonic() + SECONDS
    while time.monotonic() < until:
        for _ in range(200):
            began = time.monotonic()
            assert ask(connection, message(1)) == 2
            requests.append(time.monotonic() - began)
        began = time.monotonic()
        other, code = login(b"secret")
        logins.append(time.monotonic() - began)
        other.close()
        assert code == 254, code
        time.sleep(0.02)
    p99 = percentile(requests, 0.99), percentile(logins, 0.99)
    print(f"{what}: p99 of {len(requests)} requests {p99[0]:.2f} ms, of {len(logins)} logins {p99[1]:.1f} ms; {memory_mib():.0f} MiB", flush=True)
    return p99


calm = measure("nobody else")

def shaking(port):
    """Begins a handshake, and does not read the answer."""
    sent = ssl.MemoryBIO()
    hello = TRUSTED.wrap_bio(ssl.MemoryBIO(), sent, server_hostname="localhost")
    try:
        hello.do_handshake()
    except ssl.SSLWantReadError:
        pass
    connection = socket.create_connection(("127.0.0.1", port))
    connection.sendall(sent.read())
    return connection


unfinished = []
for port in PORT, HTTPS_PORT:
    unfinished += [secured(port=port) for _ in range(SHAKING // 4)]
    unfinished += [socket.create_connection(("127.0.0.1", port)) for _ in range(SHAKING // 4)]
    unfinished += [shaking(port) for _ in range(SHAKING // 2)]
opened = time.monotonic()
measure(f"{len(unfinished)} connections that do not finish, {SHAKING} of them in their handshake")
time.sleep(max(0, 35 - (time.monotonic() - opened)))
left = 0
for connection in unfinished:
    connection.settimeout(0.01)
    try:
        # Some connections have the answer to their handshake before they end.
        while connection.recv(65536):
            pass
    except (TimeoutError, socket.timeout):
        left += 1
    except OSError:
        pass
print(f"{left} of them are open after 35 seconds")

guesses = multiprocessing.Value("i", 0)


def count():
    with guesses.get_lock():
        guesses.value += 1


def guess():
    while True:
        try:
            connection = secured("127.0.0.2")
            while True:
                ask(connection, message(253, (1, b"pass"), (2, b"wrong")))
                count()
        except OSError:
            pass


def guess_over_https():
    header = base64.b64encode(b"pass:wrong").decode()
    while True:
        try:
            connection = secured("127.0.0.2", HTTPS_PORT)
            while True:
                connection.sendall(f"GET /ping HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {header}\r\n\r\n".encode())
                if not connection.recv(65536):
                    break
                count()
        except OSError:
            pass


def guess_all():
    # The guessers are on another machine in practice, so their own work must not slow down the measurement.
    os.nice(19)
    threads = [threading.Thread(target=target) for target in (guess, guess_over_https) for _ in range(GUESSERS // 2)]
    for thread in threads:
        thread.start()


guessers = multiprocessing.Process(target=guess_all, daemon=True)
guessers.start()
time.sleep(5)
besieged = measure(f"{GUESSERS} guessers at another address")
guessers.kill()
print(f"{guesses.value} guesses were answered")
print("p99 under guesses, against nobody else: requests %.2f, logins %.2f" % (besieged[0] / calm[0], besieged[1] / calm[1]))
sys.exit(0 if left == 0 else 1)
