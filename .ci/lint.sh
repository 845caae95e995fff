#!/usr/bin/env bash
# Lints all scripts but those in lint-exempt.txt, which are older than this check. Outside tests/, it checks their types too.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tools=$PWD/target/lint

# Runs a command on the files that match some patterns of git, if there are any.
check() { # patterns command...
    local patterns files
    read -ra patterns <<<"$1"; shift
    mapfile -t files < <(git ls-files --cached --others --exclude-standard -- "${patterns[@]}" | grep -vxFf .ci/lint-exempt.txt)
    [ ${#files[@]} = 0 ] || "$@" "${files[@]}"
}

from_npm() { # program argument...
    npm install --silent --prefix "$tools" eslint@9 @eslint/js@9 globals@16 typescript@5 typescript-eslint@8 @types/node@20 undici@6
    cp .ci/eslint.config.cjs "$tools"
    "$tools/node_modules/.bin/$1" "${@:2}"
}

[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install -q --disable-pip-version-check mypy==2.5.0 ruff==0.17.8 httpx==0.29.0 httptools
check '*.sh .ci/run' shellcheck --external-sources
check '*.py' "$tools/bin/ruff" check --no-cache
check '*.py :!tests' "$tools/bin/mypy" --strict --cache-dir "$tools/mypy"
check '*.js *.mjs *.cjs clients/*.ts examples/*.mts' from_npm eslint --config "$tools/eslint.config.cjs"
check '*.js *.mjs *.cjs :!tests :!.ci/eslint.config.cjs' from_npm tsc --allowJs --checkJs --strict --noEmit --skipLibCheck \
    --module nodenext --typeRoots "$tools/node_modules/@types"
# tests/suites/libraries checks the types of the examples, against the installed package.
rm -rf "$tools/library"
cp -r clients/typescript "$tools/library"
from_npm tsc --project "$tools/library" --noEmit
