"""Runs operations, either blocking or in an event loop.

Each operation is written once, as a generator that yields the effects below and performs no I/O itself.
"""

import asyncio
import inspect
import os
import ssl
import threading
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import closing
from dataclasses import dataclass
from functools import cached_property, wraps
from types import MethodType
from typing import Any, Concatenate, Protocol, overload

from ._http import Address, AsyncConnection, Connection, Response

_IDLE_CONNECTIONS_MAX = 100


@dataclass
class Send:
    """Returns the response. With `streams`, the body of a 200 response is left for Receive."""

    address: Address
    request: bytes
    timeout: float
    streams: bool = False


@dataclass
class Receive:
    """Returns the next bytes of the streamed response, or no bytes at its end."""

    timeout: float


@dataclass
class Wait:
    """Passes `begin` a function that ends the wait. Does not wait if `begin` returns False. Returns that result."""

    begin: Callable[[Callable[[], object]], bool]
    timeout: float


@dataclass
class Sleep:
    seconds: float


@dataclass
class Notify:
    """Calls a function of the application, which may be a coroutine function in an event loop."""

    function: Callable[[], object]


@dataclass
class Emit[R]:
    """Passes a value to the consumer of an iterator."""

    value: R


Effect = Send | Receive | Wait | Sleep | Notify
type Steps[R] = Generator[Effect, Any, R]
type Stream[R] = Generator[Effect | Emit[R], Any]


class _Driver[C: (Connection, AsyncConnection)]:
    """Holds the idle connections. A connection works only in the process or event loop that has opened it."""

    def __init__(self, verify: ssl.SSLContext | bool) -> None:
        self._verify = verify
        self._idle: dict[tuple[Any, Address], list[C]] = {}

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        if isinstance(self._verify, ssl.SSLContext):
            return self._verify
        context = ssl.create_default_context()
        if not self._verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context

    def _take(self, owner: object, address: Address) -> C | None:
        try:
            while not (connection := self._idle[owner, address].pop()).is_open():
                connection.close()
        except KeyError, IndexError:
            return None
        return connection

    def _keep(self, owner: object, address: Address, connection: C, response: Response) -> None:
        idle = self._idle.setdefault((owner, address), [])
        if response.is_reusable and len(idle) < _IDLE_CONNECTIONS_MAX:
            idle.append(connection)
        else:
            connection.close()

    def _close(self, is_obsolete: Callable[[Any], bool] = lambda _: True) -> None:
        for pool in [pool for pool in list(self._idle) if is_obsolete(pool[0])]:
            for connection in self._idle.pop(pool, []):
                connection.close()


class Blocking(_Driver[Connection]):
    """The type argument of the buckets of Ombak, as in `Maps[Blocking]`."""

    _owner = staticmethod(os.getpid)

    def _send(self, send: Send, stream: list[Connection]) -> Response:
        deadline = time.monotonic() + send.timeout
        connection = self._take(os.getpid(), send.address)
        connection = connection or Connection(send.address, self._tls if send.address.is_secure else None, send.timeout)
        try:
            response = connection.exchange(send.request, send.streams, deadline)
        except BaseException:
            connection.close()
            raise
        if send.streams and response.status == 200:
            _replace(stream, connection)
        else:
            self._keep(os.getpid(), send.address, connection, response)
        return response

    def _perform(self, effect: Effect, stream: list[Connection]) -> object:
        if isinstance(effect, Notify):
            return effect.function()
        try:
            if isinstance(effect, Send):
                return self._send(effect, stream)
            if isinstance(effect, Receive):
                return stream[0].receive(effect.timeout)
        except OSError as error:
            return _Failure(error)
        if isinstance(effect, Sleep):
            time.sleep(effect.seconds)
            return None
        woken = threading.Event()
        if has_begun := effect.begin(woken.set):
            woken.wait(effect.timeout)
        return has_begun

    def _run[R](self, steps: Steps[R]) -> R:
        result = None
        with closing(steps):
            while not isinstance(effect := _resume(steps, result), Emit):
                result = self._perform(effect, [])
        return effect.value  # type: ignore[no-any-return]

    def _iterate[R](self, steps: Stream[R]) -> Generator[R]:
        stream: list[Connection] = []
        result = None
        try:
            while not isinstance(effect := _resume(steps, result), _Return):
                result = (yield effect.value) if isinstance(effect, Emit) else self._perform(effect, stream)
        finally:
            _replace(stream, None)


