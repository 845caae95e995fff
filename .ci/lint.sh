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

# typescript-eslint needs the JavaScript API of TypeScript 6, so it has its own directory.
eslint() { # file...
    npm install --silent --prefix "$tools/eslint" eslint@10 @eslint/js@10 globals@17 typescript@6.0 typescript-eslint@8
    cp .ci/eslint.config.cjs "$tools/eslint"
    "$tools/eslint/node_modules/.bin/eslint" --config "$tools/eslint/eslint.config.cjs" "$@"
}

tsc() { # argument...
    npm install --silent --prefix "$tools" typescript@7 @types/node@26 http-parser-js@0.5
    "$tools/node_modules/.bin/tsc" "$@"
}

[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install -q --disable-pip-version-check mypy==2.5.0 ruff==0.17.8 httpx==0.29.0 httptools redis==8.2.1 psycopg==3.3.11
check '*.sh .ci/run' shellcheck --external-sources
check '*.py' "$tools/bin/ruff" check --no-cache --target-version py315
check '*.py :!tests' "$tools/bin/mypy" --strict --cache-dir "$tools/mypy"
check '*.js *.mjs *.cjs clients/*.ts examples/*.mts' eslint
check '*.js *.mjs *.cjs :!tests :!.ci/eslint.config.cjs' tsc --allowJs --checkJs --strict --noEmit --skipLibCheck \
    --module nodenext --types node --typeRoots "$tools/node_modules/@types"
# tests/suites/libraries checks the types of the examples, against the installed package.
rm -rf "$tools/library"
cp -r clients/typescript "$tools/library"
tsc --project "$tools/library" --noEmit
