#!/usr/bin/env bash
# Runs `cargo test`, and fails if no test ran, or none for one of the filters. Cargo itself succeeds then.
#   TEST_RUNNER   a command that starts each test binary. It replaces any runner in the user's Cargo settings.
set -euo pipefail
[ -z "${TEST_RUNNER:-}" ] || export "CARGO_TARGET_$(rustc --print host-tuple | tr a-z- A-Z_)_RUNNER=$TEST_RUNNER"
filters=() previous=
for argument; do
    [[ $argument = -* || $previous =~ ^--(test|config|package|profile|features|skip|test-threads)$ ]] || filters+=("$argument")
    previous=$argument
done
cargo test --locked "$@" | awk -v filters="${filters[*]:-}" '
    { print; fflush() }
    /^test result: ok\. [1-9]/ { ran = 1 }
    match($0, /test [^ ]+ \.\.\. /) && !/\.\.\. ignored/ { names = names substr($0, RSTART + 5, RLENGTH - 9) }
    END {
        if (!ran) print "no test has run"
        for (left = split(filters, filter); left > 0; left--)
            if (!index(names, filter[left])) { print "no test has run for the filter " filter[left]; ran = 0 }
        exit !ran
    }'
