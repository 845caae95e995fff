#!/usr/bin/env bash
# programs.sh [COMMIT...] : checks that the main.rs, tests and benches of releases compile against this library.
# The default is 0.1.1, 0.2.0, 0.3.0, 0.4.0 and 0.5.0.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
root=$PWD
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
[ $# -gt 0 ] || set -- 1b90bd7 2921598 d6016788 667f1b13 6ed3a9f8

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# In one workspace with today's profiles, the releases share one build of this library and its dependencies.
{ printf '[workspace]\nresolver = "3"\nmembers = ["release-*"]\n'; sed -n '/^\[profile/,$p' Cargo.toml; } >"$work/Cargo.toml"
cp Cargo.lock rust-toolchain.toml "$work"
for commit; do
    mkdir "$work/release-$commit"
    git archive "$commit" | tar -x -C "$work/release-$commit"
    (
        cd "$work/release-$commit"
        # The release's library gives way to one that only hands on ours.
        echo 'pub use today::*;' >src/lib.rs
        # Since 0.3.0, a bench includes the etcd client that build.rs generates.
        [ -e proto/etcd.proto ] || rm build.rs
        sed -i -e "2s/ombak/release-$commit/" -e '/^\[workspace\]/,/^members = /d' \
            -e "s|^\[dependencies\]|&\ntoday = { package = \"ombak\", path = \"$root\" }|" Cargo.toml
        printf '[lib]\nname = "ombak"\n[[bin]]\nname = "ombak"\npath = "src/main.rs"\n' >>Cargo.toml
    )
done
cd "$work"
cargo check --workspace --bins --benches --test '*' --quiet 2>log || { cat log; exit 1; }
echo "$*: passed"
