#!/usr/bin/env bash
# with_garage.sh COMMAND... : runs a command beside the S3 server Garage on loopback. OMBAK_TEST_S3 has its endpoint, a bucket,
# the region, a key and its secret.
set -euo pipefail
work=$(mktemp -d)
trap 'kill "${server:-}" 2>/dev/null; wait; rm -rf "$work"' EXIT
free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }
rpc=127.0.0.1:$(free_port) api=127.0.0.1:$(free_port)
key=GK$(openssl rand -hex 12) secret=$(openssl rand -hex 32)
export GARAGE_CONFIG_FILE=$work/garage.toml
cat >"$GARAGE_CONFIG_FILE" <<TOML
metadata_dir = "$work/meta"
data_dir = "$work/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "$rpc"
rpc_public_addr = "$rpc"
rpc_secret = "$(openssl rand -hex 32)"

[s3_api]
s3_region = "garage"
api_bind_addr = "$api"
TOML
garage server >"$work/log" 2>&1 &
server=$!
(
    for _ in $(seq 100); do garage status && break; sleep 0.2; done
    garage layout assign -z here -c 10G "$(garage node id -q | cut -d@ -f1)" &&
        garage layout apply --version 1 &&
        garage bucket create backups &&
        garage key import --yes "$key" "$secret" &&
        garage bucket allow --read --write backups --key "$key"
) >>"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
OMBAK_TEST_S3="http://$api backups garage $key $secret" "$@"
