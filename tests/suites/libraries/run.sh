#!/usr/bin/env bash
# run.sh [PYTEST-ARGUMENT...] : builds the Python and TypeScript libraries, installs them outside the checkout, and tests
# them against real servers. Under tests/cassandra/with.sh, it runs the tests that have the mark `both_stores`.
#   OMBAK      the program (default: target/release/ombak)
#   CHROMIUM   the browser (default: chromium)
#   WORK       a folder in which to keep the installation between runs
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=tests/support/server.sh
. "$root/tests/support/server.sh"
need_program
PATH=$PATH:/usr/sbin
need_tools python3 node npm git openssl nginx "${CHROMIUM:-chromium}"
# shellcheck source=tests/suites/clients/python_env.sh
. "$here/../clients/python_env.sh"

work=${WORK:-$(mktemp -d)}
[ -n "${WORK:-}" ] || trap 'rm -rf "$work"' EXIT
mkdir -p "$work/source"
(cd "$root"; git ls-files --cached --others --exclude-standard clients | xargs cp --parents -t "$work/source")
cd "$work"

python3 -m venv venv
pip=(venv/bin/pip -q --disable-pip-version-check)
"${pip[@]}" install pytest==9.2.0 hypothesis==6.179.0 mypy==2.5.0 httpx httptools pydantic
"${pip[@]}" wheel --no-deps source/clients/python
"${pip[@]}" install --force-reinstall --no-deps ombak-*.whl

echo '{"private": true}' >package.json
npm install --silent --no-audit --no-fund "./$(npm pack --silent "$work/source/clients/typescript")" \
    tsx@4.23.18 typescript@7.1.2 @types/node@26.6.13 playwright-core@1.66.1
cp "$here"/*.mjs "$root/examples/typescript/shadow.mts" .

selection=()
[ "${OMBAK_STORE:-}" != cassandra ] || selection=(-m both_stores)
CHROMIUM=$(command -v "${CHROMIUM:-chromium}") OMBAK=$OMBAK CLIENT_PYTHON=$CLIENT_PYTHON PYTHONDONTWRITEBYTECODE=1 \
    venv/bin/pytest -q -p no:cacheprovider -o markers=both_stores --rootdir "$here" "${selection[@]}" "$@" "$here"
