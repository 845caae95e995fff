#!/usr/bin/env bash
# python.sh : tests a user profile with the unmodified PyPI package "riak" 2.7.0. The script starts a server, and profile_map.py writes and
# changes the profile. Then the script kills the server with SIGKILL and starts it again on the same data. profile_map.py must read the
# same values, and can go on. Each part prints 'N passed, N failed'. The exit code is 0 only if nothing failed.
#   OMBAK   the program (default: target/release/ombak)
# python_env.sh describes where the client is installed, and which Python runs it.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
# shellcheck source=python_env.sh
. "$here/python_env.sh"

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

start_server "$work"
"$CLIENT_PYTHON" "$here/profile_map.py" 127.0.0.1 "$PORT" build "$work/state"
kill_server
start_server "$work"
"$CLIENT_PYTHON" "$here/profile_map.py" 127.0.0.1 "$PORT" check "$work/state"
stop_server
expect_no_warnings "$work"
