#!/usr/bin/env bash
# matrix.sh : tries every request and every gRPC method with every permission, granted in every way. It runs matrix.py, matrix_http.py and
# matrix_grpc.py. Each prints the checks that fail, and 'N passed, N failed'.
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
# shellcheck source=../../support/venv.sh
. "$root/tests/support/venv.sh"

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
certificates=$work/certificates
"$here/make_certs.sh" "$certificates"
export OMBAK_SECURITY_FILE=$work/commands OMBAK_TLS_CA_FILE=$certificates/ca.pem
export OMBAK_TLS_CERTIFICATE_FILE=$certificates/server.pem OMBAK_TLS_KEY_FILE=$certificates/server-key.pem

status=0
python3 "$here/matrix.py" --commands >"$work/commands"
OMBAK_HTTPS_LISTEN=127.0.0.1:0 start_server "$work/riak"
python3 "$here/matrix.py" "$PORT" "$root/proto" "$certificates" || status=1
python3 "$here/matrix_http.py" "$HTTP_PORT" "$HTTPS_PORT" "$certificates" || status=1
stop_server

mkdir "$work/stubs"
protos=$(cd "$root/proto" && find atomix ombak -name '*.proto')
# shellcheck disable=SC2086
"$VENV/bin/python" -m grpc_tools.protoc -I "$root/proto" --python_out "$work/stubs" --grpc_python_out "$work/stubs" $protos
"$VENV/bin/python" "$here/matrix_grpc.py" --commands >"$work/commands"
start_server "$work/grpc"
PYTHONPATH=$work/stubs "$VENV/bin/python" "$here/matrix_grpc.py" "$GRPC_PORT" "$certificates" || status=1
stop_server
# The matrix deliberately includes grants on the wrong kind of resource.
ineffective='security_file: line [0-9]*: search\.[a-z]* has no effect on'
expect_no_warnings "$work/riak" "$ineffective" && expect_no_warnings "$work/grpc" "$ineffective" || status=1
exit $status
