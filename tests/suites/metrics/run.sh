#!/usr/bin/env bash
# tests/suites/metrics/run.sh : checks the metrics of a busy server with `promtool`, which comes with Prometheus.
# OMBAK is the program.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
. tests/support/server.sh
need_program
need_tools promtool curl

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
start_server "$work"

# Requests of many kinds, so that most metrics have values.
for workload in get put counter set map; do
    "$OMBAK" bench "$workload" --host "127.0.0.1:$PORT" --connections 4 --pipeline 4 --keys 100 --seconds 1 --json >/dev/null
done
url=http://127.0.0.1:$HTTP_PORT
curl -sf -X PUT "$url/buckets/b/keys/k" -H 'Content-Type: text/plain' -H 'X-Riak-Index-field_bin: x' -d v
curl -sf --fail-early "$url/buckets/b/index/field_bin/x" "$url/buckets/b/keys?keys=true" "$url/buckets?buckets=true" >"$work/lists"
"$OMBAK" --data-dir "$work/data" map put m k v >/dev/null

curl -sf "$url/metrics" >"$work/metrics"
promtool check metrics <"$work/metrics"
stop_server
expect_no_warnings "$work"
# promtool also accepts an empty page.
count=$(grep -c '^# TYPE ' "$work/metrics") || { echo "the server has no metrics" >&2; exit 1; }
echo "$count passed, 0 failed"
