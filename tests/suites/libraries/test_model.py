"""Applies random changes and conditions to random documents, and compares every reader with a model."""

import json
import os
import random
from base64 import b64encode
from collections import Counter
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from decimal import Decimal, localcontext

import httpx
import ombak
import pytest
from servers import IS_CASSANDRA, run
from tagged import untag

STEPS = 600 if IS_CASSANDRA else 3000
KEYS = [f"k{number}" for number in range(12)]
NAMES = ["a", "b", "c_set"]
STRINGS = ["x", "y", "", "7", "1.10", "null", "[1]", "é"]
MISSING = object()


class Refused(Exception):
    pass


class Dice(random.Random):
    def number(self):
        scale = self.choice([0, 0, 0, 0, -1, -2, -25, 20])
        return Decimal(self.randint(-20, 20)).scaleb(scale)

    def scalar(self):
        time = datetime(2030, 1, 31, tzinfo=UTC) + timedelta(milliseconds=self.choice([0, 1, 86_400_000]))
        others = [None, True, False, time, self.choice([b"", b"7", b"\xff"])]
        return self.choice([self.number(), self.choice(STRINGS), self.choice(others)])

    def members(self):
        return self.sample(STRINGS, self.randint(0, 3))

    def items(self):
        return [self.choice([self.scalar(), self.scalar(), {"$k": self.scalar()}]) for _ in range(self.randint(0, 3))]

    def object(self, member, depth):
        return {name: member(depth + 1) for name in self.sample(NAMES, self.randint(0 if depth else 1, 2))}

    def value(self, depth):
        makers = [self.scalar, self.number, self.items, lambda: set(self.members())]
        return self.choice(makers + [lambda: self.object(self.value, depth)] * (depth < 3))()

    def change(self, depth):
        """A value, a dict of changes, or a tuple with the name of an operation and its operands."""
        return self.choice([
            lambda: self.value(3), lambda: ("increment", self.number()), lambda: ("increment", self.number()),
            lambda: ("add", *self.members(), "x"), lambda: ("append", *self.items(), 1), lambda: ("unset",),
            lambda: ("remove", *self.members()), lambda: ("replace", self.object(self.value, depth)),
            *[lambda: self.object(self.change, depth)] * (2 if depth < 3 else 0),
        ])()

    def condition(self):
        test = self.choice(["equals", "not_equals", "at_least", "less_than", "contains", "exists"])
        operands = [self.number(), self.choice(STRINGS)]
        operand = self.choice(operands if test in ("at_least", "less_than") else [*operands, self.scalar()])
        return self.choices(NAMES, k=self.randint(1, 2)), test, operand


def type_of(value):
    return Decimal if type(value) in (int, float) else type(value)


def exact(value):
    """A form in which values are equal only if their types are."""
    if isinstance(value, dict):
        return {name: exact(member) for name, member in value.items()}
    if isinstance(value, list):
        return [exact(item) for item in value]
    if isinstance(value, float):
        value = Decimal(getattr(value, "text", repr(value)))
    return type_of(value), value


def only(change, *verbs):
    """Whether a change has no other operations than these. None stands for assignments."""
    if isinstance(change, dict):
        return all(only(inner, *verbs) for inner in change.values()) and (None in verbs or bool(change))
    return (change[0] if isinstance(change, tuple) else None) in verbs


def changed(old, change):
    if isinstance(change, dict):
        if old is MISSING and only(change, "unset", "remove"):
            return MISSING
        if not isinstance(old, dict):
            if old is not MISSING and (isinstance(old, list | set) or not only(change, None, "replace")):
                raise Refused
            old = {}
        new = old | {name: changed(old.get(name, MISSING), inner) for name, inner in change.items()}
        return {name: value for name, value in new.items() if value is not MISSING}
    match change, old:
        case ("unset",), _:
            return MISSING
        case ("replace", value), _:
            return value
        case ("increment", amount), _ if old is MISSING or old is None or type_of(old) is Decimal:
            return amount + (old if type_of(old) is Decimal else 0)
        case ("add", *members), _ if isinstance(change, tuple) and (old is MISSING or isinstance(old, set)):
            return set(members) | (set() if old is MISSING else old)
        case ("append", *items), _ if isinstance(change, tuple) and (old is MISSING or isinstance(old, list)):
            return ([] if old is MISSING else old) + items
        case ("remove", *items), _ if isinstance(change, tuple) and (old is MISSING or isinstance(old, list | set)):
            return old if old is MISSING else type(old)(item for item in old if item not in items)
    if isinstance(change, tuple):
        raise Refused
    return change


def holds(document, path, test, operand):
    value = document
    for name in path:
        if not (isinstance(value, dict) or value is None or value is MISSING):
            return False
        value = value.get(name, MISSING) if isinstance(value, dict) else MISSING
    if test == "exists":
        return value is not MISSING
    if test == "contains":
        if isinstance(value, set) and isinstance(operand, bytes):
            return operand in {member.encode() for member in value}
        return isinstance(value, list | set) and exact(operand) in map(exact, value)
    if type_of(operand) is Decimal and (value is MISSING or value is None):
        value = 0
    if isinstance(operand, bool) and value is MISSING:
        value = False
    if test in ("equals", "not_equals"):
        return (exact(value) == exact(operand)) == (test == "equals")
    return type_of(value) is type_of(operand) and (value >= operand) == (test == "at_least")


