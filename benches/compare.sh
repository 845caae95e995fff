#!/usr/bin/env bash
# compare.sh [OPTION...] [CASE...] : compares Ombak with Valkey, PostgreSQL or another Ombak on this machine.
# Both servers sync every write, start empty on the same disk, and get their load from benches/load. They take turns, and
# each round gives one ratio. Each row of the result has the minimum, median and maximum of all rounds.
#   -n ROUNDS    default: 5
#   -s SECONDS   the length of each turn (default: 3)
#   -k KEYS      the number of keys (default: 10000)
#   -K KEYS      a different number for the second server. Each turn then waits until both servers are idle
#   -d DIR       a directory on the disk to use (default: target). On a tmpfs, such as /dev/shm, syncs cost almost nothing
#   -p PROGRAM   another Ombak binary, which replaces Valkey
#   -P           PostgreSQL replaces Valkey, for the cases that -P -l lists. It gets its load from pgbench,
#                and as much memory as Ombak's store. Each server is suspended during the other's turns
#   -c           also counts system calls and context switches, which slows both servers. It needs perf, and usually root
#   -l           lists the cases. CASE is a name, or a pattern such as 'counter-*' (default: all)
# OMBAK names the program; by default, the script builds target/release/ombak. It needs Linux, and the programs of
# PostgreSQL, Valkey or Redis on the PATH.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
# shellcheck source=benches/postgres.sh
. "$root/benches/postgres.sh"
usage() { sed -n '2,/^set/s/^# //p' "$0"; exit "$1"; }

# A throughput case is named WORKLOAD-CONNECTIONS. `hset` compares a map update with a single HSET.
all_cases=({map,hset,fetch-map,counter,put}-64{,-pipelined} {get,ping}-64 {map,counter,put}-256 map-{1,8,16} latency-{map,fetch-map}
    p99-over-fsync writes-per-fsync)
rounds=5 seconds=3 own_keys=10000 other_keys='' dir=$root/target other='' events='' rival=valkey lists=''
while getopts n:s:k:K:d:p:Pclh option; do
    case $option in
        n) rounds=$OPTARG ;;
        s) seconds=$OPTARG ;;
        k) own_keys=$OPTARG ;;
        K) other_keys=$OPTARG ;;
        d) dir=$OPTARG ;;
        p) other=$OPTARG rival=other ;;
        P) rival=postgres ;;
        c) need_tools perf; events=raw_syscalls:sys_enter,syscalls:sys_enter_epoll_wait,syscalls:sys_enter_futex,context-switches ;;
        l) lists=1 ;;
        h) usage 0 ;;
        *) usage 2 >&2 ;;
    esac
