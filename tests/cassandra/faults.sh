#!/usr/bin/env bash
# faults.sh [FILTER...] : runs the tests in faults/, or those whose names have a FILTER. They get namespaces of their own, so they do
# not touch the machine's network, and all their processes end with them. They need Linux, `ip`, `faketime`, Java, Maven,
# Node and Python 2.7 or 3.6. The benchmark `gaps` runs only if a FILTER names it.
#   OMBAK_FAULT_ROUNDS      how often each fault is played (default: 1)
#   OMBAK_EARLIER_PROGRAM   the absolute path of an earlier release's program, for the rolling upgrade
set -euo pipefail
PATH=$PATH:/usr/sbin
# shellcheck source=tests/cassandra/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

# Cargo starts the test through this branch.
if [ "${1:-}" = --inside ]; then
    # `ip netns` and libfaketime keep files there.
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /dev/shm
    ip link set dev lo up
    # This shell is the first process of its namespace, and collects the nodes that end.
    "${@:2}"
    exit
fi

cd "$HERE/../.."
apart=(unshare --map-root-user --net --pid --fork --kill-child --mount-proc)
if ! why=$("${apart[@]}" ip link add name one type veth peer name other 2>&1); then
    die "these tests need the program ip, and a user who may make user and network namespaces: $why"
fi
if [ $# = 0 ]; then
    set -- --skip gaps::
    if [ -z "${OMBAK_EARLIER_PROGRAM:-}" ]; then
        echo "skipped: the upgrade, since OMBAK_EARLIER_PROGRAM names no program"
        set -- "$@" --skip servers_of_an_earlier_release_are_upgraded
    fi
fi
CASSANDRA_FAULTS_DIR=$(mktemp -d)
export CASSANDRA_FAULTS_DIR
class_path "$CASSANDRA_FAULTS_DIR"
# Basho's clients cannot be downloaded inside the namespaces.
# shellcheck source=tests/suites/clients/python_env.sh
. tests/suites/clients/python_env.sh
export CLIENT_PYTHON CLIENT_MODULES=$base/basho-standby/node_modules
[ -d "$CLIENT_MODULES/basho-riak-client" ] || npm install --silent --prefix "$base/basho-standby" basho-riak-client@2.4.0
flock examples/java mvn -B -q -f examples/java/pom.xml dependency:copy-dependencies "-DoutputDirectory=$CASSANDRA_FAULTS_DIR/jars"
export TEST_RUNNER="${apart[*]} tests/cassandra/faults.sh --inside"
if tests/support/cargo_test.sh --test cassandra_faults -- --show-output --test-threads 1 "$@"; then
    rm -rf "$CASSANDRA_FAULTS_DIR"
else
    die "the logs of the nodes and the servers are in $CASSANDRA_FAULTS_DIR"
fi
