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
export OMBAK
parts=${PARTS:-6}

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
    local dir=$work/part-$1; shift
    "$here/reset.sh" "$dir"
    python3 "$here/replay.py" --security "$OMBAK --data-dir $dir/data security {}" --bucket-type "$OMBAK --data-dir $dir/data bucket-type {}" \
        --reset "$here/reset.sh $dir" --pbc "127.0.0.1:$(cat "$dir/port")" \
        --http "127.0.0.1:$(($(cat "$dir/port") + 1))" --https "127.0.0.1:$(($(cat "$dir/port") + 2))" --proto "$here/../../../proto" --certs "$work/certs" "$@" \
        "$dir/scenarios.jsonl"
}

# The system never assigns these ports to others. Each server needs the same ports after a restart.
mapfile -t ports < <(shuf -i 1000-3000 -n "$parts" | sed 's/$/0/')
for ((part = 0; part < parts; part++)); do
    mkdir -p "$work/part-$part"
    echo "${ports[part]}" >"$work/part-$part/port"
    cp -a "$work/first/data" "$work/part-$part/fresh"
    (cd "$here" && cat ${FILES:-commands.jsonl conversations.jsonl http.jsonl}) | awk "NR % $parts == $part" >"$work/part-$part/scenarios.jsonl"
    replay "$part" "$@" >"$work/part-$part/result" 2>&1 &
done
wait

cat "$work"/part-*/result | grep -vE '^[0-9]+ (passed|shown), ' || true
status=0
for ((part = 0; part < parts; part++)); do expect_no_warnings "$work/part-$part" || status=1; done
awk '/^[0-9]+ passed, [0-9]+ failed$/ { passed += $1; failed += $3 } END { print passed + 0 " passed, " failed + 0 " failed"; exit !(passed && !failed) }' \
    "$work"/part-*/result || status=1
exit $status
