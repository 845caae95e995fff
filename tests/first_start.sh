#!/usr/bin/env bash
# first_start.sh : follows the first steps of README.md in a new clone of the last commit. It builds and starts the server, and sends a
# ping.
#   CARGO_TARGET_DIR   the target directory of the build (default: target/first-start)
#   OMBAK              the absolute path of a program that takes the place of the build
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target/first-start}
work=$(mktemp -d)
server=
trap '[ -z "$server" ] || signal KILL || true; rm -rf "$work"' EXIT

# Signals the server itself. `cargo run` usually becomes the server, but where `cargo` is a script, the server is its child.
signal() { pkill "-$1" -f "^$CARGO_TARGET_DIR/debug/ombak serve" || kill "-$1" "$server"; }

git clone -q "$root" "$work/ombak"
cd "$work/ombak"
command=$(awk '/^```sh$/ { take = 1; next } /^```$/ { if (take) exit } take' README.md)
if [ -n "${OMBAK:-}" ]; then
    command="$OMBAK ${command#cargo run -- }"
    unset OMBAK
fi
echo "$command"
OMBAK_PBC_LISTEN=127.0.0.1:0 OMBAK_HTTP_LISTEN=off OMBAK_GRPC_LISTEN=off bash -c "exec $command" >"$work/out" &
server=$!
until grep -q '^data in ' "$work/out"; do
    kill -0 "$server" 2>/dev/null || { echo "the server did not start"; exit 1; }
    sleep 0.2
done
port=$(sed -n 's/.* serves Riak clients on .*:\([0-9]*\)$/\1/p' "$work/out")
exec 3<>"/dev/tcp/127.0.0.1/$port"
printf '\x00\x00\x00\x01\x01' >&3
[ "$(head -c 5 <&3 | od -An -tx1)" = " 00 00 00 01 02" ] || { echo "no answer to a ping"; exit 1; }
exec 3>&-
signal TERM
wait "$server" || { echo "the server ended with $?"; exit 1; }
server=
echo "the first start passed"
