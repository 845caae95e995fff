#!/usr/bin/env bash
# run.sh : tests maps with a standard gRPC client: Python's grpcio, with stubs made from proto/. It checks the operations and their errors.
# Then it runs the examples of docs/operating/atomix.md. The script starts the server, and prints 'N passed, N failed' for both parts. The exit code
# is 0 only if nothing failed.
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program

# shellcheck source=../../support/venv.sh
if ! . "$root/tests/support/venv.sh"; then
    echo "grpcio and grpcio-tools cannot be installed"
    exit 1
fi
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
mkdir "$work/stubs"
protos=$(cd "$root/proto" && find atomix -name '*.proto')
# shellcheck disable=SC2086
"$VENV/bin/python" -m grpc_tools.protoc -I "$root/proto" --python_out "$work/stubs" --grpc_python_out "$work/stubs" $protos

start_server "$work"
PYTHONPATH=$work/stubs "$VENV/bin/python" "$here/acceptance.py" "127.0.0.1:$GRPC_PORT"

# This runs the examples of docs/operating/atomix.md. grpcurl.py replaces grpcurl. tests/server/documents.rs runs the commands of
# `ombak`.
grpcurl() { "$VENV/bin/python" "$here/grpcurl.py" "$@"; }
ombak() { :; }
examples=$(awk '/^```$/ { take = 0 } take; /^```sh$/ { take = 1 }' "$root/docs/operating/atomix.md")
eval "${examples//127.0.0.1:5678/127.0.0.1:$GRPC_PORT}" >"$work/examples"
examples=$(grep '^grpcurl ' "$root/README.md")
eval "${examples//127.0.0.1:5678/127.0.0.1:$GRPC_PORT}" >>"$work/examples"
stop_server
expect_no_warnings "$work"
passed=0 failed=0
for wanted in '"value": "YmFy"' '"value": "YmF6"' '"value": "aGk="' '"SERVING"'; do
    if grep -qF "$wanted" "$work/examples"; then
        passed=$((passed + 1))
    else
        echo "FAIL the examples did not print $wanted"
        failed=$((failed + 1))
    fi
done
echo "examples: $passed passed, $failed failed"
[ "$failed" = 0 ]
