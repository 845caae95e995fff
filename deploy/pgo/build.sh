#!/usr/bin/env bash
# build.sh [CARGO_OPTION...] : builds Ombak with profile-guided optimization, and prints the path of the program.
# It builds an instrumented program, runs train.sh with it, and then compiles all crates again with the recorded profile.
# It needs curl, and the llvm-profdata of the compiler's LLVM version: `rustup component add llvm-tools`.
#   LLVM_PROFDATA   that program, if it does not come from rustup
#   RUSTFLAGS       additional flags for both builds
set -euo pipefail
[[ ! $* =~ ^(-h|--help)$ ]] || { sed -n '2,/^set/s/^# //p' "$0"; exit; }
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
need_tools cargo curl

profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}
llvm=$(rustc -vV | sed -En 's/^LLVM version: ([0-9]+).*/\1/p')
if [[ $("$profdata" merge --version 2>&1) != *"version $llvm."* ]]; then
    echo "build.sh: llvm-profdata $llvm is missing: run 'rustup component add llvm-tools', or set LLVM_PROFDATA" >&2
    exit 2
fi

mkdir -p "${CARGO_TARGET_DIR:-target}/pgo"
dir=$(realpath "${CARGO_TARGET_DIR:-target}/pgo") target=$(rustc --print host-tuple) options=("$@")
program=$dir/$target/dist/ombak

build() { # flag
    local flags
    read -ra flags <<<"${RUSTFLAGS:-}"
    flags+=("$1")
    # With --target, the flags do not apply to build scripts and macros. The encoded form allows spaces in paths.
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f'; echo "${flags[*]}") \
        cargo build --locked --profile dist --target "$target" --target-dir "$dir" ${options[@]+"${options[@]}"} >&2
}

rm -rf "$dir/profiles"
build "-Cprofile-generate=$dir/profiles"
# If a later step fails, the slow instrumented program must not be mistaken for the result.
mv "$program" "$dir/ombak-instrumented"
OMBAK=$dir/ombak-instrumented deploy/pgo/train.sh "$dir/profiles" >&2
# Without --sparse, functions that the training never called would count as cold, and be optimized for size.
"$profdata" merge --sparse --output "$dir/ombak.profdata" "$dir"/profiles/*.profraw
build "-Cprofile-use=$dir/ombak.profdata"
echo "$program"
