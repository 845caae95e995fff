#!/usr/bin/env bash
# deadlines.sh [SECONDS] : the unmodified Python client creates a map with a deadline, and updates another field. The map must expire on time
# on its first server, on a server that was restored from a dump, and on a promoted standby. Under tests/cassandra/with.sh, these three
# servers use Cassandra.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program
# shellcheck source=tests/suites/clients/python_env.sh
. "$here/python_env.sh"

work=$(mktemp -d) pids=
trap 'for SERVER_PID in $pids; do kill_server; done; rm -rf "$work"' EXIT
start() { start_server "$work/$1"; pids+=" $SERVER_PID"; }
ombak() { "$OMBAK" --data-dir "$work/$1/data" "${@:2}"; }
types='{"logins": {"datatype": "map", "expire_at_field": "expires_register"}}'

OMBAK_BUCKET_TYPES=$types OMBAK_STORE=embedded OMBAK_ARCHIVE_URL=file://$work/archive start primary
primary=$PORT
OMBAK_STANDBY_OF_ARCHIVE=file://$work/archive OMBAK_STANDBY_WITHOUT_ATOMIX_MAPS=true start standby
standby=$PORT
OMBAK_BUCKET_TYPES=$types start first
first=$PORT

seconds=12
[ "${OMBAK_STORE:-}" != cassandra ] || seconds=60
seconds=${1:-$seconds}
deadline=$(($(date +%s) + seconds))
"$CLIENT_PYTHON" "$here/deadlines.py" create "$deadline" "$first" "$primary"
ombak first backup --to "$work/dump"
mkdir "$work/restored"
OMBAK_CASSANDRA_KEYSPACE=$(keyspace_of "$work/restored") ombak restored restore --from "$work/dump"
start restored
ombak standby promote --lossless
"$CLIENT_PYTHON" "$here/deadlines.py" check "$deadline" "$first" "$PORT" "$standby" || {
    # The deadline passed before the servers were ready.
    [ $? = 75 ] && [ $# = 0 ] && "$0" $((seconds * 5))
}
