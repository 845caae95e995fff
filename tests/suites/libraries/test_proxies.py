"""What proxies, frozen processes and cancelled calls do to the libraries."""

import asyncio
import os
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import ombak
import pytest
from ombak import AsyncOmbak, Ombak, increment, unchanged
from servers import PATIENCE, Nginx, Proxy, run, wait_until

NODE = ["node", "--input-type=module", "-e"]


def test_an_error_page_with_the_status_200_acknowledges_nothing(server, tmp_path):
    with Nginx(server, tmp_path) as nginx:
        server.kill()
        for urls, error in [(nginx.url, ombak.OutcomeUnknown), ([nginx.url] * 2, ombak.Unavailable)]:
            db = Ombak(urls, timeout=0.3)
            maps = db.maps("b")
            for write in [lambda it: it.update("k", {}), lambda it: it.delete("k"), lambda it: it.configure(n_val=3),
                          lambda it, db=db: db.transaction([it.prepare_update("k", {})])]:
                with pytest.raises(error):
                    write(maps)
        script = """import { Ombak } from "ombak";
            const maps = new Ombak(process.argv[1], { timeoutMs: 300 }).maps("b");
            console.log(await maps.update("k", {}).catch((error) => error.name));"""
        assert run(*NODE, script, nginx.url) == "OutcomeUnknown\n"


def test_behind_nginx_a_key_names_only_itself_and_a_version_survives_gzip(server, tmp_path):
    with Nginx(server, tmp_path) as nginx:
        users = Ombak(nginx.url).maps("users")
        keys = ["../../admins/keys/eve", "/ann", "a//b", "a\\b", "ann", "x/../ann"]
        for key in keys:
            users.put(key, {"key": key, "padding": "x" * 1000})
        assert [users.get(key)["key"] for key in keys] == list(users.keys()) == keys
        stale = users.get("ann")
        users.update("ann", {"n": 1}, require=unchanged(stale))
        with pytest.raises(ombak.ConditionFailed):
            users.delete("ann", require=unchanged(stale))


def test_no_proxy_of_the_environment_receives_a_request(server):
    with Proxy(server) as stranger:
        script = f"import ombak; ombak.Ombak({server.url!r}).maps('b').update('k', {{}})"
        run(sys.executable, "-c", script, env=os.environ | {"HTTP_PROXY": stranger.url, "ALL_PROXY": "socks5://x"})
        assert (Ombak(server.url).maps("b").get("k"), stranger.clients) == ({}, [])


def test_no_retry_is_sent_after_the_machine_has_slept(proxy, monkeypatch):
    def sleep_for_a_day(_):
        monkeypatch.setattr("ombak._clocks.time", lambda: time.time() + 86400)

    proxy.lose("response", 1)
    with pytest.raises(ombak.OutcomeUnknown):
        Ombak(proxy.url, on_retry=sleep_for_a_day).counters("b").update("k", increment())
    assert len(proxy.clients) == 1


def test_a_response_that_trickles_in_is_given_up():
    def trickle(listener):
        with listener.accept()[0] as connection, pytest.raises(OSError):
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000000\r\n\r\n")
            while True:
                connection.send(b" ")

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        sender = pool.submit(trickle, listener)
        with pytest.raises(ombak.Unavailable):
            Ombak(f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=0.5).maps("b").get("k")
        sender.result()


def test_node_reads_every_framing_of_a_response_and_retries_a_broken_one():
    body = '{"props": {"name": "é"}}'.encode()
    ok = b"HTTP/1.1 200 OK\r\n"
    sized = ok + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)
    chunks = b"".join(b"1\r\n%c\r\n" % byte for byte in body)
    connections = [
        [b"HTTP/1.1 103 Early Hints\r\n\r\n" + sized, ok + b"Transfer-Encoding: chunked\r\n\r\n" + chunks + b"0\r\n\r\n",
         ok + b"\r\n" + body],
        [sized[:-1]], [b"not HTTP\r\n"], [sized],
    ]

    def respond(listener):
        listener.settimeout(PATIENCE)
        for responses in connections:
            with listener.accept()[0] as connection:
                for response in responses:
                    connection.recv(65536)
                    connection.sendall(response)

    script = """import { Ombak } from "ombak";
        const maps = new Ombak(process.argv[1], { onRetry: (error) => console.log(error.code) }).maps("b");
        for (let count = 0; count < 4; count++) console.log((await maps.properties()).name);"""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=respond, args=[listener], daemon=True).start()
        printed = run(*NODE, script, f"http://127.0.0.1:{listener.getsockname()[1]}")
    assert printed.split() == ["é", "é", "é", "no_response", "no_response", "é"]


def test_node_reports_the_refusal_of_a_body_that_the_server_has_not_read(start):
    script = """import { Ombak } from "ombak";
        const maps = new Ombak(process.argv[1]).maps("b");
        const error = await maps.update("k", { text: "x".repeat(30e6) }).catch((error) => error);
        console.log(error.name, error.code, await maps.get("k"));"""
    assert run(*NODE, script, start(frame_size_bytes_max=100_000).url) == "NotApplied over_limit null\n"


def test_cancelled_calls_leave_no_socket_open(server):
    def open_files():
        return len(os.listdir("/proc/self/fd"))

    async def cancel_many():
        before = open_files()
        async with AsyncOmbak(server.url) as db:
            for number in range(500):
                call = asyncio.create_task(db.maps("b").get("k"))
                for _ in range(number % 12):
                    await asyncio.sleep(0)
                call.cancel()
                await asyncio.wait([call])
        await asyncio.to_thread(wait_until, "the sockets are closed", lambda: open_files() <= before + 1)

    asyncio.run(cancel_many())


def test_many_watches_do_not_keep_reads_from_reusing_a_connection(proxy):
    maps = Ombak(proxy.url).maps("b")
    watches = [maps.watch(str(number)) for number in range(110)]
    assert [next(watch) for watch in watches] + [maps.get("k") for _ in range(50)] == [None] * 160
    assert len(proxy.clients) == 111


def test_writes_to_a_key_apply_in_call_order_during_an_outage(proxy):
    async def save(titles):
        maps = AsyncOmbak(proxy.url).maps("b")
        proxy.lose("request", 3)
        await asyncio.gather(*[maps.update("k", {"title": title, "all": ombak.append(title)}) for title in titles])
        return await maps.get("k")

    titles = ["H", "He", "Hel", "Hell", "Hello"]
    assert asyncio.run(save(titles)) == {"title": "Hello", "all": titles}


def test_a_first_request_imports_nothing_that_a_fork_could_interrupt(server):
    script = f"""import ombak, sys
known = set(sys.modules)
ombak.Ombak({server.url!r}).maps("b").update("k", {{}})
print(set(sys.modules) - known)"""
    assert run(sys.executable, "-c", script) == "set()\n"
