#!/usr/bin/env bash
# with.sh COMMAND [ARGUMENT...] : runs a command beside two Cassandra datacenters, east and west, with one node each and a
# round-trip time of 50 ms between them. The command reaches both without delay, and controls them with control.sh.
# Everything runs in new namespaces, so the machine's network is not changed and all processes end with the command.
# The command can keep files in $WAN_DIR, which is deleted if it succeeds. This needs Linux, `ip`, Python 3, Java and Maven.
set -euo pipefail
PATH=$PATH:/usr/sbin
# shellcheck source=tests/cassandra/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../common.sh"
[ $# -gt 0 ] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }

if [ "$1" != --inside ]; then
    isolated=(unshare --map-root-user --net --pid --fork --kill-child --mount-proc)
    if ! why=$("${isolated[@]}" ip link add name one type veth peer name other 2>&1); then
        die "this needs the program ip, and permission to create user and network namespaces: $why"
    fi
    command -v python3 >/dev/null || die "python3 is not installed"
    WAN_DIR=$(mktemp -d)
    export WAN_DIR
    class_path "$WAN_DIR"
    "${isolated[@]}" "$HERE/wan/with.sh" --inside "$@" || die "the logs of the nodes and the servers are in $WAN_DIR"
    rm -rf "$WAN_DIR"
    exit
fi

[ $$ = 1 ] || die "--inside is only for this script's own use"
export CASSANDRA_NET=10.78.0 CASSANDRA_NAMESPACES=/run/netns/datacenter CASSANDRA_DATACENTERS=east,west
export CASSANDRA_JVM_FLAGS=${CASSANDRA_JVM_FLAGS--XX:TieredStopAtLevel=1 -Dcassandra.test.flush_local_schema_changes=false}
# `ip netns` keeps its files there.
mount -t tmpfs tmpfs /run
ip link set dev lo up
ip address add "$CASSANDRA_NET.100/32" dev lo
# Each datacenter has two links to this namespace: `lan` for clients, and `wan`, which delay.py joins to the other `wan`.
for i in 1 2; do
    ip netns add "datacenter$i"
    for link in lan wan; do
        ip link add name "$link$i" up type veth peer name $link address "02:00:00:00:00:0$i" netns "datacenter$i"
    done
    nsenter "--net=$CASSANDRA_NAMESPACES$i" ip -batch - <<END
link set dev lo up
link set dev lan up
link set dev wan up
address add $CASSANDRA_NET.$i/24 dev lan
route add $CASSANDRA_NET.$((3 - i)) dev wan
END
    ip route add "$CASSANDRA_NET.$i" dev "lan$i"
done
python3 "$HERE/wan/delay.py" 25 wan1 wan2 &
"$HERE/start.sh" 2 "$WAN_DIR" >/dev/null
"$HERE/wan/control.sh" heal
# This shell is the first process of its namespace, and must stay to reap orphans.
"${@:2}"
exit
