"""Sends requests: chooses the server, retries, and decides whether a failed write may have been applied."""

import random
import re
from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from time import monotonic
from urllib.parse import quote, urlsplit

from . import _wire as wire
from ._clocks import Deadline, ServerClock
from ._combiner import Group
from ._drivers import Notify, Send, Sleep, Steps, Wait
from ._errors import ConditionFailed, NotApplied, OmbakError, OutcomeUnknown, Unavailable, no_response
from ._http import Address, NotSent, Response
from ._order import Order, Turn
from ._wire import Json

_URL = re.compile(r"https?://([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(/[^?#\s]*)?")
_URL_BYTES_MAX = 65_534
_PAUSE_MIN = 0.05
_PAUSE_MAX = 1.0
# With several servers, a former primary may still serve old data, so the choice is checked this often.
_RECHECK_SECONDS = 1.0
# A slow object delays the other reads of a shared request only for this long.
_SHARED_READ_SECONDS = 1.0


def problem(body: Json) -> OmbakError:
    outcome = body.get("outcome")
    kinds = {408: Unavailable, 412: ConditionFailed, 503: Unavailable}
    kind = OmbakError if outcome in ("applied", "key_used") else kinds.get(body.get("status", 0), NotApplied)
    error = kind(body["detail"], body["code"])
    error.entry = body.get("entry")
    error._outcome = outcome
    return error


class Outcome:
    """What the attempts of one write have shown so far."""

    def __init__(self, idempotency_key: str | None = None, is_keyed: bool = False) -> None:
        """If the write is keyed and has no key, it gets one when it is first sent."""
        self.idempotency_key = idempotency_key
        self.is_keyed = is_keyed
        self._is_uncertain = False

    def key(self, clock: ServerClock) -> str:
        if self.idempotency_key is None:
            self.idempotency_key = clock.new_key()
        return self.idempotency_key

    def note(self, error: OmbakError) -> None:
        self._is_uncertain |= error._outcome == "unknown"

    def conclude(self, error: OmbakError, idempotency_key: str | None = None) -> OmbakError:
        """`idempotency_key` is that of a batch's write, if it has its own."""
        if not self._is_uncertain or error._outcome == "refused" or not isinstance(error, NotApplied):
            return error
        key = idempotency_key or self.idempotency_key
        unknown = OutcomeUnknown(f"the write may have been applied: {error}", error.code, key)
        unknown.__cause__ = error
        return unknown


@dataclass
class Request:
    method: str
    target: str
    expects: str | None = None
    """A member of the JSON that a successful response has. Without it, the response must have the status 204."""
    body: str | Callable[[], str] | None = None
    """A function is called when the outcome has its idempotency key."""
    headers: str = ""
    outcome: Outcome | None = None
    """Set for a write."""
    wait: float = 0
    """How long the server may stay silent on purpose."""
    streams: bool = False
    review: Callable[[Json], OmbakError | None] | None = None
    """Returns an error if a successful response is a reason to retry, or to fail."""
    shared: tuple[str, Callable[[str | None], str]] | None = None
    """The batch route on which concurrent calls can share their first attempts, and this call's JSON for it."""


class _Server:
    def __init__(self, url: str, timeout: float) -> None:
        self.url = url
        self.clock = ServerClock(timeout)
        parts = urlsplit(url)
        is_secure = parts.scheme == "https"
        self.address = Address(parts.hostname or "", parts.port or (443 if is_secure else 80), is_secure)
        self._prefix = quote(parts.path, safe="/%:@")
        self._host = parts.netloc.encode("idna").decode()

    def head(self, method: str, target: str) -> str:
        return f"{method} {self._prefix}{target} HTTP/1.1\r\nHost: {self._host}\r\n"


