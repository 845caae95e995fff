"""The errors that the library raises, besides TypeError and ValueError for invalid arguments."""

from collections.abc import Sequence


class OmbakError(Exception):
    """The base class. `code` is the server's error code, `unreachable` or `no_response`, or a code of this library."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code
        self.entry: int | None = None
        """The position of the write that made a transaction fail."""
        self._outcome: str | None = None


class NotApplied(OmbakError):
    """The request has failed. This call wrote nothing, and none of its attempts can take effect later."""


class ConditionFailed(NotApplied):
    """A condition in `require` did not hold, or a map has changed since the context of a `put` was read."""


class Unavailable(NotApplied):
    """No server has served the request within the time limit."""


class OutcomeUnknown(OmbakError):
    """The write may have been applied. To apply it exactly once, repeat it with `idempotency_key`.

    If `code` is `conflict`, read the object instead.
    """

    def __init__(self, message: str, code: str = "", idempotency_key: str | None = None) -> None:
        super().__init__(message, code)
        self.idempotency_key = idempotency_key


class BatchError(OmbakError):
    """Some writes of a batch have failed. `errors` has an entry for each write, which is None if it was applied."""

    def __init__(self, message: str, errors: Sequence[OmbakError | None] = ()) -> None:
        super().__init__(message, "batch")
        self.errors = list(errors)


class FeedGap(OmbakError):
    """A change feed cannot continue without missing changes. Discard your copy, and start again without a token."""


class SiblingsError(OmbakError):
    """A plain object has several concurrent values. Read `siblings`, and put one value with the object as context."""


def no_response(message: str) -> Unavailable:
    error = Unavailable(message, "no_response")
    error._outcome = "unknown"
    return error
