#!/usr/bin/env bash
# reset.sh DIR [stop] : restarts the server on DIR with a new copy of the data in DIR/fresh. It listens on free ports, and
# the script prints them as options of replay.py. With `stop`, the script only ends the server.
set -euo pipefail
# shellcheck source=../../support/server.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../support/server.sh"

if [ -f "$1/pid" ]; then
    pid=$(cat "$1/pid")
    kill -KILL "$pid" 2>/dev/null || true
    # An earlier run started the server, so this shell cannot `wait` for it. Its parent may never collect its exit
    # status, so a zombie counts as ended.
    while ps -o stat= -p "$pid" | grep -qv '^Z'; do sleep 0.01; done
    rm -rf "$1/pid" "$1/data"
fi
[ "${2:-}" != stop ] || exit 0
cp -a "$1/fresh" "$1/data"
OMBAK_HTTPS_LISTEN=127.0.0.1:0 start_server "$1"
echo "$SERVER_PID" >"$1/pid"
printf -- '--%s=127.0.0.1:%s\n' pbc "$PORT" http "$HTTP_PORT" https "$HTTPS_PORT"
