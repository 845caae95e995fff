#!/usr/bin/env bash
# examples.sh [LANGUAGE...] : runs the programs in examples/ with the commands of examples/README.md, each against a new server. It compares
# what they print and what they store, and runs the linters that .ci/lint.sh lacks. With python, it also runs the example of README.md.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
root=$PWD
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
need_program
need_tools curl flock
[ $# -gt 0 ] || set -- python node java go rust

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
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

passed=0
for language; do
    echo "== $language"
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
