"""HTTP/1.1 connections, blocking and for an event loop. httptools parses the responses."""

import asyncio
import encodings.idna  # noqa: F401  # A lazy import could be interrupted by a fork, and then block the child.
import socket
import ssl
from time import monotonic
from typing import NamedTuple

import httptools

_READ_BYTES = 1 << 16
# A connection that was idle for longer is checked before it is used again.
_FRESH_SECONDS = 0.1
# Setting a socket's timeout is a system call, so a smaller difference is ignored.
_TIMEOUT_ERROR_SECONDS = 0.02


class NotSent(OSError):
    """No byte of the request has left this process."""


class Address(NamedTuple):
    host: str
    port: int
    is_secure: bool


class Response:
    """Collects a response. The methods that start with `on_` are the callbacks of the parser."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[bytes, bytes] = {}
        self.is_complete = False
        self.is_reusable = False
        self._chunks: list[bytes] = []
        self._parser: httptools.HttpResponseParser | None = httptools.HttpResponseParser(self)

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        if self._parser and (status := self._parser.get_status_code()) >= 200:
            self.status = status
            self.is_reusable = self._parser.should_keep_alive()

    def on_body(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_message_complete(self) -> None:
        self.is_complete = self.status != 0

    def feed(self, data: bytes) -> None:
        """Empty data means that the connection has ended."""
        if data and self._parser:
            try:
                self._parser.feed_data(data)
            except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
                raise ConnectionError(f"the response is not HTTP: {error}") from None
        elif self.status and self.headers.keys().isdisjoint([b"content-length", b"transfer-encoding"]):
            self.is_complete = True
        else:
            raise ConnectionError("the connection was closed before the response ended")
        if self.is_complete:
            # The parser refers to this object, so both would wait for the garbage collector.
            self._parser = None

    def is_ready(self, streams: bool) -> bool:
        return self.is_complete or (streams and self.status == 200)

    def has_chunks(self) -> bool:
        return self.is_complete or bool(self._chunks)

    def take_body(self) -> bytes:
        """Returns what has arrived since the last call."""
        body = b"".join(self._chunks)
        self._chunks.clear()
        return body


class Connection:
    def __init__(self, address: Address, tls: ssl.SSLContext | None, timeout: float) -> None:
        try:
            self._socket = socket.create_connection((address.host, address.port), timeout)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls:
                self._socket = tls.wrap_socket(self._socket, server_hostname=address.host)
        except OSError as error:
            raise NotSent(repr(error)) from error
        self._used = monotonic()
        self._response = Response()

    def exchange(self, request: bytes, streams: bool, deadline: float) -> Response:
        response = self._response = Response()
        self._limit(deadline)
        try:
            self._socket.sendall(request)
        except (BrokenPipeError, ConnectionResetError):
            # A server that refuses a large body responds before it has read the body.
            pass
        while not response.is_ready(streams):
            self._limit(deadline)
            response.feed(self._socket.recv(_READ_BYTES))
        self._used = monotonic()
        return response

    def receive(self, timeout: float) -> bytes:
        """Returns the next bytes of a streamed body, or no bytes at its end."""
        self._socket.settimeout(timeout)
        while not self._response.has_chunks():
            self._response.feed(self._socket.recv(_READ_BYTES))
        return self._response.take_body()

    def _limit(self, deadline: float) -> None:
        if (seconds := deadline - monotonic()) <= 0:
            raise TimeoutError("the server did not respond in time")
        if not (current := self._socket.gettimeout()) or abs(current - seconds) > _TIMEOUT_ERROR_SECONDS:
            self._socket.settimeout(seconds)

    def is_open(self) -> bool:
        if monotonic() - self._used < _FRESH_SECONDS:
            return True
        try:
            self._socket.settimeout(0)
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def close(self) -> None:
        self._socket.close()


class AsyncConnection(asyncio.Protocol):
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._response = Response()
        self._error: OSError | None = None
        self._waiter: asyncio.Future[None] | None = None

    async def connect(self, address: Address, tls: ssl.SSLContext | None, timeout: float) -> None:
        try:
            connecting = self._loop.create_connection(lambda: self, address.host, address.port, ssl=tls)
            await asyncio.wait_for(connecting, timeout)
        except (TimeoutError, OSError) as error:
            raise NotSent(repr(error)) from error

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]
        # The caller may have been cancelled in the meantime.
        if self._error:
            self.close()

    def data_received(self, data: bytes) -> None:
        try:
            self._response.feed(data)
        except OSError as error:
            self._fail(error)
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)
        elif self._transport and not self._response.is_complete:
            # The consumer of a stream is busy, so the data must wait at the server.
            self._transport.pause_reading()

    def connection_lost(self, _: Exception | None) -> None:
        self._transport = None
        self.data_received(b"")
        self._fail(ConnectionError("the connection was closed"))

    def _fail(self, error: OSError) -> None:
        self._error = self._error or error
        if self._transport:
            self._transport.abort()
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    async def _wait(self, deadline: float) -> None:
        if self._error or not self._transport:
            raise self._error or ConnectionError("the connection was closed")
        self._transport.resume_reading()
        self._waiter = self._loop.create_future()
        timer = self._loop.call_later(deadline - monotonic(), self._time_out)
        try:
            await self._waiter
        finally:
            timer.cancel()

    def _time_out(self) -> None:
        self._fail(TimeoutError("the server did not respond in time"))

    async def exchange(self, request: bytes, streams: bool, deadline: float) -> Response:
        response = self._response = Response()
        if self._transport:
            self._transport.write(request)
        while not response.is_ready(streams):
            await self._wait(deadline)
        return response

    async def receive(self, timeout: float) -> bytes:
        while not self._response.has_chunks():
            await self._wait(monotonic() + timeout)
        return self._response.take_body()

    def is_open(self) -> bool:
        return self._error is None

    def close(self) -> None:
        if not self._loop.is_closed():
            self._fail(ConnectionError("the connection was closed"))
