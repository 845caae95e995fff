#!/usr/bin/env bash
# haproxy.sh : runs the configurations of docs/operating/running.md on loopback, and logs in through HAProxy. Only addresses and paths change.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
PATH=$PATH:/usr/sbin
need_program
need_tools haproxy curl openssl python3

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.10 \
    -keyout "$work/server-key.pem" -out "$work/server.pem" 2>/dev/null
cp "$work/server.pem" "$work/ca.pem"
cat "$work/server.pem" "$work/server-key.pem" >"$work/proxy.pem"
cat >"$work/commands" <<END
add-user ops password=right
add-user app password=right
add-source all 0.0.0.0/0 password
add-source all 127.0.0.0/24 trust
grant atomix.backup on any to all
enable --check
END
export OMBAK_SECURITY_FILE=$work/commands OMBAK_HTTPS_LISTEN=127.0.0.1:0 OMBAK_ACCESS_LOG=true OMBAK_PASSWORD_HASH=argon2id

for mode in http tcp; do
    python3 "$here/haproxy.py" "$work" $mode >"$work/ombak.toml"
    start_server "$work/$mode" --config "$work/ombak.toml"
    python3 "$here/haproxy.py" "$work" $mode "$PORT" "$HTTP_PORT" "$HTTPS_PORT" "$GRPC_PORT"
    stop_server
    expect_no_warnings "$work/$mode"
done
