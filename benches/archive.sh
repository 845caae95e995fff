#!/usr/bin/env bash
# archive.sh : measures what an archive costs map updates, and how far a standby lags at half of their top rate.
# The archive is a directory, unless tests/support/with_garage.sh runs this.
#   OMBAK          the program (default: the release build)
#   LOAD_SECONDS   how long each load runs (default: 5)
#   ROUNDS         pairs of loads without and with an archive (default: 5)
set -euo pipefail
# shellcheck source=tests/support/server.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/support/server.sh"
need_program
need_tools python3
work=$(mktemp -d) seconds=${LOAD_SECONDS:-5} primary=
trap 'kill_server; SERVER_PID=$primary; kill_server; wait; rm -rf "$work"' EXIT
archives=file://$work/archives
if [ -n "${OMBAK_TEST_S3:-}" ]; then
    read -r OMBAK_ARCHIVE_S3_ENDPOINT bucket AWS_REGION AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY <<<"$OMBAK_TEST_S3"
    export OMBAK_ARCHIVE_S3_ENDPOINT AWS_REGION AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY
    archives=s3://$bucket/bench-$$
    unset OMBAK_TEST_S3
fi

json() { python3 -c "import json, sys; found = json.load(sys.stdin); print($1)"; }
load() { # PORT [flags of bench]
    "$OMBAK" bench map --host "127.0.0.1:$1" --json "${@:2}" | json 'round(found["requests_per_second"])'
}

rate=0
for pipeline in 1 16; do
    for round in $(seq "${ROUNDS:-5}"); do
        for url in "" "$archives/$pipeline-$round"; do
            OMBAK_ARCHIVE_URL=$url start_server "$work/alone"
            load "$PORT" --seconds "$seconds" --pipeline "$pipeline"
            stop_server
            rm -rf "$work/alone" "$work/archives"
        done
    done >"$work/rates"
    read -r without with ratio < <(python3 -c 'import statistics as s, sys; r = list(map(int, sys.stdin))
print(round(s.median(r[::2])), round(s.median(r[1::2])), round(s.median(b / a for a, b in zip(r[::2], r[1::2])), 2))' <"$work/rates")
    echo "map updates a second, $pipeline in flight on each connection: $without, and $with with an archive; median of the ratios $ratio"
    rate=$((with / 2 > rate ? with / 2 : rate))
done

OMBAK_ARCHIVE_URL=$archives/followed start_server "$work/primary"
primary=$SERVER_PID primary_port=$PORT
OMBAK_STANDBY_OF_ARCHIVE=$archives/followed start_server "$work/standby"
load "$primary_port" --seconds $((3 * seconds)) --rate "$rate" --pipeline 16 >"$work/rate" &
writer=$!
# The primary writes all the time, so the age of the standby's last write is its whole lag.
python3 - "$HTTP_PORT" $((3 * seconds)) <<'PYTHON'
import re, statistics, sys, time, urllib.request
end, lags = time.monotonic() + int(sys.argv[2]), []
while time.monotonic() < end:
    time.sleep(0.1)
    metrics = urllib.request.urlopen(f"http://127.0.0.1:{sys.argv[1]}/metrics").read().decode()
    lags.append(float(re.search(r"^ombak_archive_standby_write_age_seconds (.*)", metrics, re.M)[1]))
print(f"lag of a standby: median {statistics.median(lags):.1f} s, at most {max(lags):.1f} s")
PYTHON
wait "$writer"
echo "  at $(cat "$work/rate") map updates a second, of $rate that were due"
