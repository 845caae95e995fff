"""sqlite_mirror.py BUCKET_URL DATABASE : keeps the table `maps` in step with a bucket that has a change feed."""

import base64
import json
import sqlite3
import sys
import time
from contextlib import suppress
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

SCHEMA = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS maps (key PRIMARY KEY, value TEXT, problem TEXT);
CREATE TABLE IF NOT EXISTS feed (id INTEGER PRIMARY KEY, token TEXT);
"""


def key_of(written: str | dict[str, str]) -> str | bytes:
    """Text if it is UTF-8, and else a blob. A large answer may have text in base64 too."""
    if isinstance(written, str):
        return written
    key = base64.b64decode(written["base64"])
    with suppress(UnicodeDecodeError):
        return key.decode()
    return key


def apply(db: sqlite3.Connection, change: dict[str, Any]) -> None:
    key = key_of(change["key"])
    if change["deleted"]:
        db.execute("DELETE FROM maps WHERE key = ?", [key])
    elif "value" in change:
        db.execute("REPLACE INTO maps VALUES (?, ?, NULL)", [key, json.dumps(change["value"], ensure_ascii=False)])
    else:
        problem = change["error"]["detail"] if "error" in change else "too large" if "too_large" in change else "not a map"
        print(f"no value for {key!r}: {problem}", file=sys.stderr)
        db.execute("REPLACE INTO maps VALUES (?, NULL, ?)", [key, problem])


def copy_page(db: sqlite3.Connection, url: str) -> None:
    query = {"values": "true", "limit": 1000, "wait_ms": 30000}
    # Without a token, the feed begins with all present keys.
    if row := db.execute("SELECT token FROM feed").fetchone():
        query["since"] = row[0]
    with urlopen(f"{url}/changes?{urlencode(query)}", timeout=60) as response:
        page = json.load(response)
    # One transaction has the rows and the token, so the program may be killed at any time.
    with db:
        for change in page["changes"]:
            apply(db, change)
        db.execute("REPLACE INTO feed VALUES (1, ?)", [page["next"]])


def mirror(db: sqlite3.Connection, url: str) -> None:
    db.executescript(SCHEMA)
    while True:
        try:
            copy_page(db, url)
        except (OSError, HTTPException) as error:
            if not isinstance(error, HTTPError) or error.code >= 500:
                print(f"trying again: {error}", file=sys.stderr)
                time.sleep(1)
            elif error.code == 410:
                print("beginning anew: the token is gone", file=sys.stderr)
                db.executescript("BEGIN; DELETE FROM maps; DELETE FROM feed; COMMIT")
            else:
                sys.exit(f"{error}: {error.read().decode().strip()}")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with suppress(KeyboardInterrupt):
        mirror(sqlite3.connect(sys.argv[2]), sys.argv[1])
