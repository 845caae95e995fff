#!/usr/bin/env bash
# suites.sh : tries every TLS version and cipher suite of OpenSSL on every listener, and compares the accepted ones with the list below.
# First it tries them on a server of OpenSSL that accepts them all, to show that it can find them. The script prints 'N passed, N failed'.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=../../support/server.sh
. "$here/../../support/server.sh"
need_program
need_tools openssl python3

# The allowed suites: those of TLS 1.3, and those of TLS 1.2 for a certificate with an RSA key and with an ECDSA key.
TLS_1_3="TLS_AES_128_GCM_SHA256 TLS_AES_256_GCM_SHA384 TLS_CHACHA20_POLY1305_SHA256"
RSA="ECDHE-RSA-AES128-GCM-SHA256 ECDHE-RSA-AES256-GCM-SHA384 ECDHE-RSA-CHACHA20-POLY1305 DHE-RSA-AES128-GCM-SHA256
    DHE-RSA-AES256-GCM-SHA384 DHE-RSA-AES128-SHA256 DHE-RSA-AES256-SHA256"
ECDSA="ECDHE-ECDSA-AES128-GCM-SHA256 ECDHE-ECDSA-AES256-GCM-SHA384 ECDHE-ECDSA-CHACHA20-POLY1305"
# All suites, and all that a server can accept if it has both kinds of certificates but no shared keys.
ALL='ALL:COMPLEMENTOFALL:@SECLEVEL=0'
KEYLESS="$ALL:!PSK:!SRP:!aDSS"

work=$(mktemp -d)
openssl_pid= relay_pid=
trap 'kill_server; kill $openssl_pid $relay_pid 2>/dev/null || true; rm -rf "$work"' EXIT
"$here/make_certs.sh" "$work/certificates"

# Prints PROTOCOL:SUITE for each suite that a server accepts.
accepted() { # PORT
    local protocol suite
    for protocol in tls1 tls1_1 tls1_2; do
        for suite in $(openssl ciphers "$ALL" | tr : ' '); do
            case $suite in TLS_*) continue ;; esac
            echo "-$protocol -cipher $suite:@SECLEVEL=0 $protocol:$suite"
        done
    done >"$work/attempts"
    for suite in $TLS_1_3 TLS_AES_128_CCM_SHA256 TLS_AES_128_CCM_8_SHA256; do
        echo "-tls1_3 -ciphersuites $suite tls1_3:$suite"
    done >>"$work/attempts"
    # Each attempt is a process, so only two run at the same time. Reading the system's authorities would take most of its time.
    PORT=$1 xargs -P 2 -L 1 bash -c '
        openssl s_client -no-CAfile -no-CApath -no-CAstore -connect "127.0.0.1:$PORT" "$0" "$1" "$2" </dev/null 2>/dev/null |
            grep -q "^New, .* Cipher is [^(]" && echo "$3" || true' \
        <"$work/attempts" | sort
}

passed=0 failed=0
check() { # WHAT WANTED FOUND
    if [ "$2" = "$3" ]; then
        echo "ok   $1: $(wc -w <<<"$3") suites"
        passed=$((passed + 1))
    else
        echo "FAIL $1: wanted (<) and found (>):"
        diff <(tr ' ' '\n' <<<"$2") <(tr ' ' '\n' <<<"$3") || true
        failed=$((failed + 1))
    fi
}
sorted() { tr -s ' \n' '\n\n' | grep . | sort | xargs; }

cd "$work/certificates"
openssl s_server -accept 127.0.0.1:0 -cert server.pem -key server-key.pem -dcert ec.pem -dkey ec-key.pem -cipher "$ALL" \
    -naccept 100000 -www >"$work/openssl" 2>&1 &
openssl_pid=$!
wait_for_line "$openssl_pid" "$work/openssl" '^ACCEPT '
port=$(sed -n 's/^ACCEPT .*://p' "$work/openssl")
everything=$(for protocol in tls1 tls1_1 tls1_2 tls1_3; do openssl ciphers -s "-$protocol" "$KEYLESS" | tr : '\n' | sed "s/^/$protocol:/"; done)
check "a server of OpenSSL that accepts everything" "$(sorted <<<"$everything")" "$(accepted "$port" | sorted)"
kill "$openssl_pid"
openssl_pid=

# Some systems remove suites from OpenSSL, usually those with DHE. No server on such a system can accept them.
removed=
for suite in $RSA $ECDSA; do
    openssl ciphers "$suite" >/dev/null 2>&1 || removed+=" $suite"
done
[ -z "$removed" ] || echo "skipped: $(wc -w <<<"$removed") cipher suites, which the OpenSSL of this system does not have:$removed"
list() {
    { printf 'tls1_3:%s\n' $TLS_1_3; for suite in $1; do [[ $removed == *" $suite"* ]] || echo "tls1_2:$suite"; done; } | sorted
}
# Riak's protocol accepts RpbStartTls only if security is enabled.
printf '%s\n' 'add-user a' 'add-source a 127.0.0.0/8 trust' enable >"$work/commands"
export OMBAK_SECURITY_FILE=$work/commands OMBAK_HTTPS_LISTEN=127.0.0.1:0
for kind in RSA:server ECDSA:ec; do
    certificate=${kind#*:}
    OMBAK_TLS_CERTIFICATE_FILE=$PWD/$certificate.pem OMBAK_TLS_KEY_FILE=$PWD/$certificate-key.pem start_server "$work/$certificate"
    # Otherwise the port of the last relay could still be read there.
    : >"$work/relay"
    python3 "$here/starttls.py" "$PORT" >"$work/relay" &
    relay_pid=$!
    wait_for_line "$relay_pid" "$work/relay" .
    relay_port=$(cat "$work/relay")
    suites=${kind%:*}
    for door in "$PORT Riak's protocol, TLS first" "$relay_port Riak's protocol, RpbStartTls" "$HTTPS_PORT HTTPS" "$GRPC_PORT gRPC"; do
        check "${door#* }, $suites" "$(list "${!suites}")" "$(accepted "${door%% *}" | sorted)"
    done
    kill "$relay_pid"
    stop_server
    expect_no_warnings "$work/$certificate"
done
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