class Session:
    def __init__(self, urls: str | Sequence[str], user: str | None, password: str | None, timeout: float,
                 on_retry: Callable[[OmbakError], object] | None, owner: Callable[[], object]) -> None:
        """`owner` returns the current process or event loop. Only its calls can share a request."""
        urls = [url.rstrip("/") for url in ([urls] if isinstance(urls, str) else urls)]
        if not urls or not all(_URL.fullmatch(url) for url in urls):
            raise ValueError("a server's URL must look like http://127.0.0.1:8098, without a login")
        if not 0 < timeout <= 1800:
            raise ValueError("timeout must be at most 1800 seconds, because the server forgets idempotency keys")
        self._headers = ""
        if user is None and password is not None:
            raise ValueError("a password needs a user")
        if user is not None:
            if not all(re.match(r"https:|http://(localhost|127[.0-9]+|\[::1\])([:/]|$)", url) for url in urls):
                raise ValueError("a login needs an https:// URL")
            login = b64encode(f"{user}:{password or ''}".encode()).decode()
            self._headers = f"Authorization: Basic {login}\r\n"
        self._timeout = timeout
        self._on_retry = on_retry
        self._servers = [_Server(url, timeout) for url in urls]
        self._server = self._servers[0]
        self._trusted_until = 0.0
        self._order = Order()
        self._owner = owner
        self._groups: dict[object, Group] = {}

    def read(self, target: str, expects: str, wait: float = 0) -> Steps[Json]:
        return self.send(Request("GET", target, expects, wait=wait))

    def in_order[R](self, turn: Turn, steps: Steps[R]) -> Steps[R]:
        """Runs a write after the earlier writes to its keys have ended."""
        has_earlier = self._order.enter(turn)
        try:
            deadline = Deadline(self._timeout)
            while has_earlier and (yield Wait(partial(self._order.must_wait, turn), deadline.left())):
                if deadline.left() <= 0:
                    raise Unavailable("an earlier write to the same key has not ended in time", "unavailable")
            return (yield from steps)
        finally:
            self._order.leave(turn)

    def send(self, request: Request) -> Steps[Json]:
        """Returns the body of a successful response. It has `replayed` if an earlier attempt has made the write."""
        if len(request.target) > _URL_BYTES_MAX:
            raise ValueError(f"the key or query is too long for a URL of {_URL_BYTES_MAX} bytes")
        deadline = Deadline(self._timeout)
        # A lost request must leave time for another attempt, but a slow one must get longer each time.
        limit = self._timeout / 3
        pause = _PAUSE_MIN
        while True:
            began = monotonic()
            try:
                if len(self._servers) > 1 and began >= self._trusted_until:
                    yield from self._choose_server(limit / 2, deadline)
                is_first = pause == _PAUSE_MIN
                attempt = self._share if is_first and request.shared else self._attempt
                return (yield from attempt(self._server, request, limit, deadline))
            except OmbakError as failure:
                error = failure
            if request.outcome:
                request.outcome.note(error)
            if not isinstance(error, Unavailable) or deadline.left() <= pause:
                raise request.outcome.conclude(error) if request.outcome else error
            limit *= 2 if monotonic() - began >= 0.9 * limit else 1
            yield from self.pause(error, pause)
            pause = min(2 * pause, _PAUSE_MAX)

    def pause(self, error: OmbakError, seconds: float = _PAUSE_MAX) -> Steps[None]:
        """Waits before a retry."""
        self._trusted_until = 0
        if self._on_retry:
            yield Notify(partial(self._on_retry, error))
        yield Sleep(random.uniform(seconds / 2, seconds))

    def _share(self, server: _Server, request: Request, limit: float, deadline: Deadline) -> Steps[Json]:
        """Makes an attempt together with concurrent calls. It continues alone if their request has no result for it."""
        assert request.shared
        (target, entry), outcome = request.shared, request.outcome

        def send(entries: list[str]) -> Steps[list[Json]]:
            name, expects = ("writes", "results") if outcome else ("keys", "objects")
            shared = Request("POST", target, expects, f'{{"{name}":[{",".join(entries)}]}}')
            seconds = limit if outcome else min(limit, _SHARED_READ_SECONDS)
            results: list[Json] = (yield from self._attempt(server, shared, seconds, deadline))[expects]
            if len(results) != len(entries):
                raise no_response(f"{server.url}: the response lacks some results")
            return results

        route = self._owner(), server, target
        group = self._groups.get(route) or self._groups.setdefault(route, Group())
        group.calls.append(None)
        try:
            result = None
            try:
                if group.combines():
                    key = outcome.key(server.clock) if outcome else None
                    result = yield from group.join(entry(key), send, deadline)
            except OmbakError as error:
                group.suspend()
                if outcome and isinstance(error, Unavailable):
                    raise
                if outcome:
                    outcome.note(error)
            if result and outcome and "error" in result:
                raise problem(result["error"])
            if result and wire.is_whole(result):
                del result["key"]
                return result
            if result:
                group.suspend()
            return (yield from self._attempt(server, request, limit, deadline))
        finally:
            group.calls.pop()
            if not group.calls:
                self._groups.pop(route, None)

    def _attempt(self, server: _Server, request: Request, limit: float, deadline: Deadline) -> Steps[Json]:
        head = server.head(request.method, "/v1" + request.target) + self._headers + request.headers
        if request.outcome and request.outcome.is_keyed:
            head += f"Idempotency-Key: {request.outcome.key(server.clock)}\r\n"
        body = b""
        if request.body is not None:
            body = (request.body() if callable(request.body) else request.body).encode()
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        # The process may have been frozen, and the server may have forgotten the idempotency key since.
        if (seconds := deadline.left()) <= 0:
            raise Unavailable(f"{server.url}: the time limit has passed", "unreachable")
        timeout = max(min(limit, seconds), _PAUSE_MIN) + request.wait
        try:
            response = yield Send(server.address, f"{head}\r\n".encode() + body, timeout, request.streams)
        except NotSent as cause:
            raise Unavailable(f"{server.url}: {cause}", "unreachable") from cause
        except OSError as cause:
            raise no_response(f"{server.url}: {cause!r}") from cause
        server.clock.read(response.headers.get(b"ombak-time", b""), deadline)
        result = _result(server.url, request, response)
        if request.review and (error := request.review(result)):
            raise error
        return result

    def _choose_server(self, limit: float, deadline: Deadline) -> Steps[None]:
        if self._trusted_until:
            # Concurrent requests need not repeat a routine check.
            self._trusted_until = monotonic() + _RECHECK_SECONDS
        reasons = []
        for server in sorted(self._servers, key=lambda server: server is not self._server):
            check = f"{server.head('GET', '/writez')}\r\n".encode()
            try:
                response = yield Send(server.address, check, max(min(limit, deadline.left()), _PAUSE_MIN))
            except OSError as cause:
                reasons.append(f"{server.url}: {cause!r}")
                continue
            if response.status == 200 and response.take_body().strip() == b"writable":
                self._server = server
                self._trusted_until = monotonic() + _RECHECK_SECONDS
                return
            reasons.append(f"{server.url}: HTTP status {response.status}")
        self._trusted_until = 0
        raise Unavailable(f"no server passes /writez ({'; '.join(reasons)})", "unreachable")


def _result(url: str, request: Request, response: Response) -> Json:
    """Accepts only the response that the route defines, because a proxy may send a page of its own."""
    status = response.status
    media_type = response.headers.get(b"content-type", b"").partition(b";")[0]
    is_stream = request.streams and (status, media_type) == (200, b"text/event-stream")
    if is_stream or (status, request.expects) == (204, None):
        return {}
    text = response.take_body().decode(errors="replace")
    body = wire.parse_or(text, None)
    if isinstance(body, dict) and status == 200 and request.expects in body:
        return body | {"replayed": True} if b"idempotent-replayed" in response.headers else body
    if isinstance(body, dict) and media_type == b"application/problem+json" and {"code", "detail"} <= body.keys():
        raise problem(body)
    # A proxy may have passed the request on.
    if status < 300 or status >= 500 or status in (408, 429):
        raise no_response(f"{url}: the response, with the status {status}, is not from Ombak's JSON API")
    raise NotApplied(f"{url}: HTTP status {status}: {text[:200]!r}", "http")
