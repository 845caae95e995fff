#!/usr/bin/env bash
# run.sh [OPTION...] : asks a new server the queries that were recorded with Solr 4.10.4. It prints those that fail, and
# 'N passed, N failed'. It passes options to the replayer: --filter '^sort'
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
OMBAK_SEARCH_WAIT_MS=50000 start_server "$work"
python3 "$here/replay.py" "$@" 127.0.0.1 "$HTTP_PORT" "$here"/queries*.jsonl
stop_server
# Some objects do not fit the schema, on purpose.
sed -i '/ombak::search.*reject/d' "$work/log"
expect_no_warnings "$work"
