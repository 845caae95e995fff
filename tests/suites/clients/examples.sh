#!/usr/bin/env bash
# examples.sh [LANGUAGE...] : runs the programs in examples/ with the commands of examples/README.md, each against a new server. It compares
# what they print and what they store, and runs the linters that .ci/lint.sh lacks. With python, it also runs the example of README.md.
# The name `mirror` stands for sqlite_mirror.py.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
root=$PWD
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
need_program
need_tools curl flock
[ $# -gt 0 ] || set -- mirror python node java go rust

work=$(mktemp -d)
mirror_pid=
trap 'kill_mirror; kill_server; rm -rf "$work"' EXIT
# The Rust example would wait for the builds of the server in a shared directory.
unset CARGO_TARGET_DIR
# In so short a run, the optimising compilers cost more than they save.
export JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 GOFLAGS="${GOFLAGS:-} '-gcflags=all=-N -l -dwarf=false -c=1'" GOGC=400 CGO_ENABLED=0

# Prints the first fenced block of a language after a heading.
block() { # document heading language
    awk -v heading="$2" -v fence='```'"$3" '$0 == heading { below = 1 } take && $0 == "```" { exit } take; below && $0 == fence { take = 1 }' \
        "$root/$1" | grep '' || { echo "$1 has no block of $3 after '$2'" >&2; return 1; }
}

expect_map() { # bucket value
    diff <(echo "{\"type\":\"map\",\"value\":$2}") \
        <(curl -sS "http://127.0.0.1:$HTTP_PORT/types/maps/buckets/$1/datatypes/alice?include_context=false"; echo)
}

start_mirror() {
    python3 "$root/examples/python/sqlite_mirror.py" "$orders" "$work/mirror.db" 2>>"$work/mirror.log" &
    mirror_pid=$!
}

kill_mirror() {
    [ -z "$mirror_pid" ] || { kill -KILL "$mirror_pid"; wait "$mirror_pid"; } 2>/dev/null || true
    mirror_pid=
}

mirror_has() { # rows
    local rows deadline=$((SECONDS + 120))
    local query="SELECT quote(key) || '=' || coalesce(json_extract(value, '$.n_counter'), problem) FROM maps ORDER BY key"
    local program='import sqlite3, sys; print(*(row for row, in sqlite3.connect(sys.argv[1]).execute(sys.argv[2])))'
    until rows=$(python3 -c "$program" "$work/mirror.db" "$query" 2>&1) && [ "$rows" = "$1" ]; do
        if ! kill -0 "$mirror_pid" || [ "$SECONDS" -ge "$deadline" ]; then
            echo "the mirror has $rows, and not $1" | cat - "$work/mirror.log" >&2
            return 1
        fi
        sleep 0.05
    done
}

set_feed() { "$OMBAK" --data-dir "$work/mirror/data" props set maps/orders "{\"props\": {\"changes_retention_ms\": $1}}" >/dev/null; }
update_order() { curl -fsS "$orders/keys/$1" -H 'Content-Type: application/json' -d "{\"update\": {\"${3:-n_counter}\": $2}}"; }
delete_order() { curl -fsS -X DELETE "$orders/keys/$1"; }

check_mirror() {
    local -x OMBAK_FRAME_SIZE_BYTES_MAX=65536
    start_server "$work/mirror"
    orders=http://127.0.0.1:$HTTP_PORT/v1/types/maps/buckets/orders
    for key in a b %FF; do update_order $key 1; done
    set_feed 3600000
    start_mirror
    mirror_has "'a'=1 'b'=1 X'FF'=1"

    # Only a mirror that has kept its token learns of this delete.
    kill_mirror
    delete_order %FF
    update_order a 1
    start_mirror
    mirror_has "'a'=2 'b'=1"

    kill_server
    wait_for_line "$mirror_pid" "$work/mirror.log" '^trying again'
    OMBAK_HTTP_LISTEN=127.0.0.1:$HTTP_PORT start_server "$work/mirror"
    for field in x y; do update_order b "\"$(printf %40000s '')\"" ${field}_register; done
    mirror_has "'a'=2 'b'=too large"

    kill_mirror
    set_feed 0
    delete_order b
    update_order c 3
    set_feed 3600000
    start_mirror
    mirror_has "'a'=2 'c'=3"
    [ "$(grep -c '^beginning anew' "$work/mirror.log")" = 1 ]
    kill_mirror
    stop_server
}

passed=0
for language; do
    echo "== $language"
    if [ "$language" = mirror ]; then
        check_mirror
        passed=$((passed + 1))
        continue
    fi
    cd "$root/examples/$language"
    # java.sh fills this folder too.
    exec 9<.
    flock 9
    start_server "$work/$language" 9<&-
    block examples/README.md "## $language" sh >"$work/commands"
    RIAK_HOST=127.0.0.1 RIAK_PORT=$PORT timeout 900 bash -e "$work/commands" >"$work/printed"
    block examples/README.md '# Examples' text | diff - "$work/printed"
    expect_map examples '{"address_map":{"city_register":"Denpasar","tags_set":["work"]},"name_register":"Alice"}'
    passed=$((passed + 1))
    case $language in
        python)
            block README.md '## Other clients' python | sed "s/8087/$PORT/" | .venv/bin/python - >"$work/printed"
            block README.md '## Other clients' text | diff - "$work/printed"
            expect_map users '{"likes_set":["surf"],"name_register":"Alice","visits_counter":1}'
            passed=$((passed + 1)) ;;
        java) javac -Xlint:all -Werror -cp 'target/dependency/*' -d "$work" Example.java ;;
        go) go vet ./...; gofmt -d . | diff /dev/null - ;;
        rust) cargo fmt --check; cargo clippy --locked -- -D warnings ;;
    esac
    stop_server
    expect_no_warnings "$work/$language"
done
echo "$passed passed, 0 failed"
