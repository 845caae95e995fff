# shellcheck shell=bash
# What the checks of a release share. They source this file with bash, and then run at the top of the repository.
#   DIST   the directory that deploy/release.sh has filled (default: target/artifacts)

DIST=$(realpath -m "${DIST:-$(dirname "${BASH_SOURCE[0]}")/../../target/artifacts}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
PATH=$PATH:/usr/sbin
passed=0

# Ends the script unless a text matches a pattern of the shell.
expect() { # what pattern text
    # shellcheck disable=SC2053 # it is a pattern
    [[ $3 == $2 ]] || { printf 'FAILED: %s\n  expected: %s\n  found: %s\n' "$1" "$2" "$3" >&2; exit 1; }
    echo "ok: $1"
    passed=$((passed + 1))
}

summary() { echo "$passed passed, 0 failed"; }

need_root() { [ "$(id -u)" = 0 ] || { echo "$0 must run as root" >&2; exit 2; }; }

# Repeats a command until it succeeds, for a minute at most.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "FAILED: $*" >&2; "$@"; exit 1; }
        sleep 0.01
    done
}

# These two take the command that runs `ombak`.
add_visit() {
    "$@" update maps/users alice '{"update": {"visits_counter": 1, "address_map": {"update": {"city_register": "Denpasar"}}}}'
}
expect_visits() { # what count command...
    local value="{\"address_map\":{\"city_register\":\"Denpasar\"},\"visits_counter\":$2}"
    expect "$1" "$value" "$("${@:3}" fetch maps/users alice | jq -cS .value)"
}

# Starts a program outside the repository, and has it store a map.
expect_main_job() { # what program directory
    local back=$PWD
    mkdir -p "$3"
    cd "$3" || exit
    OMBAK=$2 start_server "$3"
    add_visit env "OMBAK_PBC_LISTEN=127.0.0.1:$PORT" "$2"
    expect_visits "$1" 1 env "OMBAK_PBC_LISTEN=127.0.0.1:$PORT" "$2"
    stop_server
    cd "$back" || exit
}
