"""Sends requests: chooses the server, retries, and decides whether a failed write may have been applied."""

import random
import re
from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from time import monotonic
from typing import Any

import httpx

from . import _wire as wire
from ._drivers import Notify, Send, Sleep, Steps
from ._errors import ConditionFailed, NotApplied, OmbakError, OutcomeUnknown, Unavailable
from ._values import parse_or
from ._wire import Json

_URL = re.compile(r"https?://([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(/[^?#\s]*)?")
_PAUSE_MIN = 0.05
_PAUSE_MAX = 1.0
# With several servers, a former primary may still serve old data, so the choice is checked this often.
_RECHECK_SECONDS = 1.0
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
_TRANSIENT = {"unavailable", "slow_body", "unreachable", "uncertain", "no_response"}
_UNCERTAIN = {"uncertain", "no_response", "fault"}
# The server has stored these refusals under the idempotency key, or gives them to every attempt.
_FINAL = {
    "precondition_failed", "not_present", "malformed", "invalid", "over_limit", "wrong_type", "idempotency_key_reused",
}


def problem(body: Json) -> OmbakError:
    code = body["code"]
    kinds = {"precondition_failed": ConditionFailed, "applied": OmbakError}
    error = (Unavailable if code in _TRANSIENT else kinds.get(code, NotApplied))(body["detail"], code)
    error.entry = body.get("entry")
    return error


class Outcome:
    """What the attempts of one write have shown so far."""

    def __init__(self, idempotency_key: str | None = None) -> None:
        self.idempotency_key = idempotency_key
        self._is_uncertain = False

    def note(self, error: OmbakError) -> None:
        self._is_uncertain |= error.code in _UNCERTAIN

    def conclude(self, error: OmbakError, idempotency_key: str | None = None) -> OmbakError:
        if not self._is_uncertain or error.code in _FINAL or not isinstance(error, NotApplied):
            return error
        key = idempotency_key or self.idempotency_key
        unknown = OutcomeUnknown(f"the write may have been applied: {error}", error.code, key)
        unknown.__cause__ = error
        return unknown


@dataclass
class Request:
    method: str
    target: str
    body: Any = None
    headers: dict[str, str] | None = None
    outcome: Outcome | None = None
    """Set for a write."""
    wait: float = 0
    """How long the server may stay silent on purpose."""
    streams: bool = False
    explain: Callable[[Json], OmbakError] = problem
    review: Callable[[Json], OmbakError | None] | None = None
    """Returns an error if a successful response is a reason to retry."""


class Session:
    def __init__(self, urls: str | Sequence[str], user: str | None, password: str | None, timeout: float,
                 on_retry: Callable[[OmbakError], object] | None) -> None:
        self._urls = [url.rstrip("/") for url in ([urls] if isinstance(urls, str) else urls)]
        if not self._urls or not all(_URL.fullmatch(url) for url in self._urls):
            raise ValueError("a server's URL must look like http://127.0.0.1:8098, without a login")
        if not 0 < timeout <= 1800:
            raise ValueError("timeout must be at most 1800 seconds, because the server forgets idempotency keys")
        self._headers: dict[str, str] = {}
        if user is None and password is not None:
            raise ValueError("a password needs a user")
        if user is not None:
            if not all(re.match(r"https:|http://(localhost|127[.0-9]+|\[::1\])([:/]|$)", url) for url in self._urls):
                raise ValueError("a login needs an https:// URL")
            self._headers["Authorization"] = "Basic " + b64encode(f"{user}:{password or ''}".encode()).decode()
        self._timeout = timeout
        self._on_retry = on_retry
        self._url = self._urls[0]
        self._trusted_until = 0.0

    def read(self, target: str, wait: float = 0) -> Steps[Json]:
        response = yield from self.send(Request("GET", target, wait=wait))
        return body_of(response)

    def send(self, request: Request) -> Steps[httpx.Response]:
        """Returns a successful response."""
        deadline = monotonic() + self._timeout
        # A lost request must leave time for another attempt, but a slow one must get longer each time.
        limit = self._timeout / 3
        pause = _PAUSE_MIN
        while True:
            began = monotonic()
            try:
                return (yield from self._attempt(request, limit, deadline))
            except OmbakError as failure:
                error = failure
            if request.outcome:
                request.outcome.note(error)
            if not isinstance(error, Unavailable) or monotonic() + pause >= deadline:
                raise request.outcome.conclude(error) if request.outcome else error
            limit *= 2 if monotonic() - began >= limit else 1
            yield from self.pause(error, pause)
            pause = min(2 * pause, _PAUSE_MAX)

    def pause(self, error: OmbakError, seconds: float = _PAUSE_MAX) -> Steps[None]:
        """Waits before a retry."""
        self._trusted_until = 0
        if self._on_retry:
            yield Notify(partial(self._on_retry, error))
        yield Sleep(random.uniform(seconds / 2, seconds))

    def _attempt(self, request: Request, limit: float, deadline: float) -> Steps[httpx.Response]:
        url = yield from self._choose_server(limit / 2, deadline)
        headers = {**self._headers, **(request.headers or {})}
        body = None
        if request.body is not None:
            headers["Content-Type"] = "application/json"
            body = wire.dump(request.body).encode()
        timeout = _time_left(limit, deadline) + request.wait
        try:
            response: httpx.Response = yield Send(
                request.method, f"{url}/v1{request.target}", timeout, headers, body, request.streams)
        except httpx.RequestError as cause:
            code = "unreachable" if isinstance(cause, _NOT_SENT) else "no_response"
            raise Unavailable(f"{url}: {cause!r}", code) from cause
        status = response.status_code
        if status in (200, 204):
            if request.review and (error := request.review(body_of(response))):
                raise error
            return response
        if response.headers.get("Content-Type") == "application/problem+json":
            raise request.explain(body_of(response))
        # A proxy may have passed the request on.
        if status >= 500 or status in (408, 429):
            raise Unavailable(f"{url}: HTTP status {status}", "no_response")
        raise NotApplied(f"{url}: HTTP status {status}: {response.text[:200]!r}", "http")

    def _choose_server(self, limit: float, deadline: float) -> Steps[str]:
        if len(self._urls) == 1 or monotonic() < self._trusted_until:
            return self._url
        if self._trusted_until:
            # Concurrent requests need not repeat a routine check.
            self._trusted_until = monotonic() + _RECHECK_SECONDS
        reasons = []
        for url in sorted(self._urls, key=lambda url: url != self._url):
            try:
                response = yield Send("GET", f"{url}/writez", _time_left(limit, deadline))
            except httpx.RequestError as cause:
                reasons.append(f"{url}: {cause!r}")
                continue
            if response.status_code == 200:
                self._url = url
                self._trusted_until = monotonic() + _RECHECK_SECONDS
                return url
            reasons.append(f"{url}: HTTP status {response.status_code}")
        self._trusted_until = 0
        raise Unavailable(f"no server passes /writez ({'; '.join(reasons)})", "unreachable")


def _time_left(limit: float, deadline: float) -> float:
    return max(min(limit, deadline - monotonic()), _PAUSE_MIN)


def body_of(response: httpx.Response) -> Json:
    body = parse_or(response.text, None)
    if not isinstance(body, dict):
        raise Unavailable(f"{response.url}: the response is not from Ombak's JSON API", "no_response")
    return body
