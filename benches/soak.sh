#!/usr/bin/env bash
# soak.sh SECONDS [INTERVAL] : writes through a library at the highest rate, to a bucket with a TTL, with the default
# settings. It fails if the server refuses a request, even one that a retry would have saved. It prints a line for each
# INTERVAL (default: 60 seconds). All columns should level off, except that each interval starts a new client, whose
# first calls add ordinary idempotency keys.
#   INTERFACE   node (default), python or async      WORKLOAD   map (default), transaction or batch
#   CALLERS     default: 64                          TTL        default: 60s
#   KEYS        default: 10^12, so that nearly every write creates a map. With few keys, writes move deadlines instead
#   DIR         a directory on the disk to use (default: target)
# OMBAK names the program (default: target/release/ombak). It needs Linux.
set -euo pipefail
[[ $# = [12] ]] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
# shellcheck source=benches/libraries/libraries.sh
. "$root/benches/libraries/libraries.sh"
need_program
need_tools curl
interface=${INTERFACE:-node} interval=${2:-60}
install_libraries "$interface"
work=$(mktemp -d "${DIR:-$root/target}/soak.XXXXXX")
trap 'kill_server; rm -rf "$work"' EXIT
start_server "$work"
"$OMBAK" --data-dir "$work/data" props set maps/bench "{\"props\": {\"expire_after_ms\": \"${TTL:-60s}\"}}" >/dev/null

row() { printf '%8s %10s %12s %10s %18s %16s\n' "$@"; }
metric() { awk -v name="$1" '$1 == name { print $2 }' "$work/metrics"; }

row seconds calls/s 'memory, MiB' 'disk, MiB' 'idempotency keys' 'expiry delay, s'
for ((elapsed = interval; elapsed < $1 + interval; elapsed += interval)); do
    load_library "$interface" ombak "$HTTP_PORT" "${WORKLOAD:-map}" "${KEYS:-1000000000000}" "${CALLERS:-64}" "$interval" >"$work/run"
    read -r _ rate _ <"$work/run"
    curl --disable --noproxy '*' --silent --fail --output "$work/metrics" "http://127.0.0.1:$HTTP_PORT/metrics"
    row "$elapsed" "${rate%.*}" $(($(memory_bytes "$SERVER_PID" VmRSS) >> 20)) $(($(disk_bytes "$work/data") >> 20)) \
        "$(metric ombak_idempotency_keys)" "$(metric ombak_expiry_delay_seconds)"
done
stop_server
