"""Sends writes: alone, as a transaction or as a batch."""

import re
from collections.abc import Sequence
from typing import Any, Generic, TypeVar
from uuid import uuid4

import httpx

from . import _wire as wire
from ._conditions import Condition, missing
from ._drivers import Steps
from ._errors import BatchError, NotApplied, OmbakError, Unavailable
from ._items import Item
from ._session import Outcome, Request, Session, problem
from ._wire import Json, Place

T_co = TypeVar("T_co", covariant=True)
Context = Item[Any] | str | None
"""An earlier read. None stands for a read that found nothing."""
Require = Condition | Sequence[Condition] | None
UNREAD: Any = ...
BATCH_ITEMS_MAX = 1000
_BATCH_BYTES_MAX = 8 << 20


class Write(Generic[T_co]):
    """A write for `transaction` or `batch`. The `prepare_` methods of buckets make one."""

    def __init__(self, place: Place, method: str | None, key: str, body: Json, context: Context, require: Require,
                 idempotency_key: str | None) -> None:
        """A write without a method only checks its conditions."""
        self._place = place
        self._method = method
        self._key = key
        self._body = body
        self._idempotency_key = _checked(idempotency_key)
        if isinstance(context, Item) and (context._place, context.key) != (place, key):
            raise ValueError(f"the context belongs to {context.key!r} in {context._place.bucket!r}")
        if isinstance(context, Item | str):
            body["context"] = context.context if isinstance(context, Item) else context
        conditions = [require] if isinstance(require, Condition) else list(require or ())
        if context is None and method == "PUT":
            conditions.append(missing())
        if method is None and not conditions:
            raise ValueError("a check needs a condition")
        checks = [check for condition in conditions for check in condition._checks]
        self._messages = [message for _, message in checks]
        if checks:
            body["require"] = [check for check, _ in checks]
        tags = {condition._tag for condition in conditions if condition._tag}
        if len(tags) > 1:
            raise ValueError("a write takes only one of exists(), missing() and unchanged()")
        self._tags = dict(tags)

    def _entry(self) -> Json:
        deletion = {"delete": True} if self._method == "DELETE" else {}
        return {"key": wire.from_name(self._key), **self._body, **self._tags, **deletion}

    def _explain(self, body: Json) -> OmbakError:
        if "condition" in body:
            body = {**body, "detail": f"a condition on {self._key!r} has failed: {self._messages[body['condition']]}"}
        return problem(body)


def _checked(idempotency_key: str | None) -> str | None:
    if idempotency_key is not None and not re.fullmatch(r"[!#-~]{1,255}", idempotency_key):
        raise ValueError("an idempotency key needs 1 to 255 ASCII characters, without spaces or double quotes")
    return idempotency_key


def _request(method: str, target: str, body: Json, idempotency_key: str | None, returns: bool = False) -> Request:
    key = idempotency_key or str(uuid4())
    target += wire.query({"final": True, "ignore_absent": method == "POST", "return_body": returns})
    return Request(method, target, body, {"Idempotency-Key": key}, Outcome(key))


def send_write(session: Session, write: Write[Any], returns: bool = False) -> Steps[httpx.Response]:
    target = write._place.path("keys", write._key)
    request = _request(str(write._method), target, write._body, write._idempotency_key, returns)
    request.headers = {**(request.headers or {}), **{name.replace("_", "-"): tag for name, tag in write._tags.items()}}
    request.explain = write._explain
    return session.send(request)


def send_transaction(session: Session, writes: Sequence[Write[Any]], idempotency_key: str | None) -> Steps[None]:
    if not writes:
        return
    if any(write._idempotency_key for write in writes):
        raise ValueError("pass the idempotency key to the transaction, not to its writes")
    entries = [
        {**write._entry(), "bucket_type": wire.from_name(write._place.bucket_type),
         "bucket": wire.from_name(write._place.bucket)} for write in writes
    ]
    body = {"atomic": True, "writes": entries}
    request = _request("POST", writes[0]._place.path("write"), body, _checked(idempotency_key))
    request.explain = lambda body: writes[body.get("entry", 0)]._explain(body)
    yield from session.send(request)


def send_batch(session: Session, writes: Sequence[Write[Any]]) -> Steps[None]:
    if any(write._method is None for write in writes):
        raise ValueError("only a transaction can contain checks")
    errors: list[OmbakError | None] = []
    for chunk in _chunks(writes):
        if not (yield from _send_chunk(session, chunk, errors)):
            errors += [NotApplied("an earlier part of the batch has failed", "skipped")] * (len(writes) - len(errors))
            break
    if failed := [error for error in errors if error]:
        raise BatchError(f"{len(failed)} of {len(writes)} writes have failed, the first with: {failed[0]}", errors)


def _chunks(writes: Sequence[Write[Any]]) -> list[list[Write[Any]]]:
    """A request names each key only once, so that a retry cannot reorder the writes to a key."""
    chunks: list[dict[str, Write[Any]]] = []
    place = None
    total = 0
    for write in writes:
        size = len(wire.dump(write._entry()).encode())
        is_full = place != write._place or len(chunks[-1]) == BATCH_ITEMS_MAX or total + size > _BATCH_BYTES_MAX
        if is_full or write._key in chunks[-1]:
            chunks.append({})
            place = write._place
            total = 0
        chunks[-1][write._key] = write
        total += size
    return [list(chunk.values()) for chunk in chunks]


def _send_chunk(session: Session, writes: list[Write[Any]], errors: list[OmbakError | None]) -> Steps[bool]:
    """Appends the result of each write to `errors`. Returns whether later writes may follow."""
    keys = [write._idempotency_key or str(uuid4()) for write in writes]
    entries = [{**write._entry(), "idempotency_key": key} for write, key in zip(writes, keys, strict=True)]
    outcome = Outcome()
    results: dict[int, OmbakError | None] = {}

    def review(body: Json) -> OmbakError | None:
        transient = None
        for index, result in enumerate(body["results"]):
            error = writes[index]._explain(result["error"]) if "error" in result else None
            if error:
                outcome.note(error)
            if isinstance(error, Unavailable):
                transient = error
            elif index not in results or results[index]:
                results[index] = error
        return transient

    target = writes[0]._place.path("write") + wire.query({"final": True, "ignore_absent": True})
    failure = None
    try:
        yield from session.send(Request("POST", target, {"writes": entries}, outcome=outcome, review=review))
    except OmbakError as error:
        failure = error.__cause__ if isinstance(error.__cause__, OmbakError) else error
    for index, key in enumerate(keys):
        result = results.get(index, failure)
        errors.append(result and outcome.conclude(result, key))
    return failure is None
