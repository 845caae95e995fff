#!/usr/bin/env bash
# run.sh : compares `ombak pbc encode` with `protoc --encode`, and runs the scripts of docs/coding/protocol.md that need `nc` or `protoc`.
#   OMBAK   the program (default: target/release/ombak)
#   VENV    a Python environment with grpcio-tools (tests/support/venv.sh)
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
need_tools protoc nc
# shellcheck source=tests/support/venv.sh
. "$root/tests/support/venv.sh"
work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
cd "$root"

"$VENV/bin/python" tests/suites/pbc/encode.py "$OMBAK"

awk -v to="$work/block" '/^```/ { file = $0 == "```bash" ? to (++n) ".sh" : $0 == "```text" && last ? to n ".txt" : ""
    if ($0 != "```") last = $0 == "```bash"; next } file { print >file }' docs/coding/protocol.md
passed=0
for script in "$work"/block*.sh; do
    grep -q 'nc -N' "$script" || continue
    start_server "${script%.sh}"
    PATH=$(dirname "$OMBAK"):$PATH bash -eo pipefail -c "$(sed "s/8087/$PORT/" "$script")" | diff "${script%.sh}.txt" -
    stop_server
    passed=$((passed + 1))
done
[ "$passed" -gt 0 ]
echo "scripts: $passed passed, 0 failed"
