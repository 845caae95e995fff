#!/usr/bin/env bash
# run.sh [OPTION...] : replays commands and conversations that were recorded with Riak KV 3.2.0. Each scenario has a server without users.
# The script prints the scenarios that fail, and 'N passed, N failed'. It passes options to the replayer: --filter '^grant' -v
#   OMBAK   the program (default: target/release/ombak)
#   PARTS   number of servers at the same time (default: 6); most of the time, they wait before they answer a wrong login
#   FILES   recorded files (default: commands, and conversations over Riak's protocol and HTTP)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../../support/server.sh
. "$here/../../support/server.sh"
need_program
# Riak 3.2 has no search.
export OMBAK_SEARCH=false
need_tools python3 openssl ps
OMBAK=$(realpath "$OMBAK")
export OMBAK
parts=${PARTS:-6}
cd "$here"
read -ra files <<<"${FILES:-commands.jsonl conversations.jsonl http.jsonl}"
[[ " $* " != *" --list "* ]] || exec python3 replay.py "$@" "${files[@]}"
total=$(python3 replay.py --list "$@" "${files[@]}" | wc -l)
[ "$total" -gt 0 ] || { echo "no scenario matches" >&2; exit 2; }

work=$(mktemp -d)
stop() {
    local part
    for part in "$work"/part-*/; do "$here/reset.sh" "$part" stop; done
    rm -rf "$work"
}
trap stop EXIT

"$here/make_certs.sh" "$work/certs"
export OMBAK_TLS_CERTIFICATE_FILE=$work/certs/server.pem OMBAK_TLS_KEY_FILE=$work/certs/server-key.pem OMBAK_TLS_CA_FILE=$work/certs/ca.pem

# This makes the data that every server starts with: bucket types.
start_server "$work/first"
"$here/../clients/setup-types.sh" "$OMBAK" "$work/first/data"
stop_server

# Replays one part of the scenarios after another, with its own server.
replay() { # PART OPTION...
    local part=$1 dir=$work/part-$1 addresses; shift
    "$here/reset.sh" "$dir" >"$dir/addresses"
    mapfile -t addresses <"$dir/addresses"
    python3 "$here/replay.py" --security "$OMBAK --data-dir $dir/data security {}" --bucket-type "$OMBAK --data-dir $dir/data bucket-type {}" \
        --reset "$here/reset.sh $dir" "${addresses[@]}" --proto "$here/../../../proto" --certs "$work/certs" --part "$part" "$parts" \
        "$@" "${files[@]}"
}

pids=()
for ((part = 0; part < parts; part++)); do
    mkdir -p "$work/part-$part"
    cp -a "$work/first/data" "$work/part-$part/fresh"
    replay "$part" "$@" >"$work/part-$part/result" 2>&1 &
    pids+=($!)
done

status=0
for ((part = 0; part < parts; part++)); do
    wait "${pids[part]}" || { echo "part $part ended with $?"; status=1; }
    sed -E '/^[0-9]+ passed, /d' "$work/part-$part/result"
    expect_no_warnings "$work/part-$part" || status=1
done
# A scenario without a result has failed.
passed=$(awk '/^[0-9]+ passed, [0-9]+ failed$/ { passed += $1 } END { print passed + 0 }' "$work"/part-*/result)
echo "$passed passed, $((total - passed)) failed"
[ "$passed" = "$total" ] || status=1
exit $status
