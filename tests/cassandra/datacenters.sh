#!/usr/bin/env bash
# datacenters.sh : tests users and grants over two datacenters, with a node and a server in each. It starts the nodes itself, and
# prints 'N passed, 0 failed'.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../support/server.sh"
need_program

work=$(mktemp -d)
servers=()
stop_servers() {
    for SERVER_PID in "${servers[@]}"; do kill_server; done
    servers=()
}
trap 'stop_servers; "$here/stop.sh" "$work"; rm -rf "$work"' EXIT
nodes=$(CASSANDRA_DATACENTERS=east,west "$here/start.sh" 2 "$work")

passed=0
pass() { echo "ok   $mode: $1"; passed=$((passed + 1)); }
fail() { echo "FAIL $mode: $1"; exit 1; }
security() { OMBAK_CASSANDRA_DATACENTER=$1 "$OMBAK" --data-dir "$work/$mode-$1" security "${@:2}"; } # DATACENTER ARGUMENT...

# Waits until both servers print so many lines that match a pattern.
both_show() { # WHAT COUNT PATTERN ARGUMENT...
    local datacenter end=$((SECONDS + 60))
    for datacenter in east west; do
        until [ "$(security $datacenter "${@:4}" | grep -c "$3")" = "$2" ]; do
            [ $SECONDS -lt $end ] || { security $datacenter "${@:4}"; fail "$1, in $datacenter"; }
            sleep 0.2
        done
    done
    pass "$1"
}

# Runs a command in both datacenters at the same time. @ stands for the name of the datacenter.
in_both() { # ARGUMENT...
    security east "${@//@/east}" >/dev/null &
    security west "${@//@/west}" >/dev/null || fail "$* in west"
    wait $! || fail "$* in east"
}

for mode in each local; do
    export OMBAK_STORE=cassandra OMBAK_CASSANDRA_CONTACT_POINTS=$nodes OMBAK_CASSANDRA_KEYSPACE=in_$mode
    export OMBAK_CASSANDRA_DATACENTERS=$mode OMBAK_CASSANDRA_REPLICATION="'east': 1, 'west': 1" OMBAK_HTTP_LISTEN=off
    for datacenter in east west; do
        log=$work/$mode-$datacenter.log
        OMBAK_CASSANDRA_DATACENTER=$datacenter "$OMBAK" --data-dir "$work/$mode-$datacenter" serve --pbc 127.0.0.1:0 >"$log" 2>&1 &
        servers+=($!)
        wait_for_line $! "$log" '^data in '
    done

    # A later change would bring a server what it has missed. So each pair is checked before the next.
    for round in $(seq 5); do
        in_both add-user "user-@-$round"
        both_show "users that are added at the same time" $((round * 2)) user- print-users
        in_both grant riak_kv.get on default @ to "user-east-$round"
        # Each is listed as the user's own, and among all that the user has.
        both_show "grants at the same time" 4 riak_kv.get print-grants "user-east-$round"
        in_both revoke riak_kv.get on default @ from "user-east-$round"
        both_show "revocations at the same time" 0 riak_kv.get print-grants "user-east-$round"
    done

    "$here/node.sh" stop 2 "$work"
    ! security east add-user alone >/dev/null 2>&1 || fail "one datacenter has changed the users alone"
    "$here/node.sh" cont 2 "$work"
    pass "one datacenter cannot change the users alone"
    stop_servers
done
echo "$passed passed, 0 failed"
