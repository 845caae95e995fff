#!/usr/bin/env bash
# instructions.sh PROGRAM... : counts the instructions of servers for a request, without those of the system. The requests are gets and
# puts of 1 KiB, and updates and fetches of data types, on one connection without TLS. Unlike times, these figures hardly depend on other work
# of the machine. The script prints them for each program, with their ratio to those of the first one. It needs Debian's valgrind.
#   OMBAK   the program that sends the requests (default: target/release/ombak)      SECONDS_EACH   time for each measurement (default: 20)
#   CASES   workloads of `ombak bench`; a number after a colon is that of the members (default: get put counter map fetch-map fetch-map:200)
#           `map-plain` and `map-keyed` are the same updates of maps through `ombak pbc call`, without and with idempotency keys
#           `map-conditional` is `map-plain` with a condition on the counter
#           `map+register` and `fetch-map+register` give each map a register with a time. With `+deadline`, expire_at_field names it
#           `map+ttl` and `put+ttl` give the bucket a TTL. `map-renewing` is `map-plain` with a later deadline in each update
#           `map+index` gives the bucket an index on a register that the updates do not change
#           `batch` and `transaction` are the same two updates of maps through /v1, without and with `atomic`
#           `suffixed` and `document` are the same update of four fields through /v1, without and with `document=true`
#   PIPELINE   requests in flight, for the workloads of `ombak bench` (default: 1)
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
[ $# -gt 0 ] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
# shellcheck source=../tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
client=$OMBAK seconds=${SECONDS_EACH:-20}

# Valgrind counts each byte of a `rep movsb` or `rep stosb` as an instruction. For the log's blocks, that would hide the request.
export GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x10000000:glibc.cpu.x86_rep_stosb_threshold=0x10000000

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

updates() { # WORKLOAD FIRST LAST
    local number key=
    local require=
    local text=text
    [ "$1" != map-conditional ] || require="require { field { name: 'n' type: COUNTER } at_least: 0 }"
    for number in $(seq "$2" "$3"); do
        [ "$1" != map-keyed ] || printf -v key 'idempotency_key: "%036d"' "$number"
        [ "$1" != map-renewing ] || text=$((4000000000 + number))
        echo "DtUpdateReq type: 'maps' bucket: 'b' key: '$((number % 1000))' $key $require op { map_op {" \
            "updates { field { name: 'n' type: COUNTER } counter_op { increment: 1 } } updates { field { name: 'f' type: FLAG } flag_op: ENABLE }" \
            "updates { field { name: 'r' type: REGISTER } register_op: '$text' } updates { field { name: 's' type: SET } set_op { adds: 'm' } } } }"
    done | "$client" pbc call --host "127.0.0.1:$PORT" - >/dev/null
}

posts() { # WORKLOAD COUNT
    local atomic=false update='"update": {"n_counter": 1, "r_register": "text"}'
    [ "$1" = batch ] || atomic=true
    local route=write body='{"atomic": '$atomic', "writes": [{"key": "a", '"$update"'}, {"key": "b", '"$update"'}]}'
    # shellcheck disable=SC2016 # The operators are JSON.
    case $1 in
        suffixed) route=keys/a body='{"update": {"n_counter": 1, "r_register": "text", "f_flag": true, "s_set": {"add": ["m"]}}}' ;;
        document) route='keys/a?document=true' body='{"update": {"n": {"$increment": 1}, "r": "text", "f": true, "s": {"$add": ["m"]}}}' ;;
    esac
    curl -fsS "http://127.0.0.1:$HTTP_PORT/v1/types/maps/buckets/b/$route#[1-$2]" -H 'Content-Type: application/json' -d "$body" >/dev/null
}

set_props() { # TYPE BUCKET PROPERTIES
    curl -fsS -X PUT "http://127.0.0.1:$HTTP_PORT/types/$1/buckets/$2/props" -H 'Content-Type: application/json' -d '{"props": {'"$3"'}}'
}

