"""Both libraries read the values that released libraries have stored (tests/fixtures/record/libraries.py)."""

import gzip
import json
import os
import sys
from pathlib import Path

import pytest
from ombak import Ombak
from servers import ROOT, run
from tagged import strict

READERS = {"python": [sys.executable, Path(__file__).with_name("calls.py")], "typescript": ["node", "calls.mjs"]}


@pytest.mark.parametrize("release", ["0.6.0"])
def test_released_values_are_read_as_the_released_libraries_read_them(release, start, tmp_path):
    fixtures = ROOT / "tests/fixtures" / release
    (tmp_path / "data").mkdir()
    run("tar", "-xzSf", fixtures / "data.tar.gz", "-C", tmp_path / "data")
    server = start()
    server.ombak("security", "disable")
    recorded = json.loads(gzip.decompress((fixtures / "libraries.json.gz").read_bytes()))
    assert recorded["calls"]
    for language, reader in READERS.items():
        results = json.loads(run(*reader, server.url, input=json.dumps(recorded["calls"])))
        for call, found, expected in zip(recorded["calls"], results, recorded[language], strict=True):
            assert strict(found) == strict(expected), (language, call)


def test_the_released_python_library_keeps_working_beside_the_new_one(server, tmp_path):
    run("git", "-C", ROOT, "archive", "-o", tmp_path / "old.tar", "dea43b5b:clients/python/src")
    run("tar", "-xf", tmp_path / "old.tar", "-C", tmp_path)
    value = {"n": 1.5, "digits": "80571", "list": [1, {"$a": None}], "null": None, "in": {"n": 7}}
    writes = [["maps", "maps", "b", method, method, value, {}] for method in ["put", "update"]]
    writes.append(["maps", "maps", "b", "update", "update", {"n": {"$increment": 1}}, {}])
    run(*READERS["python"], server.url, input=json.dumps(writes), env=os.environ | {"PYTHONPATH": str(tmp_path)})
    assert Ombak(server.url).maps("b").get_many(["put", "update"]) == [value, value | {"n": 2.5}]
