#!/usr/bin/env bash
# login.sh : tests TLS, certificates and passwords between a server and Cassandra. Run it with tests/cassandra/with.sh. It
# prints 'N passed, N failed'.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../support/server.sh
. "$here/../support/server.sh"
need_program
: "${CASSANDRA_CERTIFICATES:?run it with tests/cassandra/with.sh}"

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
passed=0 failed=0
result() { # NAME STATUS
    if [ "$2" = 0 ]; then echo "ok   $1"; passed=$((passed + 1)); else echo "FAIL $1"; failed=$((failed + 1)); fi
}

export OMBAK_CASSANDRA_TLS_CA_FILE=$CASSANDRA_CERTIFICATES/ca.pem
export OMBAK_CASSANDRA_TLS_CERTIFICATE_FILE=$CASSANDRA_CERTIFICATES/server.pem
export OMBAK_CASSANDRA_TLS_KEY_FILE=$CASSANDRA_CERTIFICATES/server-key.pem
start_server "$work/right"
OMBAK_PBC_LISTEN=127.0.0.1:$PORT "$OMBAK" put b k value
stored=$(OMBAK_PBC_LISTEN=127.0.0.1:$PORT "$OMBAK" get b k)
stop_server
grep -q '"value": "value"' <<<"$stored" && status=0 || status=1
result "a server with a password and a certificate" $status

# Starts a server with one wrong setting. It must print TEXT and exit.
refused() { # NAME TEXT VARIABLE=VALUE...
    local name=$1 text=$2; shift 2
    if timeout 120 env "$@" "$OMBAK" --data-dir "$work/wrong" serve --pbc 127.0.0.1:0 >"$work/out" 2>&1; then
        result "$name" 1
    elif grep -q "$text" "$work/out"; then
        result "$name" 0
    else
        cat "$work/out"
        result "$name" 1
    fi
}
printf wrong >"$work/password"
export OMBAK_HTTP_LISTEN=off
refused "a wrong password" "incorrect" "OMBAK_CASSANDRA_PASSWORD_FILE=$work/password"
refused "no password" "requires a password" -u OMBAK_CASSANDRA_PASSWORD_FILE -u OMBAK_CASSANDRA_USERNAME
refused "an authority that did not sign for the node" "certificate verify failed" "OMBAK_CASSANDRA_TLS_CA_FILE=$CASSANDRA_CERTIFICATES/stranger.pem"
# With TLS 1.3 the node refuses this after the handshake, and its reason may be lost.
refused "no certificate of its own" "cannot connect to the Cassandra cluster" -u OMBAK_CASSANDRA_TLS_CERTIFICATE_FILE -u OMBAK_CASSANDRA_TLS_KEY_FILE
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