done
shift $((OPTIND - 1))
[ "$rival" != postgres ] || all_cases=(map-{1,8,16,64})
# `query` reads a customer's 20 latest orders through an index, and `indexed` changes the time of an order.
[ "$rival" = valkey ] || all_cases+=({query,indexed}-16)
[ -z "$lists" ] || { printf '%s\n' "${all_cases[@]}"; exit; }
cases=()
for pattern in "${@:-*}"; do
    count=${#cases[@]}
    for name in "${all_cases[@]}"; do
        # shellcheck disable=SC2053 # it is a pattern
        [[ $name != $pattern ]] || cases+=("$name")
    done
    [ ${#cases[@]} -gt "$count" ] || { echo "compare.sh: no case matches $pattern" >&2; exit 2; }
done

if [ "$rival" = postgres ]; then
    need_tools initdb pgbench
elif [ "$rival" = valkey ]; then
    if ! command -v valkey-server >/dev/null && command -v redis-server >/dev/null; then rival=redis; fi
    need_tools "$rival-server"
fi
[ -n "${OMBAK:-}" ] || (cd "$root"; cargo build --locked --release)
need_program
(cd "$root"; cargo build --quiet --locked --release --package ombak-load --example load --target-dir target/load)

mkdir -p "$dir"
work=$(mktemp -d "$dir/compare.XXXXXX")
declare -A pid port http_port protocol keys=([ombak]=$own_keys [$rival]=${other_keys:-$own_keys})
trap 'kill_server; stop_postgres; for SERVER_PID in "${pid[@]}"; do kill_server; done; rm -rf "$work"' EXIT

start_ombak() { # server program
    OMBAK=$2 start_server "$work/$1"
    pid[$1]=$SERVER_PID port[$1]=$PORT http_port[$1]=$HTTP_PORT protocol[$1]=pbc SERVER_PID=''
}

# Valkey cannot choose a free port, so this tries random ones. Snapshots and rewrites would only slow it down.
start_valkey() {
    for _ in 1 2 3 4 5; do
        port[$rival]=$((20000 + RANDOM % 10000)) protocol[$rival]=resp
        "$rival-server" --port "${port[$rival]}" --bind 127.0.0.1 --dir "$work" --save '' --appendonly yes \
            --appendfsync always --auto-aof-rewrite-percentage 0 --maxclients 2000 >"$work/valkey.log" 2>&1 &
        pid[$rival]=$!
        if wait_for_line $! "$work/valkey.log" 'Ready to accept connections'; then return; fi
    done
    return 1
}

# Sets requests, rate, p50, p99, p999 and cpu_us, which is the server's CPU time per request.
load() { # server workload connections mode...
    local ticks counter=() target=("${protocol[$1]}" "127.0.0.1:${port[$1]}")
    [[ ! $2 =~ orders|query|indexed ]] || target=(http "127.0.0.1:${http_port[$1]}")
    [ -z "$events" ] || counter=(perf stat -x ',' -o "$work/events" -e "$events" -p "${pid[$1]}" --)
    ticks=$(cpu_ticks "${pid[$1]}")
    "${counter[@]}" "$root/target/load/release/examples/load" "${target[@]}" "$2" "${keys[$1]}" "${@:3}" >"$work/run"
    read -r requests rate p50 p99 p999 <"$work/run"
    cpu_us=$(ratio $((($(cpu_ticks "${pid[$1]}") - ticks) * 1000000 / $(getconf CLK_TCK))) "$requests")
    [ -z "$other_keys" ] || wait_until_idle "${pid[$1]}" 600
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.3f\n", a / b }'; }

# Adds a measurement to a row of the current case.
record() { printf '%s: %s\t%s\n' "$name" "$1" "$2" >>"$work/results"; } # row value

throughput() { # workload connections pipeline
    local -A rates
    for server in "${order[@]}"; do
        load "$server" "$1" "$2" closed "$3" "$seconds"
        rates[$server]=$rate
        record "$server, requests/s" "$rate"
        record "$server, CPU us/request" "$cpu_us"
        [ -z "$events" ] || grep '^[0-9]' "$work/events" | while IFS=, read -r count _ event _; do
            record "$server, ${event#*:}/request" "$(ratio "$count" "$requests")"
        done
    done
    record "ombak / $rival" "$(ratio "${rates[ombak]}" "${rates[$rival]}")"
}

# A suspended server cannot do its background work during the other's turn.
against_postgres() { # workload connections
    local -A rates
    for server in "${order[@]}"; do
        signal_server "$server" CONT
        if [ "$server" = postgres ]; then load_postgres "$1" "$2" "$seconds"; else load ombak "$1" "$2" closed 1 "$seconds"; fi
        signal_server "$server" STOP
        rates[$server]=$rate
        record "$server, requests/s" "$rate"
    done
    record 'ombak / postgres' "$(ratio "${rates[ombak]}" "${rates[postgres]}")"
}

# Both servers get half of the slower server's maximum rate.
latency() { # workload
    local paced=1000000000
    for server in "${order[@]}"; do
        load "$server" "$1" 64 closed 1 1
        paced=$((rate / 2 < paced ? rate / 2 : paced))
    done
    record requests/s "$paced"
    for server in "${order[@]}"; do
        load "$server" "$1" 64 paced "$paced" "$seconds"
        record "$server, p50 us" "$p50"
        record "$server, p99 us" "$p99"
        record "$server, p99.9 us" "$p999"
    done
}

sync_time_us() { # percentile
    "$OMBAK" bench fsync --value-bytes 128 --dir "$work" --seconds "$seconds" --json | json_number "$1"
}

# Divides the p99 latency of increments by that of the disk alone.
p99_over_fsync() {
    local disk
    disk=$(sync_time_us p99)
    record 'append and fdatasync, us' "$disk"
    for server in "${order[@]}"; do
        load "$server" counter 64 closed 1 "$seconds"
        record "$server at full load" "$(ratio "$p99" "$disk")"
        load "$server" counter 64 paced 10000 "$seconds"
        record "$server at 10000/s" "$(ratio "$p99" "$disk")"
    done
}

writes_per_fsync() {
    local connections syncs
    for connections in 1 4 16 64 256 1000; do
        syncs=$(status_counter "$work/ombak/data" syncs)
        load ombak counter "$connections" closed 1 1
        record "ombak, $connections connections" "$(ratio "$requests" $(($(status_counter "$work/ombak/data" syncs) - syncs)))"
    done
}

start_ombak ombak "$OMBAK"
case $rival in
    other) start_ombak other "$other" ;;
    postgres) start_postgres "$(status_counter "$work/ombak/data" 'bytes of memory that the store may take')" ;;
    *) start_valkey ;;
esac
order=(ombak "$rival")
for server in "${order[@]}"; do
    [ "$server" != postgres ] || continue
    [[ ! ${cases[*]} =~ map|hset ]] || load "$server" fill-map 64 once 16
    [[ ! ${cases[*]} =~ get|put ]] || load "$server" put 64 once 16
    [[ ${cases[*]} =~ query|indexed ]] || continue
    "$OMBAK" props set maps/orders '{"props": {"indexes": {"latest": {"fields": ["customer", "placed"]}}}}' \
        --data-dir "$work/$server/data" >/dev/null
    load "$server" fill-orders 64 once 16
done
rival_program=$rival-server
echo "$("$OMBAK" --version) against $("${other:-${rival_program/postgres-server/postgres}}" --version | cut -d' ' -f1-3); $(nproc) processors, $(uname -sr)"
echo "$rounds rounds of $seconds s on $(df --output=fstype "$work" | tail -1); load average before: $(cut -d' ' -f1-3 /proc/loadavg)"
echo "an append and its fdatasync take $(sync_time_us p50) us (median)"
for round in $(seq "$rounds"); do
    for name in "${cases[@]}"; do
        case $name in
            latency-*) latency "${name#latency-}" ;;
            p99-over-fsync) p99_over_fsync ;;
            writes-per-fsync) writes_per_fsync ;;
            *-pipelined) throughput "${name%-64-pipelined}" 64 16 ;;
            *) if [ "$rival" = postgres ]; then against_postgres "${name%-*}" "${name##*-}"; else throughput "${name%-*}" "${name##*-}" 1; fi ;;
        esac
    done
    order=("${order[1]}" "${order[0]}")
    echo "round $round is done" >&2
done

printf '%-60s %10s %10s %10s\n' '' min median max
awk -F'\t' '!seen[$1]++ { print $1 }' "$work/results" | while read -r row; do
    awk -F'\t' -v row="$row" '$1 == row { print $2 }' "$work/results" | sort -g | awk -v row="$row" '
        { value[NR] = $1 }
        END {
            median = (value[int((NR + 1) / 2)] + value[int(NR / 2) + 1]) / 2
            format = median < 100 ? " %10.2f" : " %10.0f"
            printf "%-60s" format format format "\n", row, value[1], median, value[NR]
        }'
done
for server in ombak "$rival"; do
    # PostgreSQL has many processes.
    [ "$server" != postgres ] || continue
    echo "$server: ${keys[$server]} keys, peak memory $(($(memory_bytes "${pid[$server]}" VmHWM) >> 20)) MiB"
done
