#!/usr/bin/env bash
# pack.sh [TARGET...] : makes the corpus in tests/fuzz/corpus again. It chooses from the inputs that run.sh and seeds.sh have left in
# FUZZ_DIR/corpus. The few inputs that it keeps reach the same code as all of them.
#   FUZZ_DIR   the directory in which run.sh keeps inputs (default: target/fuzz)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
FUZZ_DIR=${FUZZ_DIR:-$PWD/../../target/fuzz}
targets=${*:-$(basename -s .rs targets/*.rs)}
programs=$(./build.sh)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
ulimit -s 2048
for target in $targets; do
    mkdir -p "$work/$target" "$FUZZ_DIR/corpus/$target" corpus
    # Only whether an input reaches some code counts, and not how often. Otherwise the corpus would be ten times as
    # large.
    "$programs/$target" -set_cover_merge=1 -use_counters=0 -max_len=2048 "$work/$target" "$FUZZ_DIR/corpus/$target" \
        >"$work/$target.log" 2>&1 || { tail -20 "$work/$target.log" >&2; exit 1; }
    # With these options, the same inputs make the same archive.
    tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$work/$target" -c . | gzip -9n >"corpus/$target.tar.gz"
    echo "$target: $(find "$work/$target" -type f | wc -l) inputs, $(stat -c %s "corpus/$target.tar.gz") bytes packed"
done
