"""Both libraries read the values that released libraries have stored (tests/fixtures/record/libraries.py)."""

import gzip
import json
import sys
from pathlib import Path

import pytest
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
