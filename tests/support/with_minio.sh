#!/usr/bin/env bash
# with_minio.sh COMMAND... : runs a command with a MinIO server on loopback. MinIO supports conditional puts.
# OMBAK_TEST_S3 contains its endpoint, a bucket, the region, an access key and the key's secret.
set -euo pipefail
work=$(mktemp -d)
trap 'kill "${server:-}" 2>/dev/null; wait; rm -rf "$work"' EXIT
address=127.0.0.1:$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
key=ombak secret=$(openssl rand -hex 16)
# Each top-level directory is a bucket.
mkdir -p "$work/data/backups"
MINIO_ROOT_USER=$key MINIO_ROOT_PASSWORD=$secret MINIO_BROWSER=off MINIO_UPDATE=off \
    minio server --quiet --address "$address" --certs-dir "$work/certs" "$work/data" >"$work/log" 2>&1 &
server=$!
curl --silent --fail --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused "http://$address/minio/health/cluster" ||
    { cat "$work/log" >&2; exit 1; }
OMBAK_TEST_S3="http://$address backups us-east-1 $key $secret" "$@"
