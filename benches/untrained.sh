#!/usr/bin/env bash
# untrained.sh BASELINE PROGRAM : compares two builds on workloads that deploy/pgo/train.sh does not run. For each workload, it prints
# the speed of PROGRAM divided by that of BASELINE, by elapsed time and by the server's CPU time over all rounds. It needs Linux.
#   ROUNDS   default: 6      KEYS   objects in each bucket, at least 100 (default: 20000)
set -euo pipefail
[[ $# = 2 && -x $1 && -x $2 ]] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
need_tools curl h2load openssl
programs=("$(realpath "$1")" "$(realpath "$2")") rounds=${ROUNDS:-6} keys=${KEYS:-20000} work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
cd "$work"
# The user's own configuration could point the server at a real store or archive.
unset "${!OMBAK_@}"
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem 2>/dev/null
export OMBAK_TLS_CERTIFICATE_FILE=$work/cert.pem OMBAK_TLS_KEY_FILE=$work/key.pem OMBAK_MAPREDUCE_JAVASCRIPT=true OMBAK_SEARCH_WAIT_MS=60000

# Both servers get their requests from the same client program.
client() { "${programs[0]}" --data-dir server/data "$@" >client.log 2>&1 || { cat client.log >&2; return 1; }; }
bench() { client bench "$@" --host "127.0.0.1:$PORT" --each-once --json; }
load() { # requests url option...
    h2load --requests "$@" >load.log
    grep -q " $1 2xx" load.log || { cat load.log >&2; return 1; }
}
get() { load "$1" "http://127.0.0.1:$HTTP_PORT$2" --h1 "${@:3}"; } # requests path [option...]
post() { # requests path json
    echo "$3" >body
    get "$1" "$2" --header 'Content-Type: application/json' --data body
}

tls() { bench counter --keys $((keys * 3)) --tls-ca cert.pem; }
grpc() {
    # A PutRequest with the key "k" and the value "v".
    printf '\0\0\0\0\x08\x12\x01k\x1a\x03\x0a\x01v' >body
    load $((keys * 2)) "http://127.0.0.1:$GRPC_PORT/atomix.pb.map.MapService/Put" --clients 8 --max-concurrent-streams 8 \
        --header 'Content-Type: application/grpc' --data body
    # Failed gRPC calls also return HTTP 200, so check the server's metrics.
    curl --disable --noproxy '*' --silent --fail --output metrics.txt "http://127.0.0.1:$HTTP_PORT/metrics"
    grep -q "^ombak_request_duration_seconds_count{door=\"grpc\",.*/Put\",outcome=\"ok\"} $((keys * 2))$" metrics.txt ||
        { echo "untrained.sh: some gRPC calls failed" >&2; return 1; }
}
mapreduce() {
    post 10 /mapred '{"inputs": "bench", "query": [
        {"map": {"language": "erlang", "module": "riak_kv_mapreduce", "function": "map_object_value"}},
        {"reduce": {"language": "erlang", "module": "riak_kv_mapreduce", "function": "reduce_count_inputs"}}]}'
}
javascript() {
    post 2 /mapred '{"inputs": "bench", "query": [
        {"map": {"language": "javascript", "source": "function(object) { return [object.values[0].data.length]; }"}},
        {"reduce": {"language": "javascript", "name": "Riak.reduceSum"}}]}'
}
solr_grouping() { get 100 '/solr/all/select?q=*:*&group=true&group.field=visits_counter&stats=true&stats.field=visits_counter&rows=100'; }
metrics() { get $((keys / 10)) /metrics; }
jsonl_export() { for _ in 1 2 3; do client export --to export.jsonl; done; }
jsonl_import() { client import jsonl export.jsonl; }
workloads=(tls grpc mapreduce javascript solr_grouping metrics jsonl_export jsonl_import)

measure() { # index-of-program
    local workload began ticks
    OMBAK=${programs[$1]} start_server server
    bench map --keys "$keys" --pipeline 16
    bench put --keys "$keys" --pipeline 16 --value-bytes 100 --value-random-percent 0
    client search create all maps/bench --host "127.0.0.1:$HTTP_PORT"
    get 1 '/v1/search/all?consistent=true'
    for workload in "${workloads[@]}"; do
        ticks=$(cpu_ticks "$SERVER_PID") began=$(date +%s%N)
        "$workload"
        echo "$(($(date +%s%N) - began)) $(($(cpu_ticks "$SERVER_PID") - ticks))" >>"$workload.$1"
    done
    stop_server
    rm -r server
}

ratio() { # workload column
    paste "$1".{0,1} | awk -v column="$2" '{ baseline += $column; program += $(column + 2) }
        END { if (program) printf "%.2f", baseline / program; else printf "unknown" }'
}

for ((round = 0; round < rounds; round++)); do
    measure $((round % 2))
    measure $((1 - round % 2))
done
for workload in "${workloads[@]}"; do
    echo "$workload: $(ratio "$workload" 1) by elapsed time, $(ratio "$workload" 2) by CPU time"
done
