#!/bin/sh
# python_suite.sh HOST PORT [PATTERN...] : runs the tests in the PyPI package "riak" 2.7.0 over Riak's protocol. If CLIENTS_HTTP_PORT is
# set, they use HTTP on that port. python_env.sh installs the package. The time limit is CLIENTS_TIMEOUT seconds (900).
# The last line is 'N passed, N failed, N skipped'. The exit code is 0 only if no test failed.
set -eu
[ $# -ge 2 ] || { sed -n 2,4p "$0"; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
. "$here/python_env.sh"
cd "$base"
exec timeout -k 5 "${CLIENTS_TIMEOUT:-900}" "$CLIENT_PYTHON" "$here/python_suite.py" "$@"
