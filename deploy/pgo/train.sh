#!/usr/bin/env bash
# train.sh DIR : runs a broad workload against the instrumented program in OMBAK, which writes its profiles to DIR.
#   TRAINING_KEYS   the number of keys in each bucket (default: 10000)
set -euo pipefail
[ $# = 1 ] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
# shellcheck source=tests/support/server.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../tests/support/server.sh"
need_program
mkdir -p "$1"
work=$(mktemp -d "$(realpath "$1")/training.XXXXXX") keys=${TRAINING_KEYS:-10000} OMBAK=$(realpath "$OMBAK")
trap 'kill_server; rm -rf "$work"' EXIT
# The user's own configuration could point the server at a real store or archive.
unset "${!OMBAK_@}"
cd "$work"
export LLVM_PROFILE_FILE=${work%/*}/%m.profraw

ombak() { "$OMBAK" --data-dir "$work/data" "$@" >/dev/null; }
client() { ombak "$@" --host "127.0.0.1:$PORT"; }
bench() { client bench "$@" --seconds 2 --warm-up-ms 0 --json; }

# Curl expands ranges such as [1-100] in the path.
http() { # method path [json [curl-option...]]
    curl --disable --noproxy '*' --no-progress-meter --fail --fail-early --parallel --parallel-immediate --parallel-max 16 \
        --request "$1" ${3:+--header 'Content-Type: application/json' --data "$3"} "${@:4}" "http://127.0.0.1:$HTTP_PORT$2" >/dev/null
}

protocol_buffers() {
    local workload
    for workload in fetch-map map counter set fetch-set put get; do
        bench "$workload" --keys "$keys"
        bench "$workload" --keys "$keys" --pipeline 16 --filled
    done
    bench map --keys "$keys" --pipeline 16
    bench bigset --keys $((keys * 10)) --elements 10
    bench fetch-map --keys 100 --members 500 --bucket large
}

json_apis() {
    local each="[1-$keys]" some="[1-$((keys / 50))]" maps=/v1/types/maps/buckets/web type
    local nested='{"update": {"n_counter": 5, "ok_flag": true, "tags_set": {"add": ["a", "b"]},
        "home_map": {"update": {"city_register": "Ubud", "visits_counter": 1}}}}'
    http POST "$maps/keys/$each?return_body=true" "$nested" --header 'Idempotency-Key: training'
    http POST "$maps/keys/$each" '{"require": [{"field": "n_counter", "at_least": 1}], "remove": "home_map",
        "update": {"n_counter": -1, "ok_flag": false, "tags_set": {"remove": "a"}}}'
    http GET "$maps/keys/$each"
    http GET "$maps/keys?values=true&after=$some"
    http POST "/types/maps/buckets/web/datatypes/$each" '{"update": {"n_counter": 1, "name_register": "Ann"}}'
    http GET "/types/maps/buckets/web/datatypes/$each"
    for type in sets gsets hlls; do
        http POST "/types/$type/buckets/web/datatypes/$each?returnbody=true" '{"add_all": ["a", "b", "c"]}'
    done
    http PUT "/buckets/web/keys/$each" '{"name_s": "Gull", "size_i": 7, "log_en": "The red boats were sailing home"}' \
        --header 'X-Riak-Index-size_int: 7' --header 'X-Riak-Meta-Owner: Ann'
    http GET "/buckets/web/keys/$each"
    http GET "/buckets/web/index/size_int/0/7$some?max_results=1000"
    http DELETE "$maps/keys/$each"
}

search_and_feeds() {
    local query="/v1/search/all?limit=10&start=[1-$((keys / 50))]"
    ombak props set maps/bench '{"props": {"changes_retention_ms": "1h"}}'
    ombak search create all maps/bench web --host "127.0.0.1:$HTTP_PORT"
    bench map --keys "$keys"
    http GET '/v1/search/all?consistent=true'
    http GET "$query&q=tags_set:member-000000000001+AND+active_flag:true&sort=visits_counter+desc"
    http GET "$query&q=visits_counter:%5B5+TO+50%5D&facet=tags_set"
    http GET "$query&q=log_en:%22red+boat%22+OR+name_s:G*"
    ombak changes maps/bench --host "127.0.0.1:$HTTP_PORT"
}

# The data exceeds the store's memory, so it is flushed, compacted and read from tables.
tables() {
    local many=(--keys $((keys * 20)) --bucket many --pipeline 16) workload
    for workload in put map; do client bench "$workload" "${many[@]}" --each-once --json; done
    for workload in map fetch-map get mixed; do bench "$workload" "${many[@]}" --filled; done
    client keys maps/many
    ombak compact
    ombak backup --to "$work/dump"
    "$OMBAK" --data-dir "$work/restored" restore --from "$work/dump" >/dev/null
}

OMBAK_STORE_MEMORY_BYTES_MAX=$((256 << 20)) OMBAK_SEARCH_WAIT_MS=60000 start_server "$work"
for part in protocol_buffers json_apis search_and_feeds tables; do
    echo "training: $part"
    "$part"
done
# The server writes its profile when it exits.
stop_server
