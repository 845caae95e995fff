#!/usr/bin/env bash
# import.sh [OBJECTS] : measures `ombak import riak` of OBJECTS objects of 1 KiB (default: 200000) from a second server, and then of ten
# times as many. It compares the rate with plain puts of the same objects, and prints the peaks of memory. It needs Linux.
#   OMBAK     the program (default: the release build)
#   FACTORS   the multiples of OBJECTS to run (default: 1 10)
#   MEMORY    store_memory_bytes_max of the servers (default: 128MB)
#   TMPDIR    the place for the data, which takes about 2 KiB for each object
set -euo pipefail
# shellcheck source=tests/support/server.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/support/server.sh"
objects=${1:-200000}
[[ $objects =~ ^[1-9][0-9]*$ ]] || { sed -n '2,/^set/{/^#/p}' "$0" >&2; exit 2; }
need_program
need_tools /usr/bin/time
work=$(mktemp -d)
source_pid=
trap 'kill_server; SERVER_PID=$source_pid; kill_server; rm -rf "$work"' EXIT
export OMBAK_STORE_MEMORY_BYTES_MAX=${MEMORY:-128MB}

# Runs a command. Prints its rate, its peak memory and that of the last server, and sets `rate`.
measure() { # WHAT OBJECTS COMMAND...
    local seconds kib
    sync -f "$work"
    /usr/bin/time -o "$work/time" -f '%e %M' "${@:3}" >"$work/printed" 2>"$work/errors" || { cat "$work"/{printed,errors} >&2; return 1; }
    read -r seconds kib <"$work/time"
    rate=$(awk -v objects="$2" -v seconds="$seconds" 'BEGIN { print int(objects / (seconds + 0.005)) }')
    printf '%-28s %8s a second, command %4s MiB, server %4s MiB\n' "$1" "$rate" $((kib / 1024)) \
        "$(awk '$1 == "VmHWM:" { print int($2 / 1024) }' "/proc/$SERVER_PID/status")"
}

run() { # OBJECTS
    local puts import
    echo "== $1 objects"
    start_server "$work/source"
    measure "plain puts, 64 connections" "$1" "$OMBAK" bench put --host "127.0.0.1:$PORT" --keys "$1" --value-bytes 1024 --each-once --json
    puts=$rate source_pid=$SERVER_PID
    import=("$OMBAK" --data-dir "$work/target/data" import riak --from "127.0.0.1:$PORT")
    start_server "$work/target"
    measure "import" "$1" "${import[@]}"
    grep -qx "$1 keys, $1 copied; no problems" "$work/printed"
    awk -v puts="$puts" -v rate="$rate" 'BEGIN { printf "  %.2f times the rate of plain puts\n", rate / puts }'
    measure "a pass without changes" "$1" "${import[@]}" --follow --passes 1
    grep -qx "Pass 1: $1 keys, $1 unchanged; no problems" "$work/printed"
    measure "verify" "$1" "${import[@]}" --verify
    grep -qx "$1 keys, $1 equal; no problems" "$work/printed"
    stop_server
    SERVER_PID=$source_pid source_pid=
    stop_server
    rm -rf "${work:?}"/*
}

for factor in ${FACTORS:-1 10}; do
    run $((objects * factor))
done
