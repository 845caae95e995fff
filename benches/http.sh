#!/usr/bin/env bash
# http.sh [-n ROUNDS] [-s SECONDS] : compares gets and puts of 1 KiB over HTTP with the same over Riak's protocol. Both use 64 open
# connections and take turns. The script prints the server's CPU time for a request, the requests per second, and their ratios, as medians
# of the rounds. Then it compares gets over HTTPS with a password with gets over HTTP, and nginx, which serves a file of the same size, with
# itself. TLS costs the client as much as the server. Last, the script measures the server's memory while 1,000 clients ask for 1 MiB and do not
# read it.
#   -n  rounds (default 5)      -s  seconds for each in a round (default 5)      OMBAK  the program (default: target/release/ombak)
# The script installs wrk and nginx if they are missing.
set -euo pipefail
shopt -s inherit_errexit
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
rounds=5 seconds=5
while getopts n:s: option; do
    case $option in
        n) rounds=$OPTARG ;;
        s) seconds=$OPTARG ;;
        *) sed -n 2,7p "$0" >&2; exit 2 ;;
    esac
done
# shellcheck source=../tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
if ! { command -v wrk && command -v nginx; } >/dev/null; then
    sudo=
    [ "$(id -u)" = 0 ] || sudo=sudo
    # The package of nginx has a service. With this run level it does not start.
    $sudo apt-get update >/dev/null && $sudo env RUNLEVEL=1 apt-get install -y --no-install-recommends wrk nginx-light >/dev/null
fi

work=$(mktemp -d)
trap 'kill_server; stop_nginx; rm -rf "$work"' EXIT
start_server "$work"
cat >"$work/get.lua" <<'LUA'
request = function() return wrk.format("GET", "/buckets/web/keys/" .. math.random(1000)) end
LUA
cat >"$work/put.lua" <<'LUA'
wrk.headers["Content-Type"] = "application/octet-stream"
wrk.body = string.rep("v", 1024)
n = 0
request = function() n = n + 1; return wrk.format("PUT", "/buckets/web/keys/" .. n % 1000 + 1) end
LUA

# Serves the file k of 1 KiB, with the certificate of the other server.
start_nginx() {
    mkdir -p "$work/files"
    head -c 1024 /dev/zero >"$work/files/k"
    # It cannot choose free ports by itself.
    nginx_port=$((20000 + RANDOM % 10000 * 2))
    cat >"$work/nginx.conf" <<NGINX
worker_processes auto;
pid $work/nginx.pid;
error_log $work/nginx.log;
events { worker_connections 1024; }
http {
    access_log off;
    keepalive_requests 100000000;
    open_file_cache max=10;
    root $work/files;
    server { listen 127.0.0.1:$nginx_port; }
    server {
        listen 127.0.0.1:$((nginx_port + 1)) ssl;
        ssl_certificate $work/certs/server.pem;
        ssl_certificate_key $work/certs/server-key.pem;
        ssl_protocols TLSv1.3;
    }
}
NGINX
    # Its workers have another user.
    chmod -R a+rX "$work"
    nginx -c "$work/nginx.conf"
}
stop_nginx() { [ ! -f "$work/nginx.pid" ] || nginx -c "$work/nginx.conf" -s stop 2>/dev/null; }

# The CPU time that the server has used, in ticks.
ticks() { awk '{ print $14 + $15 }' "/proc/$SERVER_PID/stat"; }
# Prints the CPU time per request in microseconds, and the requests per second.
measure() { # door operation
    local before requests took
    before=$(ticks)
    if [ "$1" = http ]; then
        wrk -t 2 -c 64 -d "${seconds}s" -s "$work/$2.lua" "http://127.0.0.1:$HTTP_PORT" >"$work/wrk"
        if grep 'Non-2xx' "$work/wrk" >&2; then return 1; fi
        requests=$(sed -nE 's/^ *([0-9]+) requests in.*/\1/p' "$work/wrk")
    else
        "$OMBAK" bench "$2" --host "127.0.0.1:$PORT" --connections 64 --keys 1000 --filled --warm-up-ms 0 --seconds "$seconds" --json >"$work/bench"
        requests=$(sed -nE 's/^ *"requests_with_warm_up": ([0-9]+).*/\1/p' "$work/bench")
    fi
    took=$(($(ticks) - before))
    awk -v t="$took" -v hz="$(getconf CLK_TCK)" -v n="$requests" -v s="$seconds" 'BEGIN { print t * 1e6 / hz / n, n / s }'
}
median() { sort -g | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }

