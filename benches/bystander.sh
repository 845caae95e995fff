#!/usr/bin/env bash
# bystander.sh [OPTION...] [CASE...] : measures a bystander's puts at an even rate, alone and beside each background job and paused reader.
#
# Each case has one window. Three more are without one: before, amid and after the cases. Against their medians, the longest put may take
# 250 ms more, and the 99th percentile three times as long. Without a CASE, the script runs all of them, which takes about ten minutes:
#   backup, export, checkpoint, compact    the command, again and again
#   paused-sets, paused-export, paused-backup    an export of a bucket of sets, one of all buckets, or a backup, into a pipe that is not read
#   paused-pbc, paused-http    16 clients that ask for a large value, and read nothing
#   paused-watch   a watcher that reads nothing, while its object changes
#   sweep          the sweep of a deleted set
#   merge          the merge of all tables that begins by itself after a fifth of the store is deleted
#   expiry         the removal of expired objects, and then the search through all others. It begins after a minute
#   reaping        the search for tombstones after a start, and their removal
# Options:
#   --megabytes N  size of the store (default: 2048). The set has 2,000 members for each, and 50 objects expire or are reaped
#   --rate N       puts of 2 KiB per second (default: 2000)     --seconds S   duration of a window (default: 15)
#   --memory BYTES  store_memory_bytes_max (default: 256 MiB, so that a window has flushes)
#   --dir DIR      directory on the disk (default: target)      --check       fails if a bound is missed
#   OMBAK   the program (default: target/release/ombak, which the script builds first)
# This needs Linux and curl.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
usage() { awk 'NR > 1 && !/^#/ { exit } NR > 1 { print substr($0, 3) }' "$0"; exit "$1"; }
all=(backup export checkpoint paused-{sets,export,backup,pbc,http,watch} compact merge sweep expiry reaping)
megabytes=2048 rate=2000 seconds=15 memory=$((256 << 20)) dir=$root/target check='' cases=()
while [ $# -gt 0 ]; do
    case $1:${2+value} in
        -h:* | --help:*) usage 0 ;;
        --check:*) check=1 ;;
        --megabytes:value) megabytes=$2; shift ;;
        --rate:value) rate=$2; shift ;;
        --seconds:value) seconds=$2; shift ;;
        --memory:value) memory=$2; shift ;;
        --dir:value) dir=$2; shift ;;
        *) [[ " ${all[*]} " = *" $1 "* ]] || usage 2 >&2; cases+=("$1") ;;
    esac
    shift
done
[ ${#cases[@]} -gt 0 ] || cases=("${all[@]}")

# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
# shellcheck source=benches/measure.sh
. "$root/benches/measure.sh"
need_tools curl
mkdir -p "$dir"
work=$(mktemp -d "$(realpath "$dir")/bystander.XXXXXX")
beside=
stop_beside() { [ -z "$beside" ] || { kill -- "-$beside" && wait "$beside"; } 2>/dev/null || true; beside=; }
trap 'stop_beside; kill_server; rm -rf "$work"' EXIT
if [ -z "${OMBAK:-}" ]; then
    (cd "$root" && cargo build --locked --release)
    OMBAK=$root/target/release/ombak
fi
use_memory bystander.sh "$memory"
small_objects=$((megabytes * 50))

ombak() { OMBAK_PBC_LISTEN=127.0.0.1:$PORT "$OMBAK" --data-dir "$work/data" "$@"; }
load() { ombak bench "$@" --each-once --json >/dev/null; }
metric() { curl -fsS "http://127.0.0.1:$HTTP_PORT/metrics" | awk -v name="ombak_$1" '$1 == name { printf "%d\n", $2 }'; }
settle() { wait_until_idle "$SERVER_PID" 300 || echo "    the server is still busy" >&2; sync --file-system "$work"; }

# Fails after five minutes.
wait_for() { # command...
    local deadline=$((SECONDS + 300))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "bystander.sh: in vain: $*" >&2; return 1; }
        sleep 0.2
    done
}

# Sends a request for each of the keys 1 to COUNT.
for_keys() { # bucket count curl-argument...
    curl -fsS --no-progress-meter --parallel --parallel-max 32 "${@:3}" "http://127.0.0.1:$HTTP_PORT/buckets/$1/keys/[1-$2]"
}
put_random() { # bucket count bytes
    head -c "$3" /dev/urandom >"$work/value"
    for_keys "$1" "$2" -X PUT -H 'Content-Type: application/octet-stream' --data-binary "@$work/value"
}
# They were written in 1970.
import_small() { # bucket
    seq "$small_objects" | sed 's/.*/{"bucket":"'"$1"'","key":"&","siblings":[{"value":"&","last_modified_us":1}]}/' | ombak import jsonl - >/dev/null
}

# Runs a command in a process group of its own until the window ends. It must not end before.
start_beside() { # command...
    set -m
    "$@" >/dev/null 2>"$work/beside" </dev/null &
    beside=$!
    set +m
}
again() { while "$@"; do :; done; }
# shellcheck disable=SC2216
unread() { "$@" | sleep infinity; }
checkpoint() { ombak backup --checkpoint "$(mktemp -d "$work/checkpoint.XXXXXX")"; }
# Opens connections, and sends a request on each.
ask() { # count port request
    local connection
    for _ in $(seq "$1"); do
        exec {connection}<>"/dev/tcp/127.0.0.1/$2"
        printf '%b' "$3" >&"$connection"
    done
}
ask_and_pause() { ask "$@" && sleep infinity; }
http_get() { printf %s "GET $1 HTTP/1.1\r\nHost: localhost\r\n\r\n"; }
watch_and_pause() {
    ask 1 "$HTTP_PORT" "$(http_get /v1/types/default/buckets/watched/keys/key-000000000000/watch)" &&
        ombak bench put --bucket watched --keys 1 --value-bytes 20000 --connections 1 --rate 20 --seconds $((seconds + 60))
}

has_grown() { [ "$(metric "$1")" -gt "$2" ]; }
# The files of a running merge are not among the tables yet.
is_merging() { # merged bytes before
    has_grown store_merged_bytes_total "$1" || [ "$(find "$work/data/rows/tables" -type f | wc -l)" -gt $(($(metric store_tables) + 1)) ]
}
restart() { stop_server; start_server "$work"; }

begin() { # case
    local count merged
    case $1 in
        backup) start_beside again ombak backup --to - ;;
        export | compact) start_beside again ombak "$1" ;;
        checkpoint) start_beside again checkpoint ;;
        paused-sets) start_beside unread ombak export sets/tags ;;
        paused-export) start_beside unread ombak export ;;
        paused-backup) start_beside unread ombak backup --to - ;;
        # An RpbGetReq for the key 1 of the bucket `large`.
        paused-pbc) start_beside ask_and_pause 16 "$PORT" '\0\0\0\x0b\x09\x0a\x05large\x12\x011' ;;
        paused-http) start_beside ask_and_pause 16 "$HTTP_PORT" "$(http_get /buckets/large/keys/1)" ;;
        paused-watch) start_beside watch_and_pause ;;
        sweep)
            load bigset --bucket swept --connections 1 --elements $((megabytes < 100 ? 1000 : 100000)) --keys $((megabytes * 2000))
            settle
            ombak del sets/swept "$(ombak keys sets/swept)" ;;
        merge)
            count=$(($(metric store_tables_bytes) / 4 / (1 << 20) + 1))
            put_random deleted "$count" $((1 << 20))
            # It flushes, and only rows in tables become garbage.
            checkpoint >/dev/null
            rm -rf "$work"/checkpoint*
            settle
            merged=$(metric store_merged_bytes_total)
            for_keys deleted "$count" -X DELETE
            wait_for is_merging "$merged" ;;
        expiry)
            import_small expired
            ombak props set expired '{"props": {"expire_after_ms": 1000}}'
            ombak props set store '{"props": {"expire_after_ms": 86400000}}'
            wait_for has_grown objects_expired_total "$(metric objects_expired_total)" ;;
        reaping)
            OMBAK_DELETE_MODE=keep restart
            import_small reaped
            for_keys reaped "$small_objects" -X DELETE
            settle
            restart ;;
    esac
}

