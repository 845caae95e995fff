#!/usr/bin/env bash
# datacenters.sh : compares the median latency of map updates, and of fetches of those maps, in two keyspaces:
#   single   one replica and one server, in the east
#   local    a replica and a server in each of two datacenters that are 50 ms apart; all clients are in the east
# The keyspaces take turns on the same nodes, for about three and a half minutes. Both datacenters share this machine's
# processors. tests/cassandra/wan/with.sh lists the requirements.
#   OMBAK             the program (default: the release build)
#   LOAD_RATE         requests per second (default: 200)
#   LOAD_SECONDS      the duration of each measurement (default: 5)
#   WARM_UP_SECONDS   updates before each turn, so that the west is catching up during `local` and idle during `single` (default: 10)
#   ROUNDS            turns of each keyspace (default: 4)
set -euo pipefail
# shellcheck source=tests/cassandra/wan/servers.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/cassandra/wan/servers.sh"
declare -A ports=([single]=8087 [local]=8088)

use() { export OMBAK_CASSANDRA_KEYSPACE=in_$1 OMBAK_CASSANDRA_DATACENTERS=$1 OMBAK_PBC_LISTEN=127.0.0.1:${ports[$1]}; }
bench() { ombak_in east bench --host "$OMBAK_PBC_LISTEN" --connections 4 --keys 1000 --json "$@"; }
measure() { bench --rate "${LOAD_RATE:-200}" --seconds "${LOAD_SECONDS:-5}" "$@"; }

use single
OMBAK_CASSANDRA_REPLICATION="'east': 1" serve_in east
bench map --each-once >/dev/null
use local
serve_in east
serve_in west
bench map --each-once >/dev/null

order=(single local)
for round in $(seq "${ROUNDS:-4}"); do
    for mode in "${order[@]}"; do
        use "$mode"
        measure map --seed "$round" --warm-up-ms $((${WARM_UP_SECONDS:-10} * 1000)) >"map-$mode-$round.json"
        measure fetch-map --filled --warm-up-ms 500 >"fetch-map-$mode-$round.json"
    done
    order=("${order[1]}" "${order[0]}")
done

use local
# This fails if the west could not keep up.
ombak_in west status | grep '^datacenter'
python3 - <<'END'
import json
from pathlib import Path
from statistics import median

for workload in "map", "fetch-map":
    p50 = {}
    for mode in "single", "local":
        rounds = [json.loads(file.read_text())["latency_us"] for file in sorted(Path().glob(f"{workload}-{mode}-*.json"))]
        p50[mode], p99 = (median(one[name] for one in rounds) for name in ("p50", "p99"))
        print(f"{workload:9} {mode:6} p50 {p50[mode]:6.0f} us, p99 {p99:6.0f} us; p50 by round:", *(one["p50"] for one in rounds))
    print(f"{workload:9} local / single: {p50['local'] / p50['single']:.2f}")
END
