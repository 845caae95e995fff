#!/usr/bin/env bash
# Controls the datacenters of with.sh. DATACENTER is east or west.
#   control.sh partition                        silently drops all packets between the datacenters
#   control.sh heal                             ends the partition, and waits until the nodes reach each other
#   control.sh address DATACENTER               prints the datacenter's IP address
#   control.sh run DATACENTER COMMAND...        runs a command there, with Ombak's settings for the local node
#   control.sh node DATACENTER ACTION [ARG...]  runs ../node.sh for the datacenter's node
#   control.sh cql DATACENTER STATEMENT         executes a statement on that node
set -euo pipefail
# shellcheck source=tests/cassandra/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../common.sh"
usage() { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
[ -n "${WAN_DIR:-}" ] || die "control.sh works only in a command that with.sh has started"

# Sets the hardware address to which a datacenter sends its packets for the other one.
send_to() { # NODE LAST_DIGIT
    nsenter "--net=$CASSANDRA_NAMESPACES$1" ip neighbour replace "$(address $((3 - $1)))" lladdr "02:00:00:00:00:0$2" dev wan
}

case ${1:-}:${2:-} in
    partition: | heal:) ;;
    *:east) i=1 ;;
    *:west) i=2 ;;
    *) usage ;;
esac
case $1 in
    partition) send_to 1 0; send_to 2 0 ;;
    heal)
        send_to 1 2; send_to 2 1
        # The keyspace system_traces has two replicas, and 5 is the consistency level ALL.
        for i in 1 2; do
            until why=$(cql_ok "$(address $i)" 5 "SELECT * FROM system_traces.sessions"); do
                [ $SECONDS -lt "$WAIT_S" ] || die "node $i did not reach the other node within $WAIT_S s: $why"
                sleep 0.5
            done
        done ;;
    address) address "$i" ;;
    run)
        export OMBAK_STORE=cassandra OMBAK_CASSANDRA_DATACENTER=$2 OMBAK_CASSANDRA_CONTACT_POINTS=$NET.$i:$CQL_PORT
        export OMBAK_CASSANDRA_REPLICATION=${OMBAK_CASSANDRA_REPLICATION-"'east': 1, 'west': 1"}
        exec nsenter "--net=$CASSANDRA_NAMESPACES$i" "${@:3}" ;;
    node) exec "$HERE/node.sh" "$3" "$i" "$WAN_DIR" "${@:4}" ;;
    cql) why=$(cql_ok "$(address "$i")" 1 "$3") || die "$3: $why" ;;
    *) usage ;;
esac
