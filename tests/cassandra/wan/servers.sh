# shellcheck shell=bash
# For scripts that run Ombak in two datacenters. Sourcing this file restarts the script under with.sh.
#   wan ARGUMENT...                        runs control.sh
#   ombak_in DATACENTER ARGUMENT...        runs a command of Ombak there, for the keyspace OMBAK_CASSANDRA_KEYSPACE
#   serve_in DATACENTER                    starts that keyspace's server there. It ends with the script.
wan_scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$wan_scripts/../../support/server.sh"
need_program
[ -n "${WAN_DIR:-}" ] || exec "$wan_scripts/with.sh" bash "$0" "$@"

# An ombak.toml in the caller's directory must not apply.
OMBAK=$(realpath "$OMBAK")
cd "$WAN_DIR" || exit
export OMBAK_CASSANDRA_KEYSPACE=ombak OMBAK_PBC_LISTEN=127.0.0.1:8087 OMBAK_HTTP_LISTEN=off

wan() { "$wan_scripts/control.sh" "$@"; }

ombak_in() { wan run "$1" "$OMBAK" --data-dir "$OMBAK_CASSANDRA_KEYSPACE-$1" "${@:2}"; }

serve_in() {
    local log=$OMBAK_CASSANDRA_KEYSPACE-$1.log
    ombak_in "$1" serve >"$log" 2>&1 &
    wait_for_line $! "$log" '^data in '
}
