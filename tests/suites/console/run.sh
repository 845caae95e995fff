#!/usr/bin/env bash
# run.sh [WORDS] : tests the console in Chromium. With WORDS, it runs only the tests that have them in their name.
# run.sh --picture : makes docs/coding/console.png.
#   OMBAK           the program (default: target/release/ombak)
#   CHROMIUM        the browser (default: chromium)
#   CONSOLE_FILES   a folder whose files replace those inside the program, to try a change without a build
#   PATIENCE_MS     how long a test waits for something (default: 30000)
#   CLIENTS_DIR     where packages of npm are kept
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program
need_tools "${CHROMIUM:-chromium}" node npm openssl curl flock

of_npm=(playwright-core@1.66.1 eventsource4@npm:eventsource@4.1.1 eventsource5@npm:eventsource@5.1.9)
packages=${CLIENTS_DIR:-${TMPDIR:-/tmp}/riak-clients}/console-$(echo "${of_npm[*]}" | cksum | cut -d' ' -f1)
mkdir -p "$packages"
(
    flock 9
    [ -e "$packages/.done" ] || npm install --no-audit --no-fund --prefix "$packages" "${of_npm[@]}" >&2
    touch "$packages/.done"
) 9>"$packages.lock"

# The TypeScript library, which writes what the console edits.
library=$(mktemp -d)
trap 'rm -rf "$library"' EXIT
cp -r "$here/../../../clients/typescript/." "$library"
(cd "$library"; npm run --silent prepack)

CHROMIUM=$(command -v "${CHROMIUM:-chromium}")
export OMBAK CHROMIUM LIBRARY=$library/dist/node.js NODE_PATH=$packages/node_modules
if [ "${1:-}" = --picture ]; then
    node "$here/picture.mjs" "$here/../../../docs/coding/console.png"
else
    node "$here/main.mjs" "$@"
fi
