#!/usr/bin/env bash
# run.sh [RUN...] : has schemathesis compare /v1 with its OpenAPI document. The run `any` generates the names in paths too.
# `maps`, `sets` and `default` work on one key of this bucket type. Without a RUN, it makes all four.
#   OMBAK      the program (default: target/release/ombak)
#   EXAMPLES   generated requests for each operation (default: 50)
#   SEED       makes the same requests each time
#   VENV       the directory of the transcripts' Python environment; that of schemathesis lies beside it
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program
need_tools curl
venv=${VENV:-${TMPDIR:-/tmp}/ombak-transcripts}-schemathesis
mkdir -p "$venv"
(
    flock 9
    [ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
    "$venv/bin/pip" install -q --disable-pip-version-check schemathesis==4.32.5
) 9>"$venv/lock"

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
start_server "$work"
cd "$work"
ombak() { "$OMBAK" "$@" --host "127.0.0.1:$PORT" >/dev/null; }

check() { # RUN
    cp "$here"/{schemathesis.toml,hooks.py} .
    [ "$1" = any ] || printf '[parameters]\n"path.type" = "%s"\n"path.bucket" = "users"\n"path.key" = "alice"\n"path.search_index" = "people"\n' "$1" >>schemathesis.toml
    SCHEMATHESIS_HOOKS=hooks.py "$venv/bin/schemathesis" --no-color run "http://127.0.0.1:$HTTP_PORT/v1/openapi.json" --checks all \
        --max-examples "${EXAMPLES:-50}" --generation-database none ${SEED:+--seed "$SEED"}
    rm saw-changes || { echo "no answer of the change feed had a change" >&2; return 1; }
    rm saw-hits || { echo "no answer of a search had a hit" >&2; return 1; }
}

for type in maps sets default; do
    "$OMBAK" --data-dir data props set "$type/users" '{"props": {"changes_retention_ms": 3600000}}' >/dev/null
done
ombak update maps/people bob '{"update": {"age_counter": 31, "likes_set": {"add": ["surf"]}, "admin_flag": "enable"}}'
"$OMBAK" search create people maps/people --host "127.0.0.1:$HTTP_PORT"
[ $# -gt 0 ] || set -- maps sets default any
for run; do
    ombak del maps/users alice
    ombak update maps/users alice '{"update": {"likes_set": {"add": ["surf", {"base64": "/w=="}]}, "home_map": {}, "big_counter": 9007199254740993}}'
    ombak update sets/users alice '{"add": ["surf", "tea"]}'
    curl -fsS -X PUT "http://127.0.0.1:$HTTP_PORT/v1/types/default/buckets/users/keys/alice" -H 'Content-Type: application/json' \
        -d '{"json": {"name": "Alice"}, "indexes": [["age_int", 31]]}'
    check "$run"
done
stop_server
expect_no_warnings "$work"
echo "openapi: $# passed, 0 failed"
