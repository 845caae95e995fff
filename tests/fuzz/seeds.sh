#!/usr/bin/env bash
# seeds.sh DIR : replays the transcripts against a server, and writes its conversations to DIR/TARGET as inputs for the fuzzer. It copies
# recorded conversations over HTTP as they are.
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
set -euo pipefail
[ $# = 1 ] || { sed -n 2,5p "$0" >&2; exit 2; }
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
OMBAK=${OMBAK:-$root/target/release/ombak}
out=$1
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=tests/support/venv.sh
. "$root/tests/support/venv.sh"

work=$(mktemp -d)
recorder=
stop_recorder() { [ -z "$recorder" ] || kill "$recorder" 2>/dev/null || true; recorder=; }
trap 'stop_recorder; kill_server; rm -rf "$work"' EXIT
start_server "$work"
"$root/tests/suites/clients/setup-types.sh" "$OMBAK" "$work/data"
python3 "$here/record.py" "$PORT" "$out" >"$work/port" &
recorder=$!
until [ -s "$work/port" ]; do kill -0 "$recorder"; sleep 0.05; done
# Only the conversations matter here. The transcripts' own run checks the answers.
"$VENV/bin/python" "$root/tests/suites/transcripts/replay.py" 127.0.0.1 "$(cat "$work/port")" "$root/proto" \
    "$root"/tests/suites/transcripts/*.jsonl >"$work/replayed" 2>&1 || true
tail -1 "$work/replayed"
stop_recorder
stop_server
python3 "$here/http_seeds.py" "$out/http"
python3 "$here/riak_seeds.py" "$out/riak_object"
for target in "$out"/*/; do
    echo "$(basename "$target"): $(find "$target" -type f | wc -l) inputs"
done
