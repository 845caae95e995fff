"""Tells schemathesis what no schema can say."""

from pathlib import Path

import schemathesis
from schemathesis.core.failures import AcceptedNegativeData
from schemathesis.openapi.checks import RejectedPositiveData, UseAfterFree

HEADERS = ("If-Match", "If-None-Match", "Idempotency-Key")


def name_of(case):
    return case.operation.definition.raw["operationId"]


@schemathesis.hook
def before_load_schema(context, document):
    """The coverage phase makes headers only of letters and digits, so it finds no valid condition by itself."""
    schemas = document["components"]["schemas"]
    schemas["Tags"] = {"anyOf": [{"enum": ["*", '"a", W/"b"']}, schemas["Tags"]]}


@schemathesis.hook
def before_call(context, case, kwargs):
    """These phases try one part of a request. A failed condition, a used key or a wrong context would hide what becomes of it."""
    if not case.meta or case.meta.phase.name not in ("examples", "coverage"):
        return
    part = case.meta.phase.data.parameter_location
    if part != "header":
        for name in HEADERS:
            case.headers.pop(name, None)
    if part == "body":
        case.query.pop("context", None)


@schemathesis.hook("before_call")
def shorten_long_poll(context, case, kwargs):
    """A wait that is not valid stays as it is."""
    wait = (case.query or {}).get("wait_ms")
    text = str(wait[0] if isinstance(wait, list) and len(wait) == 1 else wait)
    if text.isascii() and text.isdigit() and 10 < int(text) <= 300_000:
        case.query["wait_ms"] = 10


@schemathesis.hook
def after_call(context, case, response):
    """run.sh looks for these files, as refusals alone would pass too."""
    if name_of(case) == "changes" and response.status_code == 200 and response.content and response.json()["changes"]:
        Path("saw-changes").touch()
    if name_of(case) == "search" and response.status_code == 200 and response.content and response.json()["hits"]:
        Path("saw-hits").touch()


@schemathesis.hook
def before_add_examples(context, examples):
    """A query needs `term`, or else `from` and `to`. These find the entry that run.sh has made."""
    for case in [case for case in examples if name_of(case) == "index"]:
        case.query = {"from": "18", "to": "65", "values": "true", "etags": "true", "json": "true"}
    for case in [case for case in examples if name_of(case) in ("changes", "search")]:
        case.query = {"values": "true", "etags": "true", "json": "true"}


@schemathesis.hook
def filter_failure(context, failure, case, response):
    return not is_expected(failure, case, response)


def is_expected(failure, case, response):
    status, headers = response.status_code, response.request.headers
    if isinstance(failure, RejectedPositiveData) and name_of(case) == "changes":
        # Only the server can make a token.
        return status == 400 and case.query.get("since", "now") != "now" and "invalid token" in response.text
    if isinstance(failure, RejectedPositiveData) and status == 400:
        # These parameters depend on another one.
        needs_suffix = "document=true" not in response.request.url and "does not end in _counter" in response.text
        return needs_suffix or ("bucket" not in case.query and "`type` requires `bucket`" in response.text)
    if isinstance(failure, RejectedPositiveData):
        # Whether a condition holds depends on the object.
        body = case.body if isinstance(case.body, dict) else {}
        if status == 412 and body.get("atomic"):
            write = body["writes"][response.json()["entry"]]
            return any(write.get(name) for name in ("require", "if_match", "if_none_match", "context"))
        if status == 412 and (body.get("require") or (name_of(case) == "put" and "context" in body)):
            return True
        return (status == 412 and "If-Match" in headers) or (status in (304, 412) and "If-None-Match" in headers)
    if isinstance(failure, AcceptedNegativeData) and name_of(case) == "write_many" and status == 200:
        # Each write is refused by itself, in its result.
        return any(result["status"] in (400, 409, 422) for result in response.json()["results"])
    if isinstance(failure, AcceptedNegativeData) and name_of(case) == "delete":
        # Some clients send null for no body.
        return response.request.body in (b"null", "null")
    if isinstance(failure, AcceptedNegativeData):
        # This refuses a batch with too many items.
        return status == 413
    # The object of a watch need not exist, and a bucket still has properties after a reset.
    return isinstance(failure, UseAfterFree) and name_of(case) in ("watch", "props", "set_props", "reset_props")
