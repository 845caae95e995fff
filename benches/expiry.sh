#!/usr/bin/env bash
# expiry.sh [--check] [PERCENT] : measures the server's processor time for index queries and listings of keys, in two buckets with the
# same objects. Those of one have `expire_after_ms`, which may take three times as long. With --check, the script fails if it takes longer.
# Each input is measured when it was just written, and again from the tables, after `ombak compact` and a restart.
#   PERCENT        scales the inputs (default: 100)
#   OMBAK          the program (default: the release build)
#   QUERY_SECONDS  how long each query is repeated (default: 3)
#   TMPDIR         the place for the data, which takes about 1.5 GB
# This needs Linux and curl.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
check='' missed=''
[ "${1:-}" != --check ] || { check=1; shift; }
percent=${1:-100}
[[ $percent =~ ^[1-9][0-9]*$ ]] || { sed -n '2,/^set/{/^#/p}' "$0" >&2; exit 2; }
need_program
need_tools curl
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
export OMBAK_STORE_MEMORY_BYTES_MAX=${OMBAK_STORE_MEMORY_BYTES_MAX:-256MB}
export OMBAK_BUCKET_TYPES='{"plain": {"allow_mult": false}, "timed": {"allow_mult": false, "expire_after_ms": "30d"}}'
ombak() { "$OMBAK" --data-dir "$work/data" "$@"; }

# Objects, bytes of each value, and terms of each object.
inputs=("1 10 $((percent * 10))" "1 10 $((percent * 100))" "$((percent * 3)) 1048576 1" "$((percent * 500)) 100 1")

# The terms are not in the order of the keys.
lines() { # type objects bytes terms
    head -c "$3" /dev/urandom | base64 -w0 | awk -v type="$1" -v objects="$2" -v bytes="$3" -v terms="$4" '{
        for (key = 1; key <= objects; key++) {
            printf "{\"bucket_type\":\"%s\",\"bucket\":\"%d-%d-%d\",\"key\":\"%d\",", type, objects, bytes, terms, key
            printf "\"siblings\":[{\"value\":{\"base64\":\"%s\"},\"indexes\":[", $0
            for (term = 1; term <= terms; term++) printf "%s[\"n_int\",\"%d\"]", (term > 1 ? "," : ""), key * 7919 % 100003 + term
            print "]}]}"
        }
    }'
}

# Prints the milliseconds of processor time for one request.
cost() { # type path
    local before count=0 batch=1 deadline=$((${EPOCHREALTIME/[.,]/} + ${QUERY_SECONDS:-3} * 1000000))
    before=$(cpu_ticks "$SERVER_PID")
    # One run of curl makes more and more of the requests, so that connections cost little.
    while [ "$count" = 0 ] || [ "${EPOCHREALTIME/[.,]/}" -lt "$deadline" ]; do
        curl -fsS "http://127.0.0.1:$HTTP_PORT/types/$1/buckets/$2&repeat=[1-$batch]" >/dev/null
        count=$((count + batch)) batch=$((count < 256 ? count : 256))
    done
    awk -v ticks=$(($(cpu_ticks "$SERVER_PID") - before)) -v tick="$(getconf CLK_TCK)" -v count="$count" 'BEGIN { print 1000 * ticks / tick / count }'
}

measure() { # where objects bytes terms
    local query path type
    wait_until_idle "$SERVER_PID" 60
    for query in index keys; do
        path="$2-$3-$4/index/n_int/0/1000000?return_terms=true"
        if [ $query = keys ]; then path="$2-$3-$4/keys?keys=true"; fi
        # This also fills the cache.
        for type in plain timed; do
            curl -fsS "http://127.0.0.1:$HTTP_PORT/types/$type/buckets/$path" >"$work/$type"
        done
        [ "$(tr -cd , <"$work/timed" | wc -c)" -ge $(($2 - 1)) ] && cmp "$work/plain" "$work/timed" || return
        awk -v what="$(printf '%-13s %-6s %8d %8d %6d' "$1" $query "${@:2}")" -v plain="$(cost plain "$path")" -v timed="$(cost timed "$path")" 'BEGIN {
            is_missed = timed > 3 * plain
            printf "%s %12.3f %10.3f %13.2f%s\n", what, plain, timed, (plain > 0 ? timed / plain : 0), (is_missed ? "  MISSED" : "")
            exit is_missed
        }' || missed=1
    done
}

start_server "$work"
printf '%-13s %-6s %8s %8s %6s %12s %10s %13s\n' "" query objects bytes terms "without, ms" "with, ms" "times (<= 3)"
for input in "${inputs[@]}"; do
    read -ra sizes <<<"$input"
    { lines plain "${sizes[@]}"; lines timed "${sizes[@]}"; } | ombak import jsonl - >/dev/null
    measure "just written" "${sizes[@]}"
done
ombak compact >/dev/null
stop_server
start_server "$work"
for input in "${inputs[@]}"; do
    read -ra sizes <<<"$input"
    measure "from tables" "${sizes[@]}"
done
stop_server
[ -z "$missed" ] || [ -z "$check" ]
