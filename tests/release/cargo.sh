#!/usr/bin/env bash
# cargo.sh : installs the last commit with the README's `cargo install --git`, and from the crate that `cargo package` makes. Each
# program must store a map when its sources are gone. The builds are not optimised.
#   CARGO_TARGET_DIR   the target directory of both builds (default: target/install)
set -euo pipefail
# shellcheck source=tests/release/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
need_tools cargo git jq
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target/install}")
export CARGO_TARGET_DIR
# Outside the repository, rustup would choose its default.
RUSTUP_TOOLCHAIN=$(rustup show active-toolchain | cut -d' ' -f1)
export RUSTUP_TOOLCHAIN
work=$(mktemp -d)
# Cargo keeps its copies of a repository under the last part of the address.
copies=${CARGO_HOME:-$HOME/.cargo}/git
repository=ombak-install-$$
trap 'kill_server; rm -rf "$work" "$copies"/{db,checkouts}/"$repository"-*' EXIT
git clone -q . "$work/$repository"
cd "$work"

read -ra command < <(grep -o 'cargo install [a-z -]*--git URL[a-z -]*' "$repository/README.md")
"${command[@]/#URL/file://$work/$repository}" --debug --root from-git

(cd "$repository"; cargo package --locked --no-verify)
mkdir crate
# With the old times of the crate's files, Cargo would keep the program of the last run.
tar --touch -xzf "$CARGO_TARGET_DIR/package/$(from-git/bin/ombak --version | tr ' ' -).crate" -C crate --strip-components 1
cargo install --locked --path crate --debug --root from-crate
# The compiler notes each file that it has read.
find "$CARGO_TARGET_DIR/debug/build" -name 'ombak-*.d' -newer crate -exec sed -n 's/:$//p' {} + >noted
xargs -a noted realpath -m --relative-to . >sources
expect "the crate has no source that the build does not read" '' "$(cd crate; find src -type f | grep -vxFf ../sources)"
expect "it has nothing else but its manifest, licence and README" \
    '.cargo_vcs_info.json Cargo.lock Cargo.toml Cargo.toml.orig LICENSE README.md build.rs proto src' \
    "$(find crate -mindepth 1 -maxdepth 1 -printf '%P\n' | LC_ALL=C sort | xargs)"

rm -rf crate "$repository" "$copies"/checkouts/"$repository"-*
expect_main_job "the program from git stores a map" "$work/from-git/bin/ombak" "$work/first"
expect_main_job "the program from the crate stores a map" "$work/from-crate/bin/ombak" "$work/second"
summary
