#!/usr/bin/env bash
# standby.sh : Basho's unmodified Python and Node clients list a primary and its standby. Each client must read its own
# writes without an error, before and after a promotion.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program
# shellcheck source=tests/suites/clients/python_env.sh
. "$here/python_env.sh"
modules=$base/basho-standby/node_modules
[ -d "$modules/basho-riak-client" ] || npm install --silent --prefix "$base/basho-standby" basho-riak-client@2.4.0

work=$(mktemp -d) pids=
trap 'for SERVER_PID in $pids; do kill_server; done; rm -rf "$work"' EXIT
export OMBAK_ARCHIVE_URL=file://$work/archive
nodes=()
start() { start_server "$work/$1"; pids+=" $SERVER_PID"; nodes+=("$PORT:$HTTP_PORT"); }
start first
OMBAK_STANDBY_OF_ARCHIVE=$OMBAK_ARCHIVE_URL start second
OMBAK_STANDBY_OF_ARCHIVE=$OMBAK_ARCHIVE_URL start third

# Each client promotes the next server while its connections are open.
promote() { echo "$OMBAK --data-dir $work/$1/data promote"; }
CLIENT_MODULES=$modules node --no-deprecation --no-warnings "$here/standby.js" "$(promote second)" "${nodes[@]:0:2}"
"$CLIENT_PYTHON" "$here/standby.py" "$(promote third)" "${nodes[@]:1:2}"
echo "2 passed, 0 failed"
