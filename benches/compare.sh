#!/usr/bin/env bash
# compare.sh [-n ROUNDS] [-s SECONDS] [-k KEYS] [-d DIR] [-p PROGRAM] [-l] [CASE...] : compares Ombak with Valkey, or with another Ombak,
# on this machine. Both make every write durable: Ombak has its default configuration, and Valkey has appendonly yes and
# appendfsync always. Both start on empty data directories of the same disk. They take turns, and each round gives a ratio. So a machine
# that gets slower or faster affects both. Two Ombaks take turns every second.
#   -n  rounds (default 5; against an Ombak 10)      -s  seconds for each in a round (default 5)      -k  different keys (default 10000)
#   -d  directory on the disk (default: target)      -l  lists the cases      CASE  names or patterns like 'counter-*' (default: all)
#   -p  another Ombak to compare with instead of Valkey, such as an earlier release; the program in OMBAK makes the load for both
#   OMBAK  the program (default: target/release/ombak, which the script builds first)
# Each row has the minimum, median and maximum of all rounds. Valkey is valkey-server on the PATH, such as conda-forge's. Without it the
# script uses Redis, and installs redis-server and redis-tools if they are missing. The cases latency-* need Valkey 9.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
rounds= seconds=5 keys=10000 dir=$root/target other=
usage() { awk 'NR > 1 && !/^#/ { exit } NR > 1 { print substr($0, 3) }' "$0"; exit "$1"; }

register=$(printf '%064d' 0)
# name | connections | pipelined | workload of `ombak bench` | arguments of redis-benchmark
cases() {
    local hincrby='HINCRBY counter:__rand_int__ n 1' set='-t set -d 1024' get='-t get -d 1024' connections
    local hset="HSET map:__rand_int__ visits 1 name $register active 1 member-000000000001 1" hgetall='HGETALL map:__rand_int__'
    for connections in 64 256; do
        echo "counter-$connections|$connections|1|counter|$hincrby"
        echo "put-$connections|$connections|1|put|$set"
        echo "map-$connections|$connections|1|map|$hset"
    done
    echo "fetch-map-64|64|1|fetch-map|$hgetall"
    echo "get-64|64|1|get|$get"
    echo "ping-64|64|1|ping|-t ping_mbulk"
    echo "counter-64-pipelined|64|16|counter|$hincrby"
    echo "put-64-pipelined|64|16|put|$set"
    echo "map-64-pipelined|64|16|map|$hset"
    echo "fetch-map-64-pipelined|64|16|fetch-map|$hgetall"
    echo "latency-map|64|1|map|$hset"
    echo "latency-fetch-map|64|1|fetch-map|$hgetall"
    echo "p99-over-fsync|64|1|counter|$hincrby"
    # This case has no ratio of requests.
    echo "writes-per-fsync||||"
}

while getopts n:s:k:d:p:lh option; do
    case $option in
        n) rounds=$OPTARG ;;
        s) seconds=$OPTARG ;;
        k) keys=$OPTARG ;;
        d) dir=$OPTARG ;;
        p) other=$OPTARG ;;
        l) cases | cut -d'|' -f1; exit ;;
        h) usage 0 ;;
        *) usage 2 >&2 ;;
    esac
done
shift $((OPTIND - 1))
patterns=("${@:-*}")
# The functions and files with redis in their names serve for Valkey too.
rival=redis
! command -v valkey-server >/dev/null || rival=valkey
[ -z "$other" ] || rival=other
[ -n "$rounds" ] || rounds=$([ "$rival" = other ] && echo 10 || echo 5)

wanted() { # name
    local pattern
    for pattern in "${patterns[@]}"; do
        # shellcheck disable=SC2053 # it is a pattern
        [[ $1 == $pattern ]] && return
    done
    return 1
}

