#!/usr/bin/env bash
# check.sh        fails if the public Rust API lacks a line of released.txt, or has one that neither it nor added.txt has
# check.sh list   prints the lines of the checkout in the working directory; a release writes them to released.txt
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
json=${CARGO_TARGET_DIR:-target}/doc/ombak.json
export LC_ALL=C

rm -f "$json" "${json%.json}/index.html"
# This run also finds broken links in the documentation.
RUSTDOCFLAGS="-D warnings" RUSTDOC=$here/rustdoc.sh cargo doc --locked --no-deps --lib
lines=$(cargo run --locked --manifest-path "$here/Cargo.toml" --example list-api "$json" | sort -u)
if [ "${1:-}" = list ]; then
    echo "$lines"
    exit
fi

status=0
complain() { # text lines
    [ -z "$2" ] || { printf '%s\n%s\n' "$1" "$2"; status=1; }
}
complain "These were released, and are gone or have changed:" "$(comm -23 "$here/released.txt" - <<<"$lines")"
added=$(comm -13 "$here/released.txt" - <<<"$lines")
allowed=$(grep -v '^#\|^$' "$here/added.txt" || true)
complain "These are new. Make them pub(crate), or give a reason in .ci/api/added.txt:" "$(grep -vE -f <(echo "${allowed:-^$}") <<<"$added")"
while read -r pattern; do
    grep -qE "$pattern" <<<"$added" || complain "This line of .ci/api/added.txt allows nothing:" "$pattern"
done < <(grep . <<<"$allowed")
[ $status != 0 ] || echo "$(wc -l <<<"$lines") passed"
exit $status
