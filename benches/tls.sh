#!/usr/bin/env bash
# tls.sh [ROUNDS [SECONDS]] : measures the cost of TLS. The script prints the server's CPU time for a handshake, and that of `openssl
# s_server` with the same key. Then it prints requests per second on 64 connections with TLS and without. Default: 5 rounds of 3 seconds.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
rounds=${1:-5} seconds=${2:-3}
# shellcheck source=../tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
need_tools openssl ss

work=$(mktemp -d)
openssl_pid=
trap 'kill_server; [ -z "$openssl_pid" ] || kill "$openssl_pid"; rm -rf "$work"' EXIT
cd "$work"
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout key.pem -out cert.pem 2>/dev/null
export OMBAK_TLS_CERTIFICATE_FILE=$work/cert.pem OMBAK_TLS_KEY_FILE=$work/key.pem
start_server "$work/server"

openssl s_server -accept 0 -cert cert.pem -key key.pem -no_ticket -num_tickets 0 -no_cache -quiet >/dev/null 2>&1 < <(sleep infinity) &
openssl_pid=$!
until openssl_port=$(ss -ltnp | sed -n "s/.*:\([0-9]*\) .*pid=$openssl_pid,.*/\1/p" | head -1) && [ -n "$openssl_port" ]; do
    kill -0 "$openssl_pid"
    sleep 0.05
done

ticks() { awk '{ print $14 + $15 }' "/proc/$1/stat"; }
# Prints the CPU time of the server for a handshake, in microseconds.
cost() { # PID PORT OPTION...
    local pid=$1 port=$2 before count; shift 2
    before=$(ticks "$pid")
    count=$(openssl s_time -connect "127.0.0.1:$port" -new -time "$seconds" "$@" 2>/dev/null | sed -n 's/^\([0-9]*\) connections in [0-9.]* *real.*/\1/p')
    echo $((($(ticks "$pid") - before) * 1000000 / $(getconf CLK_TCK) / count))
}
median() { sort -n | sed -n "$(((rounds + 1) / 2))p"; }

for version in "TLS 1.3:-tls1_3" "TLS 1.2:-tls1_2 -cipher ECDHE-RSA-AES128-GCM-SHA256"; do
    : >ours; : >theirs
    for ((round = 0; round < rounds; round++)); do
        # shellcheck disable=SC2086
        cost "$SERVER_PID" "$PORT" ${version#*:} >>ours
        # shellcheck disable=SC2086
        cost "$openssl_pid" "$openssl_port" ${version#*:} >>theirs
    done
    echo "${version%%:*}: a handshake takes $(median <ours) us of Ombak's processor time, and $(median <theirs) us of that of openssl s_server"
done

rate() { # OPTION...
    "$OMBAK" bench counter --host "localhost:$PORT" --connections 64 --seconds "$seconds" --json "$@" |
        python3 -c 'import json, sys; run = json.load(sys.stdin); print(round(run["requests"] / run["seconds"]))'
}
: >ours; : >theirs
for ((round = 0; round < rounds; round++)); do
    rate >>theirs
    rate --tls-ca "$work/cert.pem" >>ours
done
echo "counter updates a second on 64 connections: $(median <ours) over TLS 1.3, $(median <theirs) without"
stop_server
