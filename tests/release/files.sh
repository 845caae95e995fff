#!/usr/bin/env bash
# files.sh : checks the checksums, the archive and the SBOM of a release. It installs a validator of CycloneDX from PyPI.
set -euo pipefail
# shellcheck source=tests/release/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
need_tools jq readelf man
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT

expect "the four files have their checksums" 4 "$(cd "$DIST"; sha256sum --check SHA256SUMS | grep -c ': OK$')"

tar -xzf "$DIST"/*.tar.gz -C "$work" --strip-components 1
expect "the program needs no library and has no symbols" 0 "$(readelf -WSd "$work/bin/ombak" | grep -cE 'NEEDED|\.symtab')"
expect_main_job "the program of the archive stores a map" "$work/bin/ombak" "$work/server"
expect "there are manual pages" '*--pbc*' "$(man -M "$work/share/man" ombak-serve)"
for file in bash-completion/completions/ombak zsh/vendor-completions/_ombak fish/vendor_completions.d/ombak.fish; do
    expect "there is $file" '*wait-for-service*' "$(cat "$work/share/$file")"
done
expect "there are licences" '*==== tokio v*==== glibc *==== openssl *' "$(zgrep '^==== ' "$work/share/doc/ombak/third-party-licences.gz")"

sbom=$(echo "$DIST"/*.cdx.json)
venv=target/tools/cyclonedx
[ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
"$venv/bin/pip" install -q --disable-pip-version-check 'cyclonedx-python-lib[json-validation]==11.14.0'
expect "the SBOM follows its schema" None "$("$venv/bin/python" -c '
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
print(JsonStrictValidator(SchemaVersion.V1_5).validate_str(sys.stdin.read()))' <"$sbom")"
jq -r '.metadata.component, .components[] | "\(.name) v\(.version)"' "$sbom" >"$work/named"
cargo tree --locked --edges normal --prefix none | cut -d' ' -f1,2 >"$work/crates"
expect "it names every crate" '' "$(grep -vxFf "$work/named" "$work/crates")"
expect "it names glibc" 'glibc v2.*' "$(grep '^glibc ' "$work/named")"
openssl=$(grep -aoP -m 1 'OpenSSL \K3\.\d+\.\d+' "$work/bin/ombak" | sort -u)
expect "it names the OpenSSL of the program" "*openssl v$openssl-*" "$(grep '^openssl ' "$work/named")"
expect "it names no path of this machine" 0 "$(grep -cF "$PWD" "$sbom")"
summary
