#!/usr/bin/env bash
# programs.sh [COMMIT...] : checks that the main.rs, tests and benches of releases compile against this library.
# The default is 0.1.1, 0.2.0, 0.3.0 and 0.4.0.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
root=$PWD
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
[ $# -gt 0 ] || set -- 1b90bd7 2921598 d6016788 667f1b13

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for commit; do
    mkdir "$work/$commit"
    git archive "$commit" | tar -x -C "$work/$commit"
    (
        cd "$work/$commit"
        # The release's library gives way to one that only hands on ours.
        echo 'pub use today::*;' >src/lib.rs
        # Since 0.3.0, a bench includes the etcd client that build.rs generates.
        [ -e proto/etcd.proto ] || rm build.rs
        sed -i -e '/^members = /d' -e "s|^\[dependencies\]|&\ntoday = { package = \"ombak\", path = \"$root\" }|" Cargo.toml
        cp "$root/Cargo.lock" .
        cargo check --bins --benches --test '*' --quiet 2>"$work/log" || { cat "$work/log"; exit 1; }
    )
    echo "$commit: passed"
done
