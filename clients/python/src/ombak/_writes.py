"""Sends writes: alone, as a transaction or as a batch."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from . import _wire as wire
from ._conditions import Condition, as_list, missing
from ._drivers import Steps
from ._errors import BatchError, ConditionFailed, NotApplied, OmbakError, Unavailable, no_response
from ._items import Item
from ._order import Turn
from ._session import Outcome, Request, Session, problem
from ._wire import Json, Place

Context = Item[Any] | str | None
"""An earlier read. None stands for a read that found nothing."""
Require = Condition | Sequence[Condition] | None
UNREAD: Any = ...
BATCH_ITEMS_MAX = 1000
_BATCH_BYTES_MAX = 8 << 20
# The server applies the writes to one key one after another, which must not outlast the request's timeout.
_BATCH_REPEATS_MAX = 100
_SHARED_BODY_LENGTH_MAX = 4096
_QUERY = "?final=true&document=true"
_OF_METHOD = {"POST": "&ignore_absent=true", "PUT": "&keep_concurrent=true", "DELETE": ""}
_BATCH_QUERY = _QUERY + "".join(_OF_METHOD.values())


class Write[T]:
    """A write for `transaction` or `batch`. The `prepare_` methods of buckets make one."""

    def __init__(self, place: Place, method: str | None, key: str, change: str, context: Context, require: Require,
                 idempotency_key: str | None, commutes: bool = False) -> None:
        """`change` has members of the request's JSON. A write without a method only checks its conditions."""
        self._place = place
        self._method = method
        self._key = key
        self._idempotency_key = _checked(idempotency_key)
        self._members = [change] if change else []
        if isinstance(context, Item):
            if (context._place, context.key) != (place, key):
                raise ValueError(f"the context belongs to {context.key!r} in {context._place.bucket!r}")
            context = context.context
        if isinstance(context, str):
            self._members.append('"context":' + wire.dump_text(context))
        conditions = as_list(require)
        if context is None and method == "PUT":
            conditions.append(missing())
        if method is None and not conditions:
            raise ValueError("a check needs a condition")
        if checks := [condition._json for condition in conditions if condition._json]:
            self._members.append(f'"require":[{",".join(checks)}]')
        self._tags = {condition._tag for condition in conditions if condition._tag}
        if len(self._tags) > 1:
            raise ValueError("a write takes only one of exists(), missing() and unchanged()")
        self._is_conditional = bool(conditions)
        self._commutes = commutes and not conditions
        self._advice = ""
        """Explains a failed condition that the library has added."""

    def _entry(self, idempotency_key: str | None, more: str = "") -> str:
        """Its JSON in a batch. Each member in `more` starts with a comma."""
        json = f'{{"key":{wire.dump_name(self._key)}{more}'
        if idempotency_key:
            json += f',"idempotency_key":{wire.dump_text(idempotency_key)}'
        for name, tag in self._tags:
            json += f',"{name}":{wire.dump_text(tag)}'
        if self._method == "DELETE":
            json += ',"delete":true'
        return ",".join([json, *self._members]) + "}"

    def _explain(self, error: OmbakError) -> OmbakError:
        if self._advice and isinstance(error, ConditionFailed):
            error.args = (f"{error} ({self._advice})",)
        return error


def _checked(idempotency_key: str | None) -> str | None:
    if idempotency_key is not None and not re.fullmatch(r"[!#-~]{1,255}", idempotency_key):
        raise ValueError("an idempotency key needs 1 to 255 ASCII characters, without spaces or double quotes")
    return idempotency_key


def _turn(writes: Sequence[Write[Any]]) -> Turn:
    return Turn([(write._place.prefix, write._key) for write in writes], all(write._commutes for write in writes))


def _send(session: Session, writes: Sequence[Write[Any]], request: Request, key: str | None) -> Steps[Json]:
    request.outcome = Outcome(key, is_keyed=True)
    try:
        return (yield from session.in_order(_turn(writes), session.send(request)))
    except ConditionFailed as error:
        raise writes[error.entry or 0]._explain(error) from None


def send_write(session: Session, write: Write[Any], returns: bool = False) -> Steps[Json]:
    method = str(write._method)
    query = _QUERY + _OF_METHOD[method] + ("&return_body=true&etags=true" if returns else "")
    headers = "".join([f"{name.replace('_', '-')}: {tag}\r\n" for name, tag in write._tags])
    body = "{" + ",".join(write._members) + "}"
    request = Request(method, write._place.key_path(write._key) + query, "type" if returns else None, body, headers)
    # A condition may wait for a lock, which would delay the other calls.
    if not returns and not write._is_conditional and len(body) <= _SHARED_BODY_LENGTH_MAX:
        request.shared = f"{write._place.prefix}/write{query}", write._entry
    return _send(session, [write], request, write._idempotency_key)


