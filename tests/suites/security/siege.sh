#!/usr/bin/env bash
# siege.sh : measures a server while two thousand connections never finish their handshake or login, and a hundred clients guess a password.
# It prints the times of honest requests and logins, and the server's memory. It takes two minutes, and needs a machine without other work.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../../support/server.sh
. "$here/../../support/server.sh"
need_program
ulimit -n 4096

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
certificates=$work/certificates
"$here/make_certs.sh" "$certificates"
printf '%s\n' 'add-user pass password=secret' 'add-source all 127.0.0.0/8 password' enable >"$work/commands"
export OMBAK_SECURITY_FILE=$work/commands OMBAK_TLS_CERTIFICATE_FILE=$certificates/server.pem OMBAK_TLS_KEY_FILE=$certificates/server-key.pem
export OMBAK_HTTPS_LISTEN=127.0.0.1:0
start_server "$work"
python3 "$here/siege.py" "$PORT" "$HTTPS_PORT" "$SERVER_PID" "$certificates"
stop_server
