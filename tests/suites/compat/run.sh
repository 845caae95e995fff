#!/usr/bin/env bash
# run.sh [OPTION...] : sends requests for which a server can easily differ from Riak, and compares the answers. The server is new, and runs
# JavaScript. The script prints the scenarios that fail, and 'N passed, N failed'. It passes options to the replayer: --filter '^13' -v
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
# Riak 3.2 has no search.
export OMBAK_SEARCH=false
# shellcheck source=../../support/venv.sh
. "$root/tests/support/venv.sh"

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
export OMBAK_MAPREDUCE_JAVASCRIPT=true
# One scenario stores an object of the maximum size. This avoids a warning about it.
export OMBAK_OBJECT_SIZE_BYTES_WARN=52428800
start_server "$work"
"$root/tests/suites/clients/setup-types.sh" "$OMBAK" "$work/data"
status=0
"$VENV/bin/python" "$here/replay_compat.py" --ombak "$OMBAK" --data-dir "$work/data" "$@" \
    127.0.0.1 "$PORT" "$root/proto" "$here"/*.jsonl || status=1
stop_server || status=1
expect_no_warnings "$work" || status=1
exit $status
