#!/usr/bin/env bash
# with.sh COMMAND [ARGUMENT...] : runs a test whose servers store objects in Cassandra, for example
#   tests/cassandra/with.sh cargo test --test cassandra
#   tests/cassandra/with.sh tests/suites/transcripts/run.sh kv
# It starts a node, unless OMBAK_CASSANDRA_CONTACT_POINTS names a cluster.
set -euo pipefail
# shellcheck source=node_for_tests.sh
. "$(dirname "${BASH_SOURCE[0]}")/node_for_tests.sh"
work=$(mktemp -d)
trap 'stop_cassandra; rm -rf "$work"' EXIT
start_cassandra "$work/cassandra"
"$@"
