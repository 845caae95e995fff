"""Lets concurrent calls share a request of a batch route."""

import threading
from collections.abc import Callable
from functools import partial
from time import monotonic

from ._clocks import Deadline
from ._drivers import Sleep, Steps, Wait
from ._errors import OmbakError, no_response
from ._wire import Json

# Several requests can use several of the server's cores.
_ENTRIES_MAX = 32
# With fewer calls, waiting for each other costs more than it saves.
_CALLS_MIN = 8
_SUSPENSION_SECONDS = 1

type _Send = Callable[[list[str]], Steps[list[Json]]]


class _Shared:
    def __init__(self) -> None:
        self.entries: list[str] = []
        self.is_open = True
        self.results: list[Json] | OmbakError | None = None
        """Empty if nothing was sent, and None until the request has ended."""
        self.waiters: list[Callable[[], object]] | None = []


class Group:
    """The unfinished calls that would use the same route of the same server."""

    def __init__(self) -> None:
        self.calls: list[None] = []
        """Threads can change a list without a lock."""
        self._lock = threading.Lock()
        self._suspended_until = 0.0
        self._latest: _Shared | None = None

    def combines(self) -> bool:
        return len(self.calls) >= _CALLS_MIN and monotonic() >= self._suspended_until

    def suspend(self) -> None:
        """Combining wastes requests if their calls must be repeated separately."""
        self._suspended_until = monotonic() + _SUSPENSION_SECONDS

    def join(self, entry: str, send: _Send, deadline: Deadline) -> Steps[Json | None]:
        """Returns the entry's result, or None if nothing was sent. The first call's `send` sends all entries."""
        with self._lock:
            if not (self._latest and self._latest.is_open and len(self._latest.entries) < _ENTRIES_MAX):
                self._latest = _Shared()
            shared = self._latest
            at = len(shared.entries)
            shared.entries.append(entry)
        if at:
            yield Wait(partial(self._must_wait, shared), deadline.left())
        else:
            yield from self._lead(shared, send)
        if not isinstance(results := shared.results, list):
            raise results or no_response("a request that was shared with another call has been interrupted")
        return results[at] if results else None

    def _must_wait(self, shared: _Shared, wake: Callable[[], object]) -> bool:
        with self._lock:
            if shared.waiters is not None:
                shared.waiters.append(wake)
            return shared.waiters is not None

    def _lead(self, shared: _Shared, send: _Send) -> Steps[None]:
        results: list[Json] | OmbakError | None = []
        try:
            yield Sleep(0)
            with self._lock:
                shared.is_open = False
            if len(shared.entries) > 1:
                results = None
                results = yield from send(shared.entries)
        except OmbakError as error:
            results = error
        finally:
            with self._lock:
                waiters = shared.waiters or []
                shared.is_open, shared.results, shared.waiters = False, results, None
            for wake in waiters:
                wake()
