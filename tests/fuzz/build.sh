#!/usr/bin/env bash
# Builds the targets with coverage counters, and prints their directory.
#   FUZZ_DEBUG   if set, this is a debug build that takes the dependencies of `cargo test` as they are, without counters
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
if [ -n "${FUZZ_DEBUG:-}" ]; then
    RUSTC_WORKSPACE_WRAPPER=$PWD/tests/fuzz/coverage.sh cargo build --locked --package ombak --package ombak-fuzz --examples
    echo "$target/debug/examples"
else
    # With a named target, macros and build scripts get no counters.
    RUSTFLAGS=$(tests/fuzz/coverage.sh echo -Cllvm-args=-sanitizer-coverage-trace-compares) \
        cargo build --locked --package ombak-fuzz --examples --profile fuzz --target host-tuple
    echo "$target/$(rustc --print host-tuple)/fuzz/examples"
fi
