#!/usr/bin/env bash
# clients.sh : generates a Python and a TypeScript client from a server's OpenAPI document. It checks their types together with
# those of client.py and client.mts, and runs these against the server.
#   OMBAK         the program (default: target/release/ombak)
#   CLIENTS_DIR   where the generators are kept
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tests/support/server.sh
. "$here/../../support/server.sh"
need_program
need_tools python3 node npm curl flock

# The generators do not accept later versions of httpx and TypeScript.
of_pip=(openapi-python-client==0.29.1 httpx==0.28.1 attrs==26.2.0 mypy==2.5.0 ruff==0.17.8)
of_npm=(openapi-typescript@7.13.0 openapi-fetch@0.17.0 typescript@5.9.3 @types/node@26.6.13)
tools=${CLIENTS_DIR:-${TMPDIR:-/tmp}/riak-clients}/generators-$(echo "${of_pip[*]} ${of_npm[*]}" | cksum | cut -d' ' -f1)
mkdir -p "$tools"
(
    flock 9
    [ ! -e "$tools/.done" ] || exit 0
    python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check "${of_pip[@]}"
    npm install --no-audit --no-fund --prefix "$tools" "${of_npm[@]}" >&2
    touch "$tools/.done"
) 9>"$tools.lock"
PATH=$tools/bin:$tools/node_modules/.bin:$PATH

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
start_server "$work"
cd "$work"
"$OMBAK" --data-dir data props set maps/feed '{"props": {"changes_retention_ms": 3600000}}' >/dev/null
url=http://127.0.0.1:$HTTP_PORT
curl -fsS -o openapi.json "$url/v1/openapi.json"
cp "$here/client.mts" .
ln -s "$tools/node_modules" .

# The generator casts some lists without need.
python_client() {
    openapi-python-client generate --path openapi.json --config "$here/python-client.yaml" --output-path python --fail-on-warning &&
        cp "$here/client.py" python &&
        mypy --strict --no-warn-redundant-casts python &&
        python python/client.py "$url"
}

typescript_client() {
    openapi-typescript openapi.json --output ombak.mts &&
        tsc --strict --module nodenext --target es2022 --types node client.mts &&
        node client.mjs "$url"
}

failed=0
python_client || failed=$((failed + 1))
typescript_client || failed=$((failed + 1))
stop_server
expect_no_warnings "$work"
echo "generated-clients: $((2 - failed)) passed, $failed failed"
[ "$failed" = 0 ]
