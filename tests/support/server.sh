# For scripts that need a server of their own (sourced by bash). OMBAK is the program.
#   need_program                        sets OMBAK to the release build if it is not set; ends the script if the program is missing
#   need_tools COMMAND...               ends the script if one of the commands is missing
#   wait_for_line PID FILE PATTERN      waits until FILE has such a line; fails if the process ends first, or after ten minutes
#   start_server DIR [flags of serve]   starts a server on DIR/data and free ports, with its log in DIR/log. PBC_PORT can set a port.
#                                       It sets SERVER_PID, PORT, HTTP_PORT, HTTPS_PORT and GRPC_PORT.
#   stop_server                         sends SIGTERM, and waits; fails if the exit status is not 0
#   kill_server                         SIGKILL, and waits
#   expect_no_warnings DIR              fails if the log has warnings or errors, except about a small Cassandra cluster
# Callers set a trap on EXIT that calls kill_server, so that no server outlives its script.

SERVER_PID=
# An empty value keeps commands from reading /etc/ombak/ombak.toml.
export OMBAK_CONFIG=${OMBAK_CONFIG:-}

need_program() {
    OMBAK=${OMBAK:-$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)/target/release/ombak}
    [ -x "$OMBAK" ] || { echo "no program $OMBAK: build it, or set OMBAK" >&2; exit 2; }
}

need_tools() {
    local tool
    for tool; do
        command -v "$tool" >/dev/null || { echo "no program $tool: install it" >&2; exit 2; }
    done
}

wait_for_line() {
    local deadline=$((SECONDS + 600))
    until grep -qs "$3" "$2"; do
        if ! kill -0 "$1" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
            echo "process $1 wrote no line like '$3', but:" >&2
            cat "$2" >&2
            return 1
        fi
        sleep 0.05
    done
}

keyspace_of() { # DIR
    echo "test_$(printf %s "$1" | cksum | cut -d' ' -f1)"
}

start_server() {
    local dir=$1; shift
    mkdir -p "$dir"
    : >"$dir/out"
    local grpc=127.0.0.1:0
    if [ "${OMBAK_STORE:-}" = cassandra ]; then
        # A keyspace replaces the data directory. Cassandra has no Atomix maps.
        OMBAK_CASSANDRA_KEYSPACE=$(keyspace_of "$dir")
        export OMBAK_CASSANDRA_KEYSPACE
        grpc=off
    fi
    # A server with a certificate warns unless tls_required is set.
    OMBAK_TLS_REQUIRED=${OMBAK_TLS_REQUIRED:-false} OMBAK_GRPC_LISTEN=${OMBAK_GRPC_LISTEN:-$grpc} OMBAK_HTTP_LISTEN=${OMBAK_HTTP_LISTEN:-127.0.0.1:0} \
        "$OMBAK" --data-dir "$dir/data" serve --pbc "127.0.0.1:${PBC_PORT:-0}" "$@" >"$dir/out" 2>>"$dir/log" &
    SERVER_PID=$!
    # The server prints this line last, when all its listeners are ready.
    wait_for_line "$SERVER_PID" "$dir/out" '^data in ' || { echo "the server did not start:" >&2; cat "$dir/log" >&2; kill_server; return 1; }
    PORT=$(sed -n 's/.* serves Riak clients on .*:\([0-9]*\)$/\1/p' "$dir/out")
    HTTP_PORT=$(sed -n "s/.* serves Riak's HTTP API on .*:\([0-9]*\)$/\1/p" "$dir/out")
    HTTPS_PORT=$(sed -n "s/.* serves Riak's HTTP API over TLS on .*:\([0-9]*\)$/\1/p" "$dir/out")
    GRPC_PORT=$(sed -n 's/.* serves maps over gRPC on .*:\([0-9]*\)$/\1/p' "$dir/out")
}

stop_server() {
    local pid=$SERVER_PID
    SERVER_PID=
    kill -TERM "$pid"
    wait "$pid" || { echo "the server ended with $?" >&2; return 1; }
}

kill_server() {
    [ -n "$SERVER_PID" ] || return 0
    kill -KILL "$SERVER_PID" 2>/dev/null || true
    wait "$SERVER_PID" 2>/dev/null || true
    SERVER_PID=
}

# Prints what the server on DIR logged as a warning or an error, and fails if there is any.
expect_no_warnings() { # DIR [EXPECTED-PATTERN]
    [ -f "$1/log" ] || { echo "no log in $1" >&2; return 1; }
    if grep -E '^[^ ]+ +(WARN|ERROR) ' "$1/log" |
        grep -v -e ' ombak::store::cassandra::setup: ' ${2:+-e "$2"}; then
        echo "the server warned (above)" >&2
        return 1
    fi
}