# The work of the server so far, which shows that a job has run in its window.
work_done() { echo "$(metric store_rows_scanned_total) $(metric store_rows_deleted_total) $(cpu_ticks "$SERVER_PID")"; }

window() { # name
    local before
    before=$(work_done)
    # With --each-once, the run waits for its last put, however late that is.
    ombak bench put --bucket bystander --connections 16 --value-bytes 2048 --rate "$rate" --keys $((rate * seconds)) --each-once --json >"$work/puts"
    if [ -n "$beside" ] && ! kill -0 "$beside" 2>/dev/null; then
        echo "bystander.sh: $1 has ended: $(cat "$work/beside")" >&2
        return 1
    fi
    echo "$1 $(json_number max <"$work/puts") $(json_number p99 <"$work/puts") $before $(work_done)" >>"$work/windows"
    stop_beside
    rm -rf "$work"/checkpoint*
    echo "$SECONDS s: $1" >&2
    settle
}

start_server "$work"
echo "$("$OMBAK" --version), $(nproc) processors, $(uname -sr), on $(df --output=source,fstype "$work" | tail -1 | tr -s ' '); load before:" \
    "$(cut -d' ' -f1-3 /proc/loadavg)"
load put --bucket store --pipeline 16 --value-bytes 4000 --value-random-percent 100 --keys $((megabytes * 262))
put_random large 1 $((megabytes < 100 ? 8 << 20 : 32 << 20))
seq 1000 | sed 's/.*/{"bucket_type":"sets","bucket":"tags","key":"&","type":"set","value":['"$(seq -s, -f '"member %g"' 200)"']}/' |
    ombak import jsonl - >/dev/null
settle
echo "$(($(metric store_tables_bytes) >> 20)) MiB in tables, $((memory >> 20)) MiB of memory, $rate puts a second, windows of $seconds s"

window alone
for index in "${!cases[@]}"; do
    [ "$index" != $((${#cases[@]} / 2)) ] || window alone
    begin "${cases[index]}"
    window "${cases[index]}"
done
window alone
stop_server

median_alone() { awk -v column="$1" '$1 == "alone" { print $column }' "$work/windows" | sort -g | sed -n 2p; }
awk -v longest="$(median_alone 2)" -v p99="$(median_alone 3)" -v tick="$(getconf CLK_TCK)" -v check="$check" '
    BEGIN {
        printf "%-14s %11s %14s %8s %12s %13s %13s %7s\n", "beside", "longest, ms", "more (<= 250)", "p99, ms", "times (<= 3)", "rows scanned",
            "rows deleted", "CPU, s"
    }
    {
        is_missed = $1 != "alone" && ($2 > longest + 250000 || $3 > 3 * p99)
        missed += is_missed
        printf "%-14s %11.1f %14.1f %8.2f %12.2f %13d %13d %7.1f%s\n", $1, $2 / 1000, ($2 - longest) / 1000, $3 / 1000, $3 / p99, $7 - $4, $8 - $5,
            ($9 - $6) / tick, is_missed ? "  MISSED" : ""
    }
    END { exit check && missed }' "$work/windows"
echo "load after: $(cut -d' ' -f1-3 /proc/loadavg)"
