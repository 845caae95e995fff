#!/usr/bin/env bash
# check.sh        fails if the public Rust API lacks a line of released.txt
# check.sh list   prints the lines of the checkout in the working directory; a release writes them to released.txt
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
json=${CARGO_TARGET_DIR:-target}/doc/ombak.json
export LC_ALL=C

rm -f "$json" "${json%.json}/index.html"
RUSTDOC=$here/rustdoc.sh cargo doc --locked --no-deps --lib
lines=$(cargo run --locked --manifest-path "$here/Cargo.toml" --example list-api "$json")
if [ "${1:-}" = list ]; then
    echo "$lines"
    exit
fi
missing=$(comm --check-order -23 "$here/released.txt" - <<<"$lines")
[ -z "$missing" ] || { printf 'These were released, and are gone or have changed:\n%s\n' "$missing"; exit 1; }
echo "$(wc -l <"$here/released.txt") passed"