class Async(_Driver[AsyncConnection]):
    """The type argument of the buckets of AsyncOmbak, as in `Maps[Async]`."""

    _owner = staticmethod(asyncio.get_running_loop)

    async def _send(self, send: Send, stream: list[AsyncConnection]) -> Response:
        loop = asyncio.get_running_loop()
        deadline = time.monotonic() + send.timeout
        idle = self._take(loop, send.address)
        connection = idle or AsyncConnection()
        try:
            if not idle:
                self._close(lambda other: other.is_closed())
                await connection.connect(send.address, self._tls if send.address.is_secure else None, send.timeout)
            response = await connection.exchange(send.request, send.streams, deadline)
        except BaseException:
            connection.close()
            raise
        if send.streams and response.status == 200:
            _replace(stream, connection)
        else:
            self._keep(loop, send.address, connection, response)
        return response

    async def _perform(self, effect: Effect, stream: list[AsyncConnection]) -> object:
        if isinstance(effect, Notify):
            return await pending if inspect.isawaitable(pending := effect.function()) else None
        try:
            if isinstance(effect, Send):
                return await self._send(effect, stream)
            if isinstance(effect, Receive):
                return await stream[0].receive(effect.timeout)
        except OSError as error:
            return _Failure(error)
        if isinstance(effect, Sleep):
            await asyncio.sleep(effect.seconds)
            return None
        loop = asyncio.get_running_loop()
        thread = threading.get_ident()
        woken = asyncio.Event()

        def wake() -> None:
            if not loop.is_closed():
                # Waking the loop from outside takes a system call.
                woken.set() if threading.get_ident() == thread else loop.call_soon_threadsafe(woken.set)

        if has_begun := effect.begin(wake):
            timer = loop.call_later(effect.timeout, woken.set)
            await woken.wait()
            timer.cancel()
        return has_begun

    async def _run[R](self, steps: Steps[R]) -> R:
        result = None
        with closing(steps):
            while not isinstance(effect := _resume(steps, result), Emit):
                result = await self._perform(effect, [])
        return effect.value  # type: ignore[no-any-return]

    async def _iterate[R](self, steps: Stream[R]) -> AsyncGenerator[R]:
        stream: list[AsyncConnection] = []
        result = None
        try:
            while not isinstance(effect := _resume(steps, result), _Return):
                result = (yield effect.value) if isinstance(effect, Emit) else await self._perform(effect, stream)
        finally:
            _replace(stream, None)


class _Return(Emit[Any]):
    """The result of a generator that has ended."""


@dataclass
class _Failure:
    error: OSError


def _resume(steps: Generator[Effect | Emit[Any], Any, Any], result: object) -> Effect | Emit[Any]:
    try:
        return steps.throw(result.error) if isinstance(result, _Failure) else steps.send(result)
    except StopIteration as end:
        return _Return(end.value)


def _replace[C: (Connection, AsyncConnection)](stream: list[C], connection: C | None) -> None:
    """`stream` holds the connection of an iterator, if it has one."""
    if stream:
        stream.pop().close()
    if connection:
        stream.append(connection)


class Driven[D](Protocol):
    @property
    def _driver(self) -> D: ...


def _method(function: Callable[..., Any], drive: str) -> Callable[..., Any]:
    @wraps(function)
    def method(owner: Any, /, *args: Any, **options: Any) -> Any:
        return getattr(owner._driver, drive)(function(owner, *args, **options))

    return method


class operation[**P, R]:
    """Turns a generator of effects into a method that returns its result, or a coroutine."""

    def __init__(self, function: Callable[Concatenate[Any, P], Steps[R]]) -> None:
        self._method = _method(function, "_run")

    @overload
    def __get__(self, owner: Driven[Blocking], _: type) -> Callable[P, R]: ...
    @overload
    def __get__(self, owner: Driven[Async], _: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    def __get__(self, owner: Any, _: type) -> Any:
        return self._method if owner is None else MethodType(self._method, owner)


class iterator[**P, R]:
    """Turns a generator of effects into a method that returns a generator, or an asynchronous one."""

    def __init__(self, function: Callable[Concatenate[Any, P], Stream[R]]) -> None:
        self._method = _method(function, "_iterate")

    @overload
    def __get__(self, owner: Driven[Blocking], _: type) -> Callable[P, Generator[R]]: ...
    @overload
    def __get__(self, owner: Driven[Async], _: type) -> Callable[P, AsyncGenerator[R]]: ...
    def __get__(self, owner: Any, _: type) -> Any:
        return self._method if owner is None else MethodType(self._method, owner)
