#!/usr/bin/env bash
# Runs `cargo test`, and fails if no test ran. Cargo itself succeeds if a filter matches nothing.
set -o pipefail
cargo test --locked "$@" | awk '{ print; fflush() } /^test result: ok\. [1-9]/ { ran = 1 } END { exit !ran }'
