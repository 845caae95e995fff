#!/usr/bin/env bash
# conditions.sh [MEMBERS] : measures conditions on fields. It fails if a condition reads more rows in a set of MEMBERS
# (default: 1000000) than in a set of 1000, or if a conditional update takes over 1.3 times the instructions of a plain one.
#   OMBAK   the program (default: target/release/ombak)      SECONDS_EACH   as in instructions.sh
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
need_tools curl valgrind
members=${1:-1000000}
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

update() { # KEY BODY
    curl -fsS "http://127.0.0.1:$HTTP_PORT/v1/types/maps/buckets/b/keys/$1" -H 'Content-Type: application/json' -d "$2"
}

rows_read() {
    curl -fsS "http://127.0.0.1:$HTTP_PORT/metrics" |
        awk '/^ombak_store_rows_(read|scanned)_total / { rows += $2 } END { printf "%d\n", rows }'
}

start_server "$work"
rows=()
for size in 1000 "$members"; do
    for ((first = 0; first < size; first += 1000)); do
        update "$size" '{"update": {"n_counter": 1, "s_set": {"add": ['"$(seq -s , "$first" $((first + 999)))"']}}}'
    done
    before=$(rows_read)
    for member in $(seq 100); do
        update "$size" '{"require": [{"field": "s_set", "contains": '"$member"'}], "update": {"n_counter": 1}}'
    done
    rows+=($((($(rows_read) - before + 50) / 100)))
    echo "with $size members, a conditional update reads ${rows[-1]} rows"
done
stop_server
[ "${rows[0]}" -eq "${rows[1]}" ] || { echo "the number of rows depends on the size of the set" >&2; exit 1; }

export OMBAK
CASES="map-plain map-conditional" "$root/benches/instructions.sh" "$OMBAK" | awk '
    { print; count[NR] = $(NF - 5) }
    END { ratio = count[2] / count[1]; printf "conditional / plain: %.3f (limit: 1.3)\n", ratio; exit (ratio > 1.3) }'
