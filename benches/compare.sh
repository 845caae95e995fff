#!/usr/bin/env bash
# compare.sh [OPTION...] [CASE...] : compares Ombak with Valkey, PostgreSQL or another Ombak on this machine.
# All servers sync every write, and start empty on the same disk. They take turns, and each round gives one ratio. Each row
# of the result has the minimum, median and maximum of all rounds, and the medians of the rates and CPU times behind them.
#   -i LIST      the interfaces, separated by commas (default: pbc). pbc, http (Riak's) and v1 get their load from
#                benches/load, as Valkey does, and PostgreSQL from pgbench. The libraries python, async and node are
#                compared with redis-py, psycopg, ioredis and pg. An interface skips the cases that it does not have
#   -w COUNT     measures on fresh data, rewrites all data COUNT times, and measures again
#   -a           all interfaces beside both Valkey and PostgreSQL, with 1 and 16 callers and -w 15. Later options narrow it
#   -n ROUNDS    default: 5
#   -s SECONDS   the length of each turn (default: 3)
#   -k KEYS      the number of keys (default: 10000). A batch needs 1000
#   -K KEYS      a different number for the other servers. Each turn then waits until its server is idle
#   -d DIR       a directory on the disk to use (default: target). On a tmpfs, such as /dev/shm, syncs cost almost nothing
#   -p PROGRAM   another Ombak binary, which replaces Valkey
#   -P           PostgreSQL replaces Valkey. It gets as much memory as Ombak's store. Whenever it takes part, each server
#                is suspended during the others' turns
#   -c           also counts system calls and context switches under benches/load, which slows the servers. It needs perf,
#                and usually root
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
# shellcheck source=benches/libraries/libraries.sh
. "$root/benches/libraries/libraries.sh"
usage() { sed -n '2,/^set/s/^# //p' "$0"; exit "$1"; }

# A throughput case is named WORKLOAD-CALLERS.
#   map, fetch-map       a map with a counter, a register, a flag and a set of ten members. `hset` is one HSET in Valkey
#   transaction, batch   2 and 1,000 such updates
#   fetch-100, list      100 of these maps, and all of them
#   large, fetch-large   all 10,000 registers of one of 16 maps
#   query, indexed       a customer's 20 latest orders through an index, and a change of an order's time
all_cases=({map,hset,fetch-map,counter,put}-64{,-pipelined} {get,ping}-64 {map,counter,put}-256 map-8 indexed-16
    {map,fetch-map,transaction,batch,fetch-100,list,large,fetch-large,query}-{1,16} latency-{map,fetch-map}
    p99-over-fsync writes-per-fsync)
small_library_calls='^(map|fetch-map|transaction|fetch-100)-(1|16): (python|async|node) '
large_maps=16

has_case() { # interface-or-server case
    case $1 in
        pbc) [[ ! $2 =~ transaction|batch|fetch-100|list|query|indexed ]] ;;
        http) [[ $2 =~ ^(fetch-)?(map|large)-[0-9]+$ ]] ;;
        v1) has_case postgres "$2" && [[ $2 != list-* ]] ;;
        python | async | node) has_case postgres "$2" && [[ $2 != indexed-* ]] ;;
        valkey) [[ ! $2 =~ query|indexed ]] ;;
        postgres) [[ $2 =~ -[0-9]+$ && ! $2 =~ hset|counter|put|get|ping ]] ;;
        ombak | other) ;;
        *) usage 2 >&2 ;;
    esac
}

any_has_case() { # case interface-or-server...
    local one
    for one in "${@:2}"; do ! has_case "$one" "$1" || return 0; done
    return 1
}

rounds=5 seconds=3 own_keys=10000 other_keys='' dir=$root/target other='' events='' lists='' rewrites=0
interfaces=(pbc) rivals=(valkey) patterns=('*')
while getopts i:w:an:s:k:K:d:p:Pclh option; do
    case $option in
        i) IFS=, read -ra interfaces <<<"$OPTARG" ;;
        w) rewrites=$OPTARG ;;
        a) interfaces=(pbc http v1 python async node) rivals=(valkey postgres) patterns=('*-1' '*-16') rewrites=15 ;;
        n) rounds=$OPTARG ;;
        s) seconds=$OPTARG ;;
        k) own_keys=$OPTARG ;;
        K) other_keys=$OPTARG ;;
        d) dir=$OPTARG ;;
        p) other=$OPTARG rivals=(other) ;;
        P) rivals=(postgres) ;;
        c) need_tools perf; events=raw_syscalls:sys_enter,syscalls:sys_enter_epoll_wait,syscalls:sys_enter_futex,context-switches ;;
        l) lists=1 ;;
        h) usage 0 ;;
        *) usage 2 >&2 ;;
    esac