install_missing() {
    local packages=()
    command -v redis-server >/dev/null || packages+=(redis-server)
    command -v redis-benchmark >/dev/null || packages+=(redis-tools)
    [ ${#packages[@]} -gt 0 ] || return 0
    local sudo=
    [ "$(id -u)" = 0 ] || sudo=sudo
    if ! { $sudo apt-get update && $sudo apt-get install -y --no-install-recommends "${packages[@]}"; } >"$work/install" 2>&1; then
        tail -5 "$work/install" >&2
        echo "compare.sh: cannot install ${packages[*]} with apt-get (above): install them by hand" >&2
        exit 1
    fi
}

mkdir -p "$dir"
work=$(mktemp -d "$dir/compare.XXXXXX")
redis_pid=
# shellcheck source=../tests/support/server.sh
. "$root/tests/support/server.sh"
other_pid=
stop_other() { [ -z "$other_pid" ] || { kill -KILL "$other_pid" && wait "$other_pid"; } 2>/dev/null || true; other_pid=; }
stop_redis() { [ -z "$redis_pid" ] || { kill "$redis_pid" && wait "$redis_pid"; } 2>/dev/null || true; redis_pid=; }
trap 'stop_redis; stop_other; kill_server; rm -rf "$work"' EXIT
[ "$rival" != redis ] || install_missing
if [ -z "${OMBAK:-}" ]; then
    (cd "$root" && cargo build --locked --release)
    OMBAK=$root/target/release/ombak
fi

# Redis cannot choose a free port by itself, so this tries random ones.
start_redis() {
    local attempt
    for attempt in 1 2 3 4 5; do
        redis_port=$((20000 + RANDOM % 20000))
        mkdir -p "$work/redis"
        # Snapshots and rewrites are off, because they would only slow Redis down.
        "$rival-server" --port "$redis_port" --bind 127.0.0.1 --dir "$work/redis" --save '' --appendonly yes --appendfsync always \
            --auto-aof-rewrite-percentage 0 --maxclients 2000 >"$work/redis.log" 2>&1 &
        redis_pid=$!
        for _ in $(seq 100); do
            # Another process may answer on this port. So the answer counts only while our Redis runs.
            sleep 0.05
            kill -0 "$redis_pid" 2>/dev/null || continue 2
            grep -q 'Ready to accept connections' "$work/redis.log" && return
        done
        stop_redis
    done
    cat "$work/redis.log" >&2
    echo "compare.sh: $rival-server does not start (above)" >&2
    exit 1
}

# This writes every key, so that reads find them.
fill_redis() {
    local value
    value=$(printf '%01024d' 0)
    awk -v keys="$keys" -v value="$value" -v register="$register" 'BEGIN {
        for (i = 0; i < 10; i++) members = members sprintf(" member-%012d 1", i)
        for (i = 0; i < keys; i++) printf "SET key:%012d %s\r\nHSET map:%012d visits 1 name %s active 1%s\r\n", i, value, i, register, members
    }' | "$rival-cli" -p "$redis_port" --pipe >"$work/filled"
}

# Finds a number in the JSON that `ombak bench` prints.
number() { # name
    sed -nE "s/^ *\"$1\": ([0-9.]+),?$/\1/p"
}

ombak_json() { # workload connections pipelined argument...
    local workload=$1 connections=$2 pipelined=$3; shift 3
    "$OMBAK" bench "$workload" --host "127.0.0.1:$PORT" --connections "$connections" --pipeline "$pipelined" \
        --seconds "$seconds" --keys "$keys" --filled --json "$@"
}

ombak_rate() { # workload connections pipelined
    ombak_json "$@" | number requests_per_second
}

# The processor time of a process so far, with that of the system, in microseconds.
cpu_us() { # pid
    sed 's/.*) //' "/proc/$1/stat" | awk -v ticks="$(getconf CLK_TCK)" '{ printf "%.0f\n", ($12 + $13) * 1e6 / ticks }'
}

# Sets ours (requests per second) and ours_cpu (microseconds a request).
ombak_run() { # workload connections pipelined
    local before
    before=$(cpu_us "$SERVER_PID")
    ombak_json "$@" >"$work/run"
    ours=$(number requests_per_second <"$work/run")
    ours_cpu=$(ratio $(($(cpu_us "$SERVER_PID") - before)) "$(number requests_with_warm_up <"$work/run")")
}

# redis-benchmark takes a number of requests instead of seconds. The last run gives the number.
declare -A redis_known
redis_for_seconds() { # case connections pipelined argument...
    local name=$1 connections=$2 pipelined=$3; shift 3
    if [ -z "${redis_known[$name]:-}" ]; then
        redis_run "$connections" "$pipelined" $((connections * pipelined * 40)) "$@"
        redis_known[$name]=$redis_rate
    fi
    local requests
    requests=$(awk -v rate="${redis_known[$name]}" -v seconds="$seconds" 'BEGIN { printf "%d", rate * seconds }')
    redis_run "$connections" "$pipelined" "$requests" "$@"
    redis_known[$name]=$redis_rate
}
# Sets redis_rate (requests per second), redis_p99 (microseconds) and redis_cpu (microseconds a request).
redis_run() { # connections pipelined requests argument...
    local connections=$1 pipelined=$2 requests=$3 figures before; shift 3
    before=$(cpu_us "$redis_pid")
    # Options must come before the command, because the command takes the rest of the line.
    figures=$("$rival-benchmark" -p "$redis_port" -c "$connections" -P "$pipelined" -n "$requests" -r "$keys" --csv "$@" |
        awk -F'","' 'NR > 1 { rate = $2; p99 = $7 } END { print rate, p99 * 1000 }')
    read -r redis_rate redis_p99 <<<"$figures"
    redis_cpu=$(ratio $(($(cpu_us "$redis_pid") - before)) "$requests")
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.3f\n", a / b }'; }

row() { # name file format
    sort -g "$2" | awk -v name="$1" -v format="$3" '
        { value[NR] = $1 }
        END {
            median = NR % 2 ? value[(NR + 1) / 2] : (value[NR / 2] + value[NR / 2 + 1]) / 2
            printf "%-40s " format " " format " " format "\n", name, value[1], median, value[NR]
        }'
}
rows() { # case
    local name=$1 what
    [ -s "$work/$name.ratio" ] || return 0
    row "$name: ombak / $rival" "$work/$name.ratio" '%9.2f'
    [ ! -s "$work/$name.p99_ratio" ] || row "    p99 / p99 of $rival" "$work/$name.p99_ratio" '%9.2f'
    [ ! -s "$work/$name.own" ] || row "    / ombak unpipelined" "$work/$name.own" '%9.2f'
    for what in ombak $rival; do row "    $what, requests a second" "$work/$name.$what" '%9.0f'; done
    for what in ombak $rival; do
        [ ! -s "$work/$name.$what.cpu" ] || row "    $what, server CPU a request, us" "$work/$name.$what.cpu" '%9.1f'
    done
}

versus_redis() { # name connections pipelined workload redis-arguments round
    local name=$1 connections=$2 pipelined=$3 workload=$4 round=$6 arguments ours ours_cpu alone
    read -ra arguments <<<"$5"
    # The order changes from round to round.
    if [ $((round % 2)) = 1 ]; then ombak_run "$workload" "$connections" "$pipelined"; fi
    redis_for_seconds "$name" "$connections" "$pipelined" "${arguments[@]}"
    if [ $((round % 2)) = 0 ]; then ombak_run "$workload" "$connections" "$pipelined"; fi
    echo "$ours" >>"$work/$name.ombak"
    echo "$ours_cpu" >>"$work/$name.ombak.cpu"
    echo "$redis_rate" >>"$work/$name.$rival"
    echo "$redis_cpu" >>"$work/$name.$rival.cpu"
    ratio "$ours" "$redis_rate" >>"$work/$name.ratio"
    if [ "$pipelined" -gt 1 ]; then
        alone=$(ombak_rate "$workload" "$connections" 1)
        ratio "$ours" "$alone" >>"$work/$name.own"
    fi
}

# The same `ombak bench` measures both servers. They take turns every second.
start_other() {
    OMBAK=$other start_server "$work/other"
    other_pid=$SERVER_PID other_port=$PORT
    SERVER_PID=
}
fill_ombak() { # port
    "$OMBAK" bench put --host "127.0.0.1:$1" --keys "$keys" --pipeline 16 --each-once --json >"$work/filled"
    "$OMBAK" bench fetch-map --host "127.0.0.1:$1" --keys "$keys" --warm-up-ms 0 --seconds 1 --json >"$work/filled"
}
versus_other() { # name connections pipelined workload round
    local name=$1 connections=$2 pipelined=$3 workload=$4 round=$5 window program order port
    rm -f "$work"/window.*
    for window in $(seq "$seconds"); do
        # The order changes from window to window.
        order='ombak other'
        [ $(((round + window) % 2)) = 1 ] || order='other ombak'
        for program in $order; do
            port=$PORT
            [ "$program" = ombak ] || port=$other_port
            "$OMBAK" bench "$workload" --host "127.0.0.1:$port" --connections "$connections" --pipeline "$pipelined" --keys "$keys" \
                --filled --warm-up-ms 200 --seconds 1 --json >"$work/window"
            number requests_per_second <"$work/window" >>"$work/window.$program.rate"
            number p99 <"$work/window" >>"$work/window.$program.p99"
        done
    done
    for program in ombak other; do mean "$work/window.$program.rate" >>"$work/$name.$program"; done
    ratio "$(mean "$work/window.ombak.rate")" "$(mean "$work/window.other.rate")" >>"$work/$name.ratio"
    ratio "$(mean "$work/window.ombak.p99")" "$(mean "$work/window.other.p99")" >>"$work/$name.p99_ratio"
}
mean() { awk '{ sum += $1 } END { print sum / NR }' "$1"; }

# Compares the 99th percentile of durable writes with that of the disk alone. The server gets as many writes as it can
# answer, and then a fixed rate that leaves the processors some rest. Redis gets as many as it can answer.
paced=10000
p99_over_fsync() { # name connections workload redis-arguments
    local ours ours_paced floor arguments
    floor=$("$OMBAK" bench fsync --value-bytes 128 --dir "$work" --seconds "$seconds" --json | number p99)
    ours=$(ombak_json "$3" "$2" 1 | number p99)
    ours_paced=$(ombak_json "$3" "$2" 1 --rate "$paced" | number p99)
    read -ra arguments <<<"$4"
    redis_for_seconds "$1" "$2" 1 "${arguments[@]}"
    echo "$floor" >>"$work/p99.floor"
    echo "$ours" >>"$work/p99.ombak"
    echo "$ours_paced" >>"$work/p99.paced"
    echo "$redis_p99" >>"$work/p99.redis"
    ratio "$ours" "$floor" >>"$work/p99.ratio"
    ratio "$ours_paced" "$floor" >>"$work/p99.paced_ratio"
    ratio "$redis_p99" "$floor" >>"$work/p99.redis_ratio"
}

# The latencies of each server at half of its own top rate, in microseconds.
latencies() { # name connections workload redis-arguments
    local arguments half percentile
    half=$(ombak_rate "$3" "$2" 1)
    half=$((${half%.*} / 2))
    echo "$half" >>"$work/$1.ombak.rate"
    ombak_json "$3" "$2" 1 --rate "$half" >"$work/run"
    for percentile in p50 p99 p999; do number "$percentile" <"$work/run" >>"$work/$1.ombak.$percentile"; done
    read -ra arguments <<<"$4"
    redis_for_seconds "$1" "$2" 1 "${arguments[@]}"
    half=$((${redis_rate%.*} / 2))
    echo "$half" >>"$work/$1.valkey.rate"
    # The summary lacks the 99.9th percentile. The nearest in the list is the 99.902nd.
    valkey-benchmark -p "$redis_port" -c "$2" -n $((half * seconds)) --rps "$half" -r "$keys" "${arguments[@]}" | awk -v to="$work/$1.valkey" '
        /^[0-9.]+% <=/ && $1 + 0 >= 99.9 && !p999 { p999 = $3 }
        NF == 6 { p50 = $3; p99 = $5 }
        END { print p50 * 1000 >>(to ".p50"); print p99 * 1000 >>(to ".p99"); print p999 * 1000 >>(to ".p999") }'
}
latency_rows() { # case
    local what percentile
    [ -s "$work/$1.ombak.rate" ] || return 0
    for what in ombak valkey; do
        row "$1: $what, a second" "$work/$1.$what.rate" '%9.0f'
        for percentile in p50 p99 p999; do row "    ${percentile/999/99.9}, us" "$work/$1.$what.$percentile" '%9.0f'; done
    done
}

# Returns a count of `ombak status`.
counted() { # writes | syncs
    "$OMBAK" --data-dir "$work/ombak/data" status | sed -nE "s/^.*\b([0-9]+) $1\b.*/\1/p"
}

writes_per_fsync() {
    local connections rate writes syncs
    for connections in 1 4 16 64 256 1024; do
        writes=$(counted writes)
        syncs=$(counted syncs)
        rate=$(ombak_rate counter "$connections" 1)
        awk -v connections="$connections" -v rate="$rate" -v writes=$(($(counted writes) - writes)) -v syncs=$(($(counted syncs) - syncs)) 'BEGIN {
            printf "    %4d connections: %8.0f writes a second, %7.1f writes an fsync\n", connections, rate, writes / syncs
        }'
    done
}

load() { cut -d' ' -f1-3 /proc/loadavg; }

[ "$rival" != other ] || start_other
start_server "$work/ombak"
fill_ombak "$PORT"
if [ "$rival" != other ]; then
    start_redis
    fill_redis
    rival_version=$("$rival-server" --version | sed -E 's/ server v=([^ ]*).*/ \1/')
else
    fill_ombak "$other_port"
    rival_version="$("$other" --version) at $other"
fi
echo "$("$OMBAK" --version), $rival_version, $(nproc) processors, $(uname -sr)"
echo "$rounds rounds of $seconds s, $keys keys, on $(df --output=source,fstype "$work" | tail -1 | tr -s ' '); load before: $(load)"
for round in $(seq "$rounds"); do
    while IFS='|' read -r name connections pipelined workload arguments; do
        wanted "$name" || continue
        case $rival-$name in
            *-writes-per-fsync | other-p99-over-fsync) ;;
            *-p99-over-fsync) p99_over_fsync "$name" "$connections" "$workload" "$arguments" ;;
            valkey-latency-*) latencies "$name" "$connections" "$workload" "$arguments" ;;
            *-latency-*) [ "$round" -gt 1 ] || echo "$name is left out: it needs Valkey" >&2 ;;
            other-*) versus_other "$name" "$connections" "$pipelined" "$workload" "$round" ;;
            *) versus_redis "$name" "$connections" "$pipelined" "$workload" "$arguments" "$round" ;;
        esac
    done < <(cases)
    echo "round $round is done, load: $(load)" >&2
done
printf '%-40s %9s %9s %9s\n' '' min median max
for name in $(cases | cut -d'|' -f1); do rows "$name"; latency_rows "$name"; done
if [ -s "$work/p99.ratio" ]; then
    row 'p99-over-fsync: counter / fsync' "$work/p99.ratio" '%9.2f'
    row "    at $paced a second / fsync" "$work/p99.paced_ratio" '%9.2f'
    row "    $rival / fsync" "$work/p99.redis_ratio" '%9.2f'
    row '    counter, 64 connections, us' "$work/p99.ombak" '%9.0f'
    row "    at $paced a second, us" "$work/p99.paced" '%9.0f'
    row "    $rival, 64 connections, us" "$work/p99.redis" '%9.0f'
    row '    append + fdatasync, us' "$work/p99.floor" '%9.0f'
fi
if [ "$rival" != other ] && wanted writes-per-fsync; then
    echo "writes-per-fsync, counter updates:"
    writes_per_fsync
fi
echo "load after: $(load)"
