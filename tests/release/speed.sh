#!/usr/bin/env bash
# speed.sh [OPTION...] : checks that the static program of a release runs each workload at least 0.9 times as fast as a dynamically
# linked one without PGO. The options are those of benches/compare.sh. It needs a quiet machine.
#   STATIC_OMBAK   the static program (default: the one in the release's archive)
#   OMBAK          the usual program, of the same profile (default: target/dist/ombak, which the script builds first)
set -euo pipefail
# shellcheck source=tests/release/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
[ -n "${OMBAK:-}" ] || cargo build --locked --profile dist
OMBAK=${OMBAK:-${CARGO_TARGET_DIR:-$PWD/target}/dist/ombak}
need_program
[ -n "${STATIC_OMBAK:-}" ] || tar -xzf "$DIST"/*.tar.gz -C "$work" --strip-components 1

cases=({map,fetch-map,counter,put}-64{,-pipelined} {get,ping}-64)
usual=$OMBAK
OMBAK=${STATIC_OMBAK:-$work/bin/ombak} benches/compare.sh -p "$usual" "$@" "${cases[@]}" | tee "$work/table"
for name in "${cases[@]}"; do
    median=$(awk -v name="$name:" '$1 == name && $3 == "/" { print $6 }' "$work/table")
    expect "$name: static / usual is $median" 1 "$(awk -v median="$median" 'BEGIN { print (median + 0 >= 0.9) }')"
done
summary
