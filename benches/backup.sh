#!/usr/bin/env bash
# backup.sh [OBJECTS] : measures backup and restore of OBJECTS objects of 1 KiB (default: 1000000), after a run with a tenth of them.
# It compares backup with `tar | zstd` of the stopped directory, and restore with pipelined puts. It needs Linux.
#   OMBAK          the program (default: the release build)
#   LOAD_RATE      requests per second of the load beside a backup (default: 5000)
#   LOAD_SECONDS   how long that load runs (default: 10)
#   TMPDIR         the place for the data, which takes about 4 KiB for each object
set -euo pipefail
# shellcheck source=tests/support/server.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/support/server.sh"
objects=${1:-1000000}
[[ $objects =~ ^[1-9][0-9]+$ ]] || { sed -n '2,/^set/{/^#/p}' "$0" >&2; exit 2; }
need_program
need_tools zstd tar python3 /usr/bin/time
work=$(mktemp -d)
trap 'kill_server; wait; rm -rf "$work"' EXIT
backup=("$OMBAK" --data-dir "$work/data" backup --to "$work/dump")

# Runs a command, prints its time, peak memory and CPU time, and sets `seconds`.
measure() { # WHAT COMMAND...
    local kib user system
    sync -f "$work"
    /usr/bin/time -o "$work/time" -f '%e %M %U %S' "${@:2}" >/dev/null
    read -r seconds kib user system <"$work/time"
    printf '%-46s %7s s %5s MiB %7s s of CPU\n' "$1" "$seconds" $((kib / 1024)) "$(awk "BEGIN { print $user + $system }")"
}

compare() { # WHAT ITS_SECONDS
    awk -v what="$1" -v theirs="$2" -v ours="$seconds" 'BEGIN { printf "  %.2f times as fast as %s\n", theirs / (ours + 1e-6), what }'
}

server_mib() { awk -v key="$1:" '$1 == key { print int($2 / 1024) }' "/proc/$SERVER_PID/status"; }

# Prints the p99 of a mixed load. A command, if any, runs again and again beside it.
latency() { # WHAT KEYS [COMMAND...]
    "$OMBAK" bench mixed --host "127.0.0.1:$PORT" --keys "$2" --filled --rate "${LOAD_RATE:-5000}" \
        --seconds "${LOAD_SECONDS:-10}" --json >"$work/load.json" &
    local load=$!
    while [ $# -gt 2 ] && kill -0 "$load" 2>/dev/null; do "${@:3}" >/dev/null; done
    wait "$load"
    printf '%-46s %7s ms\n' "p99 of a load $1" \
        "$(python3 -c 'import json, sys; print(round(json.load(sys.stdin)["latency_us"]["p99"] / 1000, 2))' <"$work/load.json")"
}

run() { # OBJECTS
    local puts tar before
    echo "== $1 objects"
    rm -rf "${work:?}"/*
    start_server "$work"
    measure "pipelined puts (memory of the client)" \
        "$OMBAK" bench put --host "127.0.0.1:$PORT" --keys "$1" --value-bytes 1024 --pipeline 16 --each-once --json
    puts=$seconds
    stop_server

    # A backup is on disk when it ends, so the archive must be too.
    # shellcheck disable=SC2016
    measure "tar | zstd" bash -o pipefail -c 'tar -C "$0" -c data | zstd -q >"$0/archive" && sync "$0/archive"' "$work"
    tar=$seconds
    measure "backup of the stopped directory" "${backup[@]}"
    compare "tar | zstd" "$tar"
    measure "restore" "$OMBAK" --data-dir "$work/restored" restore --from "$work/dump"
    compare "pipelined puts" "$puts"
    "$OMBAK" --data-dir "$work/restored" backup --to - | "$OMBAK" restore --verify --from - | grep -x "objects: $1"
    (cd "$work" && du -sh data archive dump restored && rm -r archive dump restored)

    # Otherwise the search for tombstones fills the cache after the start, and would count as memory of the backup.
    OMBAK_DELETE_MODE=keep start_server "$work"
    echo 5 >"/proc/$SERVER_PID/clear_refs"
    before=$(server_mib VmRSS)
    measure "backup of the running server" "${backup[@]}"
    compare "tar | zstd" "$tar"
    echo "  $(($(server_mib VmHWM) - before)) MiB more in the server"
    latency "alone" "$1"
    latency "beside backups" "$1" "${backup[@]}"
    latency "beside backups at 50 MB/s" "$1" "${backup[@]}" --rate-limit 50MB
    stop_server
}

run $((objects / 10))
run "$objects"
