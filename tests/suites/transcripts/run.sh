#!/usr/bin/env bash
# run.sh [FILE...] : replays conversations that were recorded with Riak KV 3.2.0. Each file (framing, kv, ...; default: all) has a new
# server. The script prints 'FILE: N passed, N failed', and writes failed scenarios to $LOGS/FILE.log. `ombak pbc decode` reads all frames.
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
#   LOGS    the directory of the logs (default: target/transcripts/STORE)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
LOGS=${LOGS:-$root/target/transcripts/${OMBAK_STORE:-embedded}}
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
# Riak 3.2 has no search.
export OMBAK_SEARCH=false

files=${*:-$(basename -s .jsonl "$here"/*.jsonl)}

# shellcheck source=../../support/venv.sh
. "$root/tests/support/venv.sh"
mkdir -p "$LOGS"
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

# One conversation stores 5 MiB. This avoids a warning about it.
export OMBAK_OBJECT_SIZE_BYTES_WARN=52428800
status=0
for file in $files; do
    start_server "$work/$file"
    "$root/tests/suites/clients/setup-types.sh" "$OMBAK" "$work/$file/data"
    log=$LOGS/$file.log
    OMBAK=$OMBAK "$VENV/bin/python" "$here/decode.py" 127.0.0.1 "$PORT" "$root/proto" "$here/$file.jsonl" >"$log" 2>&1 || status=1
    counts=$(sed -nE 's/^([0-9]+ passed, [0-9]+ failed).*/\1/p' "$log" | tail -1)
    echo "$file: ${counts:-did not run}"
    [ -n "$counts" ] || tail -5 "$log" >&2
    sed -nE '/^(FAIL| |AssertionError)/p' "$log"
    stop_server || status=1
    expect_no_warnings "$work/$file" || status=1
done
exit $status
