#!/usr/bin/env bash
# run.sh [OPTION...] : replays HTTP conversations that were recorded with Riak KV 3.2.0, against a new server. It prints the conversations
# that fail, and 'N passed, N failed'. It passes options to the replayer: --filter '^index'
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
# Riak 3.2 has no search.
export OMBAK_SEARCH=false

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
# One conversation names this host. Another one stores 5 MiB, and the second variable avoids a warning about it.
export OMBAK_HTTP_HOSTS=riak.example OMBAK_OBJECT_SIZE_BYTES_WARN=52428800
start_server "$work"
"$root/tests/suites/clients/setup-types.sh" "$OMBAK" "$work/data"
status=0
python3 "$here/replay.py" "$@" 127.0.0.1 "$HTTP_PORT" "$here"/*.jsonl || status=1
stop_server || status=1
expect_no_warnings "$work" || status=1
exit $status