def send_transaction(session: Session, writes: Sequence[Write[Any]], idempotency_key: str | None) -> Steps[None]:
    if not writes:
        return
    if any(write._idempotency_key for write in writes):
        raise ValueError("pass the idempotency key to the transaction, not to its writes")
    entries = [write._entry(None, write._place.members) for write in writes]
    body = f'{{"atomic":true,"writes":[{",".join(entries)}]}}'
    request = Request("POST", f"{writes[0]._place.prefix}/write{_BATCH_QUERY}", "results", body)
    yield from _send(session, writes, request, _checked(idempotency_key))


def send_batch(session: Session, writes: Sequence[Write[Any]]) -> Steps[None]:
    if any(write._method is None for write in writes):
        raise ValueError("only a transaction can contain checks")
    return session.in_order(_turn(writes), _send_chunks(session, writes))


def _send_chunks(session: Session, writes: Sequence[Write[Any]]) -> Steps[None]:
    skipped = NotApplied("not sent, because another request of the batch has failed", "skipped")
    errors: list[OmbakError | None] = [skipped] * len(writes)
    for chunk in _chunks(writes):
        if not (yield from _send_chunk(session, chunk, errors)):
            break
    if failed := [error for error in errors if error]:
        raise BatchError(f"{len(failed)} of {len(writes)} writes have failed, the first with: {failed[0]}", errors)


_Entry = tuple[int, Write[Any], str, bool]
"""A write's position in the batch, the write, its JSON, and whether its request already has a write to its key."""


def _chunks(writes: Sequence[Write[Any]]) -> Iterator[list[_Entry]]:
    """Divides a batch into requests. Each has one bucket, whose writes keep their order."""
    buckets: dict[str, list[int]] = {}
    for at, write in enumerate(writes):
        buckets.setdefault(write._place.prefix, []).append(at)
    for positions in buckets.values():
        chunk: list[_Entry] = []
        keys: set[str] = set()
        total = 0
        for at in positions:
            write = writes[at]
            json = write._entry(write._idempotency_key)
            size = len(json) if json.isascii() else len(json.encode())
            is_full = len(chunk) == BATCH_ITEMS_MAX or len(chunk) - len(keys) == _BATCH_REPEATS_MAX
            if chunk and (is_full or total + size > _BATCH_BYTES_MAX):
                yield chunk
                chunk, keys, total = [], set(), 0
            chunk.append((at, write, json, write._key in keys))
            keys.add(write._key)
            total += size
        yield chunk


def _send_chunk(session: Session, entries: list[_Entry], errors: list[OmbakError | None]) -> Steps[bool]:
    """Stores the result of each write in `errors`. Returns whether later writes may follow."""
    writes = [write for _, write, _, _ in entries]
    outcome = Outcome(is_keyed=True)
    results: dict[int, OmbakError | None] = {}

    def review(body: Json) -> OmbakError | None:
        if len(body["results"]) != len(writes):
            return no_response("the response lacks the results of some writes")
        transient = None
        for index, result in enumerate(body["results"]):
            error = writes[index]._explain(problem(result["error"])) if "error" in result else None
            if error:
                outcome.note(error)
            if isinstance(error, Unavailable):
                transient = error
            # A success stands, and a refusal is more certain than a later 503.
            is_open = index not in results or isinstance(results[index], Unavailable)
            if is_open or (results[index] and not isinstance(error, Unavailable)):
                results[index] = error
        return transient

    def own_key(at: int, write: Write[Any], is_repeat: bool) -> str | None:
        """The server tracks the request's idempotency key per object, so only a repeat needs another one."""
        return write._idempotency_key or (f"{outcome.idempotency_key}-{at}" if is_repeat else None)

    def body() -> str:
        texts = [write._entry(own_key(at, write, True)) if is_repeat else json for at, write, json, is_repeat in entries]
        return f'{{"writes":[{",".join(texts)}]}}'

    target = f"{writes[0]._place.prefix}/write{_BATCH_QUERY}"
    failure = None
    try:
        yield from session.send(Request("POST", target, "results", body, outcome=outcome, review=review))
    except OmbakError as error:
        failure = error.__cause__ if isinstance(error.__cause__, OmbakError) else error
    for index, (at, write, _, is_repeat) in enumerate(entries):
        result = results.get(index, failure)
        errors[at] = result and outcome.conclude(result, own_key(at, write, is_repeat))
    return failure is None
