#!/usr/bin/env bash
# run.sh : lets Prometheus watch several servers for a minute. Most of them have a problem that needs a person. The script
# checks that every query of the dashboard finds data, and that each alert fires for its problem and for nothing else.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=../../support/server.sh
. "$root/tests/support/server.sh"
need_program
need_tools prometheus promtool curl openssl unshare mount strace etcd

(cd "$root/deploy/prometheus" && promtool check config prometheus.yml)
promtool test rules "$here/synthetic.yml"
exec python3 "$here/watch.py" "$OMBAK" "$root/deploy"
