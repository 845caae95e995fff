#!/usr/bin/env bash
# deadlines.sh [--check] [CASE...] : measures what deadlines cost, by default in all cases. With --check, a missed limit is a failure.
#   instructions  Updates and fetches of the same maps, without and with expire_at_field. The limit is 10% more. This needs valgrind.
#   idle          The processor time of an idle server whose maps expire in the far future. The limit is 0.2% of a core. With FEED,
#                 also the delay until the feed reports an expiry beside these maps. Its limit is two seconds.
#   stream        Disk use while new maps arrive that expire after five seconds. Its peak in the last third of the run may exceed the
#                 earlier peak by a quarter.
#   OMBAK         the program (default: the release build)
#   MAPS          the number of maps in `idle` (default: 1000000)
#   RATE          maps of 1 KiB per second in `stream` (default: 2000)
#   RUN_SECONDS   the duration of `idle` and of `stream` (default: 600)
#   FEED          if set, the bucket has a change feed. Expired maps are then removed sooner, so a shorter `stream` is enough
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
need_program
need_tools curl
seconds=${RUN_SECONDS:-600} maps=${MAPS:-1000000} rate=${RATE:-2000} missed=
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

start() { # FEED_RETENTION
    local feed=${FEED:+', "changes_retention_ms": "'$1'"'}
    rm -rf "$work/data"
    OMBAK_BUCKET_TYPES='{"logins": {"datatype": "map", "expire_at_field": "until_register"'$feed'}}' start_server "$work"
}

create() { # COUNT LIFE_SECONDS VALUE_BYTES
    head -c $(($1 * $3 * 3 / 4)) /dev/urandom | base64 -w "$3" | awk -v until=$((EPOCHSECONDS + $2)) '{
        printf "{\"bucket_type\":\"logins\",\"bucket\":\"b\",\"key\":\"%s\",\"type\":\"map\",", substr($0, 1, 20)
        printf "\"value\":{\"until_register\":\"%s\",\"data_register\":\"%s\",\"visits_counter\":1}}\n", until, $0
    }' | "$OMBAK" --data-dir "$work/data" import jsonl - >/dev/null
}

instructions() {
    export OMBAK
    CASES="map+register map+deadline fetch-map+register fetch-map+deadline" "$root/benches/instructions.sh" "$OMBAK" | awk '
        { print; count[NR] = $(NF - 5) }
        NR % 2 == 0 { ratio = count[NR] / count[NR - 1]; printf "with / without: %.3f (limit: 1.1)\n", ratio; if (ratio > 1.1) missed = 1 }
        END { exit missed }' || missed=1
}

idle() {
    local before
    # With a shorter retention, the server would spend the time on deleting the feed entries of the import.
    start 1d
    create "$maps" 86400 32
    wait_until_idle "$SERVER_PID" 300
    before=$(cpu_ticks "$SERVER_PID")
    sleep "$seconds"
    awk -v ticks=$(($(cpu_ticks "$SERVER_PID") - before)) -v all=$(($(getconf CLK_TCK) * seconds)) -v maps="$maps" 'BEGIN {
        printf "idle with %d maps: %.2f%% of a core (limit: 0.2%%)\n", maps, 100 * ticks / all
        exit ticks >= 0.002 * all
    }' || missed=1
    [ -z "${FEED:-}" ] || feed_delay
    stop_server
}

feed_delay() {
    local bucket=http://127.0.0.1:$HTTP_PORT/v1/types/logins/buckets/b key deadline token delay_us longest_us=0
    for key in {1..10}; do
        deadline=$((EPOCHSECONDS + 2)).$((key % 10))00000
        curl -fsS "$bucket/keys/$key" -H 'Content-Type: application/json' -d '{"update": {"until_register": "'"$deadline"'"}}'
        token=$(curl -fsS "$bucket/changes?since=now" | sed -E 's/.*"next":"([^"]*)".*/\1/')
        curl -fsS "$bucket/changes?since=$token&wait_ms=10000" | grep -q '"expired":true' || missed=1
        delay_us=$((${EPOCHREALTIME/./} - ${deadline/./}))
        ((delay_us <= longest_us)) || longest_us=$delay_us
    done
    echo "longest delay of 10 expiries in the feed: $((longest_us / 1000)) ms (limit: 2000)"
    ((longest_us <= 2000000)) || missed=1
}

stream() {
    local second bytes removed began is_late peaks=(0 0)
    OMBAK_STORE_MEMORY_BYTES_MAX=${OMBAK_STORE_MEMORY_BYTES_MAX:-256MB} start 20s
    began=$SECONDS
    for ((second = 1; second <= seconds; second++)); do
        create "$rate" 5 1024
        while ((SECONDS - began < second)); do sleep 0.1; done
        bytes=$(disk_bytes "$work/data") is_late=$((second * 3 > seconds * 2))
        ((bytes <= peaks[is_late])) || peaks[is_late]=$bytes
        ((second % 30 == 0)) || continue
        removed=$(curl -fsS "http://127.0.0.1:$HTTP_PORT/metrics" | awk '/^ombak_objects_expired_total / { print $2 }')
        echo "$((SECONDS - began)) s: $((second * rate)) maps written, $removed removed, $((bytes >> 20)) MiB on disk"
    done
    echo "peak disk use: $((peaks[0] >> 20)) MiB, and $((peaks[1] >> 20)) MiB in the last third (limit: a quarter more)"
    ((peaks[1] * 4 <= peaks[0] * 5)) || missed=1
    stop_server
}

check=
[ "${1:-}" != --check ] || { check=1; shift; }
[ $# -gt 0 ] || set -- instructions idle stream
for name; do
    case $name in
        instructions) instructions ;;
        idle) idle ;;
        stream) stream ;;
        *) sed -n '2,/^set/{/^#/p}' "$0" >&2; exit 2 ;;
    esac
done
[ -z "$missed" ] || [ -z "$check" ]