add_times() { # register|deadline|ttl|index
    local key field=
    if [ "$1" = ttl ]; then
        for key in maps default; do set_props "$key" bench '"expire_after_ms": 86400000'; done
        return
    fi
    [ "$1" != deadline ] || field=', "expire_at_field": "expires_register"'
    [ "$1" != index ] || curl -fsS -X PATCH "http://127.0.0.1:$HTTP_PORT/v1/types/maps/buckets/bench/props" \
        -H 'Content-Type: application/json' -d '{"props": {"indexes": {"i": {"fields": ["expires"]}}}}'
    set_props maps bench '"allow_mult": true'"$field"
    "$client" keys maps/bench --host "127.0.0.1:$PORT" | while read -r key; do
        echo "DtUpdateReq type: 'maps' bucket: 'bench' key: '$key' op { map_op {" \
            "updates { field { name: 'expires' type: REGISTER } register_op: '2999-01-01T00:00:00Z' } } }"
    done | "$client" pbc call --host "127.0.0.1:$PORT" - >/dev/null
}

# Prints the number of instructions per request.
measure() { # DIR WORKLOAD [MEMBERS]
    local variant=
    [[ $2 != *+* ]] || { variant=${2#*+}; set -- "$1" "${2%+*}" "${3:-}"; }
    local counts requests keys=1000 reads=$2
    [ -z "${3:-}" ] || keys=$((10000 / $3 + 1))
    local bench=("$client" bench --host "127.0.0.1:$PORT" --connections 1 --pipeline "${PIPELINE:-1}" --keys "$keys" ${3:+--members "$3"} --warm-up-ms 0 --json)
    # These workloads store their objects first. So an update finds all members there.
    case $2 in map | set) reads=fetch-$2 ;; esac
    if [[ $2 =~ ^(batch|transaction|suffixed|document)$ ]]; then
        requests=$((250 * seconds))
        posts "$2" 500
        callgrind_control --dump=before "$SERVER_PID" >/dev/null 2>&1
        posts "$2" "$requests"
    elif [[ $2 = map-* ]]; then
        requests=$((500 * seconds))
        [ "$2" != map-renewing ] || set_props maps b '"expire_at_field": "r_register"'
        updates "$2" 1 2000
        callgrind_control --dump=before "$SERVER_PID" >/dev/null 2>&1
        updates "$2" 2001 $((2000 + requests))
    else
        "${bench[@]}" "$reads" --seconds 1 >"$work/bench"
        [ -z "$variant" ] || add_times "$variant" || exit
        "${bench[@]}" "$2" --filled --seconds 3 >"$work/bench"
        callgrind_control --dump=before "$SERVER_PID" >/dev/null 2>&1
        "${bench[@]}" "$2" --filled --seconds "$seconds" >"$work/bench"
        requests=$(sed -nE 's/^ *"requests_with_warm_up": ([0-9]+).*/\1/p' "$work/bench")
    fi
    callgrind_control --dump=after "$SERVER_PID" >/dev/null 2>&1
    # A dump has the counts of all threads since the previous dump.
    counts=$(grep -l '^desc: Trigger: .*after' "$1"/callgrind.*)
    awk -v n="$requests" '/^totals:/ { printf "%.0f\n", $2 / n }' "$counts"
    rm -f "$1"/callgrind.*
}

declare -A first
number=0
for program in "$@"; do
    for workload in ${CASES:-get put counter map fetch-map fetch-map:200}; do
        # Each workload has a new server, because servers merge earlier writes in the background.
        number=$((number + 1)) dir=$work/$number
        mkdir "$dir"
        cat >"$dir/ombak" <<WRAPPED
#!/bin/sh
exec valgrind --tool=callgrind --callgrind-out-file=$dir/callgrind.%p --combine-dumps=no "$program" "\$@" 2>>$dir/valgrind
WRAPPED
        chmod +x "$dir/ombak"
        # There is one worker thread, so that the counts do not depend on the order in which threads find work.
        OMBAK=$dir/ombak OMBAK_WORKER_THREADS=1 start_server "$dir"
        count=$(measure "$dir" ${workload/:/ })
        : "${first[$workload]:=$count}"
        awk -v p="$program" -v w="$workload" -v n="$count" -v f="${first[$workload]}" 'BEGIN { printf "%s: %s takes %d instructions, %.3f times the first\n", p, w, n, n / f }'
        kill_server
    done
done
