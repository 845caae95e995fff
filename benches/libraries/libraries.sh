# shellcheck shell=bash disable=SC2154
# Installs and runs the library clients of compare.sh and soak.sh, which source this file and set `root`.

export LIBRARIES=$root/target/libraries

install_libraries() { # interface...
    mkdir -p "$LIBRARIES"
    if [[ $* =~ python|async ]]; then
        [ -x "$LIBRARIES/bin/pip" ] || python3 -m venv "$LIBRARIES"
        "$LIBRARIES/bin/pip" install -q --disable-pip-version-check httptools redis==8.2.1 hiredis==3.5.0 'psycopg[binary]==3.3.11'
    fi
    [[ $* =~ node ]] || return 0
    rm -rf "$LIBRARIES/source/src"
    cp -rT "$root/clients/typescript" "$LIBRARIES/source"
    (cd "$LIBRARIES" && npm install --silent --prefix . --no-audit --no-fund "./$(npm pack --silent ./source)" ioredis@6.2.0 pg@8.23.1)
}

load_library() { # interface server port workload keys callers seconds
    if [ "$1" = node ]; then
        node "$root/benches/libraries/load.mjs" "$@"
    else
        PYTHONPATH=$root/clients/python/src PYTHONPYCACHEPREFIX=$LIBRARIES/cache "$LIBRARIES/bin/python" "$root/benches/libraries/load.py" "$@"
    fi
}
