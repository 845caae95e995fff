"""Runs operations, either blocking or in an event loop.

Each operation is written once, as a generator that yields the effects below and performs no I/O itself.
"""

import asyncio
import inspect
import os
import ssl
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from dataclasses import dataclass
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

import httpx

P = ParamSpec("P")
R = TypeVar("R")
# Each watch and feed holds a connection, so a limit would make other requests wait for ever.
_LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=100)


@dataclass
class Send:
    """Returns the response. With `streams`, the body of a 200 response is left for Receive."""

    method: str
    url: str
    timeout: float
    headers: dict[str, str] | None = None
    body: bytes | None = None
    streams: bool = False

    def request(self, http: httpx.Client | httpx.AsyncClient) -> httpx.Request:
        return http.build_request(self.method, self.url, headers=self.headers, content=self.body, timeout=self.timeout)


class Receive:
    """Returns the next bytes of the streamed response, or None at its end."""


@dataclass
class Sleep:
    seconds: float


@dataclass
class Notify:
    """Calls a function of the application, which may be a coroutine function in an event loop."""

    function: Callable[[], object]


@dataclass
class Emit(Generic[R]):
    """Passes a value to the consumer of an iterator."""

    value: R


Effect = Send | Receive | Sleep | Notify
Steps = Generator[Effect, Any, R]
Stream = Generator[Effect | Emit[R], Any, None]


def _emit_result(steps: Steps[R]) -> Stream[R]:
    yield Emit((yield from steps))


def _resume(steps: Stream[R], result: object) -> Effect | Emit[R] | None:
    try:
        return steps.throw(result) if isinstance(result, httpx.RequestError) else steps.send(result)
    except StopIteration:
        return None


class Blocking:
    """The type argument of the buckets of Ombak, as in `Maps[Blocking]`."""

    def __init__(self, verify: ssl.SSLContext | bool) -> None:
        self._verify = verify
        self._pools: dict[int, httpx.Client] = {}

    @property
    def _http(self) -> httpx.Client:
        # After a fork, two processes must not read responses from one connection.
        if os.getpid() not in self._pools:
            self._pools.setdefault(os.getpid(), httpx.Client(verify=self._verify, limits=_LIMITS))
        return self._pools[os.getpid()]

    def _run(self, steps: Steps[R]) -> R:
        [result] = self._iterate(_emit_result(steps))
        return result

    def _iterate(self, steps: Stream[R]) -> Generator[R, None, None]:
        stream = None
        result: object = None
        try:
            while effect := _resume(steps, result):
                result = None
                if isinstance(effect, Emit):
                    yield effect.value
                elif isinstance(effect, Notify):
                    effect.function()
                elif isinstance(effect, Sleep):
                    time.sleep(effect.seconds)
                else:
                    try:
                        if isinstance(effect, Send):
                            if effect.streams and stream:
                                stream.close()
                            result = response = self._http.send(effect.request(self._http), stream=effect.streams)
                            if effect.streams and response.status_code == 200:
                                stream = response
                                chunks = response.iter_bytes()
                            else:
                                response.read()
                        else:
                            result = next(chunks, None)
                    except httpx.RequestError as error:
                        result = error
        finally:
            if stream:
                stream.close()


class Async:
    """The type argument of the buckets of AsyncOmbak, as in `Maps[Async]`."""

    def __init__(self, verify: ssl.SSLContext | bool) -> None:
        self._verify = verify
        self._pools: dict[asyncio.AbstractEventLoop, httpx.AsyncClient] = {}

    @property
    def _http(self) -> httpx.AsyncClient:
        # A connection works only in the event loop that has opened it.
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            for other in [other for other in list(self._pools) if other.is_closed()]:
                self._pools.pop(other, None)
            self._pools[loop] = httpx.AsyncClient(verify=self._verify, limits=_LIMITS)
        return self._pools[loop]

    async def _run(self, steps: Steps[R]) -> R:
        [result] = [result async for result in self._iterate(_emit_result(steps))]
        return result

    async def _iterate(self, steps: Stream[R]) -> AsyncGenerator[R, None]:
        stream = None
        result: object = None
        try:
            while effect := _resume(steps, result):
                result = None
                if isinstance(effect, Emit):
                    yield effect.value
                elif isinstance(effect, Notify):
                    if inspect.isawaitable(pending := effect.function()):
                        await pending
                elif isinstance(effect, Sleep):
                    await asyncio.sleep(effect.seconds)
                else:
                    try:
                        if isinstance(effect, Send):
                            if effect.streams and stream:
                                await stream.aclose()
                            result = response = await self._http.send(effect.request(self._http), stream=effect.streams)
                            if effect.streams and response.status_code == 200:
                                stream = response
                                chunks = response.aiter_bytes()
                            else:
                                await response.aread()
                        else:
                            result = await anext(chunks, None)
                    except httpx.RequestError as error:
                        result = error
        finally:
            if stream:
                await stream.aclose()


D = TypeVar("D", Blocking, Async)
D_co = TypeVar("D_co", covariant=True)


class Driven(Protocol[D_co]):
    @property
    def _driver(self) -> D_co: ...


def _bind(function: Callable[..., Any], owner: Any, drive: str) -> Callable[..., Any]:
    if owner is None:
        return function

    @wraps(function.__get__(owner))
    def method(*args: Any, **options: Any) -> Any:
        return getattr(owner._driver, drive)(function(owner, *args, **options))

    return method


class operation(Generic[P, R]):
    """Turns a generator of effects into a method that returns its result, or a coroutine."""

    def __init__(self, function: Callable[Concatenate[Any, P], Steps[R]]) -> None:
        self._function = function

    @overload
    def __get__(self, owner: Driven[Blocking], _: type) -> Callable[P, R]: ...
    @overload
    def __get__(self, owner: Driven[Async], _: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    def __get__(self, owner: Any, _: type) -> Any:
        return _bind(self._function, owner, "_run")


class iterator(Generic[P, R]):
    """Turns a generator of effects into a method that returns a generator, or an asynchronous one."""

    def __init__(self, function: Callable[Concatenate[Any, P], Stream[R]]) -> None:
        self._function = function

    @overload
    def __get__(self, owner: Driven[Blocking], _: type) -> Callable[P, Generator[R, None, None]]: ...
    @overload
    def __get__(self, owner: Driven[Async], _: type) -> Callable[P, AsyncGenerator[R, None]]: ...
    def __get__(self, owner: Any, _: type) -> Any:
        return _bind(self._function, owner, "_iterate")
