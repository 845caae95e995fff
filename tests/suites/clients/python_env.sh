# Installs the unmodified PyPI package "riak" 2.7.0 on first use. Scripts source this file, which sets CLIENT_PYTHON. The package needs
# Python 2.7 or 3.6, and PYTHON can choose one. It goes into $CLIENTS_DIR (default: riak-clients in the temporary folder). The status is 2
# if there is no such Python.

base=${CLIENTS_DIR:-${TMPDIR:-/tmp}/riak-clients}
py=${PYTHON:-}
if [ -z "$py" ]; then
    for c in python2.7 python3.6 "${PYENV_ROOT:-$HOME/.pyenv}"/versions/2.7*/bin/python2.7 "${PYENV_ROOT:-$HOME/.pyenv}"/versions/3.6*/bin/python3.6; do
        if "$c" -c 'import sys' >/dev/null 2>&1; then py=$c; break; fi
    done
fi
[ -n "$py" ] || { echo "no Python 2.7 or 3.6 found; set PYTHON" >&2; return 2; }
v=$("$py" -c 'import sys; print("%d.%d" % sys.version_info[:2])')
env=$base/py$v
mkdir -p "$base"
exec 9>"$base/python.lock"
flock 9 || return 2
if ! "$env/bin/python" -c 'import riak, pytz' >/dev/null 2>&1; then
    rm -rf "$env"
    if [ "$v" = 2.7 ]; then
        # This is the last version of virtualenv that supports Python 2.7. Its pip can also install old build
        # requirements.
        python3 -m pip install -q --disable-pip-version-check --target "$base/virtualenv" 'virtualenv<20.22' >"$base/install.log" 2>&1
        PYTHONPATH="$base/virtualenv" python3 -m virtualenv -q -p "$py" "$env" >>"$base/install.log" 2>&1
    else
        "$py" -m venv "$env" >"$base/install.log" 2>&1
    fi
    "$env/bin/python" -m pip install -q riak==2.7.0 pytz >>"$base/install.log" 2>&1 || { cat "$base/install.log" >&2; return 2; }
fi
exec 9>&-
CLIENT_PYTHON=$env/bin/python
