"""Time limits, and the idempotency keys that expire by a server's clock."""

import os
from email.utils import parsedate_to_datetime
from math import ceil
from time import monotonic, time

_DATE_VALID_SECONDS = 10
_DATE_REFRESH_SECONDS = 3
# A Date header is rounded down, and may have been cached for a second.
_DATE_ERROR_SECONDS = 2
_REPEAT_SECONDS = 60
_DISTRUST_SECONDS = 600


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
        self._lifetime = _DATE_ERROR_SECONDS + _DATE_VALID_SECONDS + ceil(timeout) + _REPEAT_SECONDS
        self._known = "", Deadline(0), 0
        """The prefix of keys, when it was requested, and the age at which it is replaced."""

    def read(self, date: bytes | None, call: Deadline) -> None:
        """The date's age counts from the start of the call, because the response may have been delayed."""
        _, since, kept_seconds = self._known
        if date and since.elapsed() >= kept_seconds:
            try:
                prefix = f"until={int(parsedate_to_datetime(date.decode()).timestamp()) + self._lifetime}:"
            except ValueError, OverflowError:
                prefix = ""
            self._known = prefix, call, _DATE_REFRESH_SECONDS

    def distrust(self) -> None:
        """A key has expired too early, so the dates may come from a proxy whose clock is behind."""
        self._known = "", Deadline(0), _DISTRUST_SECONDS

    def new_key(self) -> str:
        prefix, since, _ = self._known
        return (prefix if since.elapsed() < _DATE_VALID_SECONDS else "") + os.urandom(16).hex()