done
shift $((OPTIND - 1))
[ $# = 0 ] || patterns=("$@")
cases=()
for pattern in "${patterns[@]}"; do
    count=${#cases[@]}
    for name in "${all_cases[@]}"; do
        # shellcheck disable=SC2053 # it is a pattern
        if [[ $name = $pattern ]] && any_has_case "$name" "${interfaces[@]}" && any_has_case "$name" "${rivals[@]}"; then cases+=("$name"); fi
    done
    [ ${#cases[@]} -gt "$count" ] || { echo "compare.sh: ${interfaces[*]} and ${rivals[*]} share no case like $pattern" >&2; exit 2; }
done
[ -z "$lists" ] || { printf '%s\n' "${cases[@]}"; exit; }

declare -A pid port http_port keys=([ombak]=$own_keys) program=([other]=$other [valkey]=valkey-server [postgres]=postgres)
if ! command -v valkey-server >/dev/null && command -v redis-server >/dev/null; then program[valkey]=redis-server; fi
for server in "${rivals[@]}"; do
    need_tools "${program[$server]}"
    keys[$server]=${other_keys:-$own_keys}
done
[ -n "${OMBAK:-}" ] || (cd "$root"; cargo build --locked --release)
need_program
(cd "$root"; cargo build --quiet --locked --release --package ombak-load --example load --target-dir target/load)
install_libraries "${interfaces[@]}"

mkdir -p "$dir"
work=$(mktemp -d "$dir/compare.XXXXXX")
trap 'kill_server; stop_postgres; for SERVER_PID in "${pid[@]}"; do kill_server; done; rm -rf "$work"' EXIT

start_ombak() { # server program
    OMBAK=$2 start_server "$work/$1"
    pid[$1]=$SERVER_PID port[$1]=$PORT http_port[$1]=$HTTP_PORT SERVER_PID=''
    [[ ! ${cases[*]} =~ query|indexed ]] || "$OMBAK" --data-dir "$work/$1/data" props set maps/orders \
        '{"props": {"indexes": {"latest": {"fields": ["customer", "placed"]}}}}' >/dev/null
}

# Valkey cannot choose a free port, so this tries random ones. Snapshots and rewrites would only slow it down.
start_valkey() {
    for _ in 1 2 3 4 5; do
        port[valkey]=$((20000 + RANDOM % 10000))
        "${program[valkey]}" --port "${port[valkey]}" --bind 127.0.0.1 --dir "$work" --save '' --appendonly yes \
            --appendfsync always --auto-aof-rewrite-percentage 0 --maxclients 2000 >"$work/valkey.log" 2>&1 &
        pid[valkey]=$!
        if wait_for_line $! "$work/valkey.log" 'Ready to accept connections'; then return; fi
    done
    return 1
}

processes() { # server
    echo "${pid[$1]}"
    pgrep --parent "${pid[$1]}" || true
}

# A suspended server cannot do its background work during another's turn.
signal_server() { # server signal
    [ -z "${pid[postgres]:-}" ] || processes "$1" | xargs kill "-$2" 2>/dev/null || true
}

# This includes child processes, also those that have ended.
server_ticks() { # server
    processes "$1" | sed 's|.*|/proc/&/stat|' | { xargs cat 2>/dev/null || true; } |
        awk '{ sub(/.*\) /, ""); ticks += $12 + $13 + $14 + $15 } END { print ticks }'
}

# Sets requests, rate, and client_us and server_us, which are CPU times per request. benches/load also sets p50, p99 and p999.
load() { # interface server workload callers mode...
    local count=${keys[$2]} door=${port[$2]} client=("$root/target/load/release/examples/load") ticks TIMEFORMAT='%3U %3S'
    [[ $3 != *large ]] || count=$large_maps
    [ "$1" = pbc ] || door=${http_port[$2]:-$door}
    [ -z "$events" ] || client=(perf stat -x ',' -o "$work/events" -e "$events" -p "${pid[$2]}" -- "${client[@]}")
    case $1:$2:$5 in
        python:* | async:* | node:*) client=(load_library "$1" "${2/other/ombak}" "$door" "$3" "$count" "$4" "$7") ;;
        *:postgres:once) client=(fill_postgres "$3" "$count") ;;
        *:postgres:*) client=(load_postgres "$3" "$count" "$4" "$7") ;;
        *:valkey:*) client+=(resp "127.0.0.1:$door" "$3" "$count" "${@:4}") ;;
        *) client+=("$1" "127.0.0.1:$door" "$3" "$count" "${@:4}") ;;
    esac
    : >"$work/events"
    ticks=$(server_ticks "$2")
    signal_server "$2" CONT
    { time "${client[@]}" >"$work/run" 2>&3; } 3>&2 2>"$work/time"
    signal_server "$2" STOP
    ticks=$(($(server_ticks "$2") - ticks))
    [ -z "$other_keys" ] || wait_until_idle "${pid[$2]}" 600
    [ "$5" != once ] || return 0
    read -r requests rate p50 p99 p999 <"$work/run"
    server_us=$(ratio $((ticks * 1000000 / $(getconf CLK_TCK))) "$requests")
    client_us=$(awk -v requests="$requests" '{ print ($1 + $2) * 1e6 / requests }' "$work/time")
    # A library's client prints its own CPU time, without that of its start.
    [ "${client[0]}" != load_library ] || client_us=$p50
}