seconds_of_load=$seconds seconds=2
measure http put >/dev/null
measure pbc put >/dev/null
seconds=$seconds_of_load
for operation in get put; do
    for _ in $(seq "$rounds"); do
        pbc=$(measure pbc $operation)
        http=$(measure http $operation)
        echo "$pbc $http" >>"$work/$operation"
    done
    printf '%s: %.1f us of CPU a request, over HTTP %.1f, which is %.2f times as much; %.0f requests a second, over HTTP %.0f (%.2f)\n' \
        "$operation" "$(awk '{ print $1 }' "$work/$operation" | median)" "$(awk '{ print $3 }' "$work/$operation" | median)" \
        "$(awk '{ print $3 / $1 }' "$work/$operation" | median)" "$(awk '{ print $2 }' "$work/$operation" | median)" \
        "$(awk '{ print $4 }' "$work/$operation" | median)" "$(awk '{ print $4 / $2 }' "$work/$operation" | median)"
done
stop_server

# This server needs a user and a certificate, because clients send passwords only over TLS.
"$root/tests/suites/security/make_certs.sh" "$work/certs" >/dev/null
export OMBAK_TLS_CERTIFICATE_FILE=$work/certs/server.pem OMBAK_TLS_KEY_FILE=$work/certs/server-key.pem OMBAK_HTTPS_LISTEN=127.0.0.1:0
start_server "$work/secure"
security() { "$OMBAK" --data-dir "$work/secure/data" security "$@" >/dev/null; }
security add-user bob password=secret
security add-source all 127.0.0.1/32 password
security grant riak_kv.get,riak_kv.put on any to bob
cat >"$work/secure.lua" <<'LUA'
wrk.headers["Authorization"] = "Basic Ym9iOnNlY3JldA=="
request = function() return wrk.format("GET", wrk.path) end
LUA
head -c 1024 /dev/zero | curl -sf -X PUT -H 'Content-Type: application/octet-stream' --data-binary @- "http://127.0.0.1:$HTTP_PORT/buckets/web/keys/k"
start_nginx
rate() { # URL
    wrk -t 2 -c 64 -d "${seconds}s" -s "$work/secure.lua" "$1" | tee "$work/wrk" | sed -nE 's/^Requests\/sec: *([0-9.]+)/\1/p'
    if grep 'Non-2xx' "$work/wrk" >&2; then return 1; fi
}
for _ in $(seq "$rounds"); do
    security disable
    plain=$(rate "http://127.0.0.1:$HTTP_PORT/buckets/web/keys/k")
    security enable
    secure=$(rate "https://127.0.0.1:$HTTPS_PORT/buckets/web/keys/k")
    echo "$plain $secure" >>"$work/secure-rates"
    plain=$(rate "http://127.0.0.1:$nginx_port/k")
    secure=$(rate "https://127.0.0.1:$((nginx_port + 1))/k")
    echo "$plain $secure" >>"$work/nginx-rates"
done
printf 'HTTPS with a password: %.2f times as many requests a second; nginx over HTTPS: %.2f\n' \
    "$(awk '{ print $2 / $1 }' "$work/secure-rates" | median)" "$(awk '{ print $2 / $1 }' "$work/nginx-rates" | median)"
stop_server
stop_nginx
unset OMBAK_TLS_CERTIFICATE_FILE OMBAK_TLS_KEY_FILE OMBAK_HTTPS_LISTEN

start_server "$work/slow"
python3 - "$HTTP_PORT" "$SERVER_PID" <<'PYTHON'
import pathlib, socket, sys, time, urllib.request
port, status = int(sys.argv[1]), pathlib.Path(f"/proc/{sys.argv[2]}/status")
resident = lambda: next(int(line.split()[1]) // 1024 for line in status.read_text().splitlines() if line.startswith("VmRSS"))
url = f"http://127.0.0.1:{port}/buckets/b/keys/large"
put = urllib.request.Request(url, data=b"v" * (1 << 20), method="PUT", headers={"Content-Type": "text/plain"})
urllib.request.urlopen(put).read()
before, readers, most = resident(), [], 0
for _ in range(1000):
    reader = socket.create_connection(("127.0.0.1", port))
    reader.sendall(b"GET /buckets/b/keys/large HTTP/1.1\r\nHost: x\r\n\r\n" * 4)
    readers.append(reader)
for _ in range(20):
    time.sleep(0.5)
    most = max(most, resident())
print(f"1000 slow readers: {most - before} MiB more than the {before} MiB before")
PYTHON
stop_server
