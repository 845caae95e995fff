"""Time limits, and the idempotency keys that expire by a server's clock."""

import os
from math import ceil
from time import monotonic, time

_TIME_VALID_SECONDS = 10
# A server's time is rounded down.
_TIME_ERROR_SECONDS = 1
_REPEAT_SECONDS = 60


class Deadline:
    """Uses both clocks, because the monotonic one stops while the machine is suspended."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._monotonic = monotonic()
        self._wall = time()

    def elapsed(self) -> float:
        return max(monotonic() - self._monotonic, time() - self._wall)

    def left(self) -> float:
        return self._seconds - self.elapsed()


class ServerClock:
    """Generates keys that one server keeps only as long as their retries need. The client's clock may be wrong."""

    def __init__(self, timeout: float) -> None:
        self._lifetime = _TIME_ERROR_SECONDS + _TIME_VALID_SECONDS + ceil(timeout) + _REPEAT_SECONDS
        self._known = "", Deadline(0)
        """The prefix of keys, and when its time was requested."""

    def read(self, seconds: bytes, call: Deadline) -> None:
        """The time's age counts from the start of the call, because the response may have been delayed."""
        if seconds.isdigit():
            self._known = f"until={int(seconds) + self._lifetime}:", call

    def new_key(self) -> str:
        prefix, since = self._known
        return (prefix if since.elapsed() < _TIME_VALID_SECONDS else "") + os.urandom(16).hex()