fill() {
    local server
    for server in "${order[@]}"; do
        [[ ! ${cases[*]} =~ map|hset|transaction|batch|fetch-100|list ]] || load pbc "$server" fill-map 64 once 16
        [[ ! ${cases[*]} =~ get|put || $server = postgres ]] || load pbc "$server" put 64 once 16
        [[ ! ${cases[*]} =~ large ]] || load pbc "$server" large 2 once 1
        [[ ! ${cases[*]} =~ query|indexed || $server = valkey ]] || load v1 "$server" fill-orders 64 once 16
    done
}

ratio() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.4f\n", a / b }'; }

# Adds measurements to a row of the current case.
record() { (IFS=$'\t'; echo "$name: $1$data$IFS${*:2}") >>"$work/results"; } # row value...

throughput() { # workload callers pipeline
    local interface server
    for interface in "${interfaces[@]}"; do
        has_case "$interface" "$name" || continue
        local -A rates=() clients=() servers=()
        for server in "${order[@]}"; do
            has_case "$server" "$name" || continue
            load "$interface" "$server" "$1" "$2" closed "$3" "$seconds"
            rates[$server]=$rate clients[$server]=$client_us servers[$server]=$server_us
            sed -n '/^[0-9]/p' "$work/events" | while IFS=, read -r count _ event _; do
                record "$interface, $server, ${event#*:}/request" "$(ratio "$count" "$requests")"
            done
        done
        for server in "${rivals[@]}"; do
            has_case "$server" "$name" || continue
            record "$interface / $server" "$(ratio "${rates[ombak]}" "${rates[$server]}")" "${rates[ombak]}" "${rates[$server]}" \
                "${clients[ombak]}" "${clients[$server]}" "${servers[ombak]}" "${servers[$server]}"
        done
    done
}

# Both servers get half of the slower server's maximum rate.
latency() { # workload
    local paced=1000000000
    for server in "${order[@]}"; do
        load pbc "$server" "$1" 64 closed 1 1
        rate=${rate%.*}
        paced=$((rate / 2 < paced ? rate / 2 : paced))
    done
    record requests/s "$paced"
    for server in "${order[@]}"; do
        load pbc "$server" "$1" 64 paced "$paced" "$seconds"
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
        load pbc "$server" counter 64 closed 1 "$seconds"
        record "$server at full load" "$(ratio "$p99" "$disk")"
        load pbc "$server" counter 64 paced 10000 "$seconds"
        record "$server at 10000/s" "$(ratio "$p99" "$disk")"
    done
}

writes_per_fsync() {
    local connections syncs
    for connections in 1 4 16 64 256 1000; do
        syncs=$(status_counter "$work/ombak/data" syncs)
        load pbc ombak counter "$connections" closed 1 1
        record "ombak, $connections connections" "$(ratio "$requests" $(($(status_counter "$work/ombak/data" syncs) - syncs)))"
    done
}

measure() { # regular expression of cases
    local round
    for round in $(seq "$rounds"); do
        for name in "${cases[@]}"; do
            [[ $name =~ $1 ]] || continue
            case $name in
                latency-*) latency "${name#latency-}" ;;
                p99-over-fsync) p99_over_fsync ;;
                writes-per-fsync) writes_per_fsync ;;
                *-pipelined) throughput "${name%-64-pipelined}" 64 16 ;;
                *) throughput "${name%-*}" "${name##*-}" 1 ;;
            esac
        done
        order=("${order[@]:1}" "${order[0]}")
        echo "round $round is done$data" >&2
    done
}

start_ombak ombak "$OMBAK"
for server in "${rivals[@]}"; do
    case $server in
        other) start_ombak other "$other" ;;
        postgres) start_postgres "$(status_counter "$work/ombak/data" 'bytes of memory that the store may take')" ;;
        valkey) start_valkey ;;
    esac
    echo "$("$OMBAK" --version) against $("${program[$server]}" --version | cut -d' ' -f1-3); $(nproc) processors, $(uname -sr)"
done
order=(ombak "${rivals[@]}") data=''
fill
echo "$rounds rounds of $seconds s on $(df --output=fstype "$work" | tail -1); load average before: $(cut -d' ' -f1-3 /proc/loadavg)"
echo "an append and its fdatasync take $(sync_time_us p50) us (median)"
if [ "$rewrites" -gt 0 ]; then
    # The reads come first, because the writes rewrite their data.
    data=', fresh'
    measure 'fetch|list|query|get'
    measure '^(latency-)?(map|hset|counter|put|ping|transaction|batch|large|indexed)|fsync'
    for _ in $(seq "$rewrites"); do fill; done
    data=', rewritten'
fi
measure .

awk -v small="$small_library_calls" -f "$root/benches/medians.awk" "$work/results"
for server in ombak "${rivals[@]}"; do
    # PostgreSQL has many processes.
    [ "$server" != postgres ] || continue
    echo "$server: ${keys[$server]} keys, peak memory $(($(memory_bytes "${pid[$server]}" VmHWM) >> 20)) MiB"
done