def for_library(change):
    if isinstance(change, dict):
        return {name: for_library(inner) for name, inner in change.items()}
    return getattr(ombak, change[0])(*change[1:]) if isinstance(change, tuple) else change


def as_json(value):
    """What docs/coding/documents.md says that the server sends."""
    if isinstance(value, dict):
        return {"$" * name.startswith("$") + name: as_json(member) for name, member in value.items()}
    if isinstance(value, list | set):
        return {"$set": sorted(value)} if isinstance(value, set) else [as_json(item) for item in value]
    if isinstance(value, datetime):
        return {"$time": value.isoformat(timespec="milliseconds").replace("+00:00", "Z")}
    return {"$bytes": b64encode(value).decode()} if isinstance(value, bytes) else value


def scalars(value, path=()):
    """The paths and values by which search finds a document."""
    if isinstance(value, dict | list | set):
        for name, inner in value.items() if isinstance(value, dict) else [(None, item) for item in value]:
            yield from scalars(inner, (*path, name) if name else path)
    elif type_of(value) in (Decimal, str):
        yield ".".join(path), value


def parse(text):
    return json.loads(text, parse_float=Decimal)


def listed(server, bucket="b"):
    page = httpx.get(f"{server.url}/v1/types/maps/buckets/{bucket}/keys?values=true&document=true")
    return {item["key"]: item["value"] for item in parse(page.text)["objects"]}


def write_at_random(maps, dice):
    model = {key: {} for key in KEYS}
    outcomes = Counter()
    for key in KEYS:
        maps.put(key, {})
    for _ in range(STEPS):
        key = dice.choice(KEYS)
        conditions = [dice.condition() for _ in range(dice.random() < 0.3)]
        require = [getattr(ombak.field(*path), test)(*[] if test == "exists" else [operand])
                   for path, test, operand in conditions]
        is_put = dice.random() < 0.05
        change = dice.object(dice.value if is_put else dice.change, 0)
        before = deepcopy(model[key])
        expected = "precondition_failed"
        if all(holds(before, *condition) for condition in conditions):
            try:
                model[key], expected = change if is_put else changed(before, change), "applied"
            except Refused:
                expected = "wrong_type"
        try:
            if is_put:
                maps.put(key, change, overwrite=True, require=require)
            else:
                maps.update(key, for_library(change), require=require)
            outcome = "applied"
        except ombak.NotApplied as error:
            outcome = error.code
        assert (outcome, exact(maps.get(key))) == (expected, exact(model[key])), (before, change, conditions)
        outcomes[outcome] += 1
    assert min(outcomes.values()) > STEPS / 20 and len(outcomes) == 3
    return model


@pytest.mark.both_stores
def test_every_reader_equals_the_model(start, tmp_path):
    server = start(**{"cassandra_write_deadline_ms": "8s"} if IS_CASSANDRA else {})
    db = ombak.Ombak(server.url, timeout=120)
    maps = db.maps("b")
    db.create_index("i")
    maps.configure(search_index="i", changes_retention_ms="1h")
    tokens = []
    list(maps.changes(since="now", follow=False, on_token=tokens.append))
    with localcontext(prec=200):
        model = write_at_random(maps, Dice(os.environ.get("OMBAK_TEST_SEED", "0")))
    documents = exact(as_json(model))

    assert exact(listed(server)) == documents
    assert exact({item.key: item for item in maps.items()}) == exact(model)
    calls = json.dumps([["maps", "maps", "b", "get", key] for key in KEYS])
    read = untag(parse(run("node", "calls.mjs", server.url, input=calls)))
    assert exact(dict(zip(KEYS, read, strict=True))) == exact(model)

    feed = {}
    for change in maps.changes(since=tokens[-1]):
        feed[change.key] = change.item
        if feed.keys() == model.keys():
            break
    assert exact(feed) == exact(model)

    values = {key: set(scalars(document)) for key, document in model.items()}
    assert db.search("i", consistent=True).total == len(KEYS)
    for path, value in {pair for pairs in values.values() for pair in pairs if "$" not in pair[0]}:
        is_text = isinstance(value, str)
        matches = {key for key in KEYS for own, it in values[key]
                   if own == path and (it == value if is_text else type_of(it) is Decimal and it >= value)}
        query = f'{path}:"{value}"' if is_text else f"{path}:[{value} TO *]"
        assert sorted(hit.key for hit in db.search("i", query).hits) == sorted(matches), query

    lines = map(parse, server.ombak("export", "maps/b", "--documents").splitlines())
    assert exact({line["key"]: line["document"] for line in lines if "key" in line}) == documents
    server.ombak("export", "--to", tmp_path / "export")
    imported = start("imported", store="embedded")
    imported.ombak("import", "jsonl", tmp_path / "export")
    assert exact(listed(imported)) == documents

    server.ombak("backup", "--to", tmp_path / "dump")
    restored = start("restored", store="embedded", prepare=["restore", "--from", tmp_path / "dump"])
    assert exact(listed(restored)) == documents
