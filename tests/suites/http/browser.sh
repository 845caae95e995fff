#!/usr/bin/env bash
# browser.sh : attacks a server from web pages in Chromium, and prints the result of each attack. It needs `chromium`.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
need_tools chromium

work=$(mktemp -d)
protected=
trap 'kill_server; SERVER_PID=$protected; kill_server; rm -rf "$work"' EXIT
start_server "$work/protected"
protected=$SERVER_PID port=$HTTP_PORT
export OMBAK_HTTP_ALLOWED_ORIGINS='*' OMBAK_HTTP_HOSTS='*' OMBAK_HTTP_ACTIVE_CONTENT=true
start_server "$work/lifted"
python3 "$here/browser.py" chromium "$port" "$HTTP_PORT"
