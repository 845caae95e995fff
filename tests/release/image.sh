#!/usr/bin/env bash
# image.sh : runs the image of a release with runc, in a network of its own. It also checks the Dockerfile, the Compose file and the
# manifests for Kubernetes, as far as that goes without Docker and Kubernetes. It must run as root, and installs validators from PyPI.
#   COMPOSE   version 2 or later of Docker Compose (default: `docker compose`)
set -euo pipefail
self=$(realpath "${BASH_SOURCE[0]}")
# shellcheck source=tests/release/common.sh
. "$(dirname "$self")/common.sh"
need_root
need_tools umoci runc skopeo buildah dnsmasq ip unshare curl jq openssl
venv=target/tools/kubernetes
if [ "${1:-}" != --isolated ]; then
    [ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
    "$venv/bin/pip" install -q --disable-pip-version-check kubernetes-validate==1.37.0
    DIST=$DIST exec unshare --net "$self" --isolated
fi
ip link set lo up
image=$(echo "$DIST"/*.oci.tar)
work=$(mktemp -d)
dns=
runc() { command runc --root "$work/runc" "$@"; }
trap 'runc delete --force ombak 2>/dev/null || true; [ -z "$dns" ] || kill "$dns"; wait; rm -rf --one-file-system "$work"' EXIT

bytes=$(wc -c <"$image")
expect "the image has at most 25 MB: $bytes bytes" 1 $((bytes <= 25000000))
skopeo inspect --config --raw "oci-archive:$image" >"$work/config.json"
expect "it is also an archive of Docker" "$(jq .rootfs "$work/config.json" | cksum)" \
    "$(skopeo inspect --config --raw "docker-archive:$image" | jq .rootfs | cksum)"
mapfile -t health < <(jq -r '.config.Healthcheck.Test[1:][]' "$work/config.json")
mkdir "$work/layout"
tar -xf "$image" -C "$work/layout"
umoci unpack --image "$work/layout:$(umoci list --layout "$work/layout")" "$work/bundle"
mv "$work/bundle/config.json" "$work/runtime.json"
# Docker fills a new volume in this way.
cp -a "$work/bundle/rootfs/var/lib/ombak" "$work/volume"

# Sets up the next container as the Compose file does: a read-only root, no capabilities, and a volume.
configure() { # [SOURCE:DESTINATION | NAME=VALUE]...
    jq '.root.readonly = true | .process.terminal = false | .process.capabilities = {} | .process.noNewPrivileges = true
        | .linux.namespaces |= map(select(.type != "network")) | .mounts |= map(select(.destination != "/var/lib/ombak"))
        | .process.env += [$ARGS.positional[] | select(startswith("/") | not)]
        | .mounts += [$ARGS.positional[] | select(startswith("/")) | split(":")
            | {source: .[0], destination: .[1], type: "bind", options: ["bind"]}]' \
        "$work/runtime.json" --args "$work/volume:/var/lib/ombak" "$@" >"$work/bundle/config.json"
}
start() {
    runc run --bundle "$work/bundle" ombak >"$work/log" 2>&1 </dev/null &
    container=$!
}
stop() {
    local status=0
    runc kill ombak TERM
    wait "$container" || status=$?
    expect "SIGTERM ends the container with exit code 0" 0 "$status"
}
inside() { runc exec ombak "$@"; }
# A server that listened on 127.0.0.1 alone would not answer at this address.
ping_from_outside() { "$work/bundle/rootfs/usr/bin/ombak" ping --host 127.0.0.2:8087; }
http() { curl -sS --noproxy '*' "${@:2}" "http://127.0.0.2:$1"; }

mkdir -m 755 "$work/schemas"
echo set >"$work/schemas/carts.dt"
echo map >"$work/schemas/maps.dt"
refusal() { configure "$@"; timeout 60 runc --root "$work/runc" run --bundle "$work/bundle" ombak 2>&1 </dev/null || echo "exit code $?"; }
anonymous=OMBAK_ALLOW_ANONYMOUS=true
expect "it refuses to start without security" "*$anonymous*exit code 1" "$(refusal)"
echo 'buckets.default.allow_mult = true' >"$work/user.conf"
expect "it refuses to ignore Riak's configuration" '*/etc/riak/user.conf*config convert*exit code 1' \
    "$(refusal "$anonymous" "$work/user.conf:/etc/riak/user.conf")"
# Docker creates mount points in the container's own layer, but runc creates them in the bundle.
rm "$work/bundle/rootfs/etc/riak/user.conf"
rm -r "$work/volume/data"

configure "$anonymous" "$work/schemas:/etc/riak/schemas"
began=${EPOCHREALTIME/[.,]/}
start
eventually ping_from_outside
took_ms=$(((${EPOCHREALTIME/[.,]/} - began) / 1000))
expect "it answers a ping within a second of its first start: $took_ms ms" 1 $((took_ms <= 1000))
expect "it does not run as root" 65532 "$(stat -c %u "/proc/$(runc state ombak | jq .pid)/task")"
expect "its health check passes" 'TRUE *' "$(inside "${health[@]}")"
expect "it takes /etc/riak/schemas" '*carts is active*datatype: set*' "$(inside riak-admin bucket-type status carts)"
inside riak-admin bucket-type create plain '{"props": {}}'
expect "it has riak-admin and riak" 'plain has been activated*' "$(inside riak admin bucket-type activate plain)"
expect "it refuses an unknown host name" '*http_hosts*' "$(http 8098/ping -H 'Host: rebind.example')"
add_visit inside ombak
stop

configure "$anonymous"
start
eventually ping_from_outside
expect_visits "it keeps a map across a restart" 1 inside ombak
add_visit inside ombak
runc kill ombak KILL
wait "$container" || true
start
eventually ping_from_outside
expect "and across a kill, over HTTP" 2 "$(http 8098/types/maps/buckets/users/datatypes/alice | jq .value.visits_counter)"
stop

# These files are as on another distribution. The static program could not load the modules that they name.
tests/suites/security/make_certs.sh "$work/tls"
chmod -R a+rX "$work/tls"
echo 'hosts: mdns4_minimal [UNAVAIL=return] resolve' >"$work/nsswitch.conf"
printf '%s\n' 'openssl_conf = a' '[a]' 'providers = b' '[b]' 'fips = c' 'base = c' '[c]' 'activate = 1' >"$work/openssl.cnf"
printf '%s\n' 'nameserver 127.0.0.53' 'search ombak.test' >"$work/resolv.conf"
echo '127.0.0.2 in-hosts' >"$work/hosts"
mkdir -m 755 "$work/empty"
dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file --no-resolv --no-hosts --bind-interfaces --listen-address 127.0.0.53 \
    --local /ombak.test/ --host-record riak-test.ombak.test,127.0.0.2 &
dns=$!
configure "$work/"{nsswitch.conf:/etc/nsswitch.conf,resolv.conf:/etc/resolv.conf,hosts:/etc/hosts,openssl.cnf:/usr/lib/ssl/openssl.cnf} \
    "$work/"{tls:/tls,empty:/etc/ssl,tls/ca.pem:/etc/pki/tls/certs/ca-bundle.crt} \
    OMBAK_TLS_CERTIFICATE_FILE=/tls/server.pem OMBAK_TLS_KEY_FILE=/tls/server-key.pem OMBAK_TLS_REQUIRED=false "$anonymous"
start
eventually ping_from_outside
expect "names resolve by /etc/hosts" pong "$(inside ombak ping --host in-hosts:8087)"
expect "names resolve by DNS" pong "$(inside ombak ping --host riak-test:8087)"
expect "TLS works with the system's authorities" pong "$(inside ombak ping --host riak-test:8087 --tls)"
expect "it refuses another name" '*hostname mismatch*' "$(inside ombak ping --host in-hosts:8087 --tls 2>&1)"
stop

echo "== the Dockerfile, with the files of the release in the place of its first stage"
mkdir -p "$work/built/src/target"
cp -a target/stage "$work/built/src/target"
builder=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
"${builder[@]}" build --quiet --format docker --pull-never --build-context "build=$work/built" --ignorefile /dev/null \
    --file deploy/Dockerfile --tag "docker-archive:$work/built.tar" "$work/empty"
settings() { jq -S '.config | {User, Env, WorkingDir, Volumes, ExposedPorts, Healthcheck, Entrypoint, Cmd}'; }
expect "it gives the same settings" '' \
    "$(diff <(settings <"$work/config.json") <(skopeo inspect --config --raw "docker-archive:$work/built.tar" | settings))"
skopeo copy --quiet "docker-archive:$work/built.tar" "oci:$work/layout:built"
umoci unpack --image "$work/layout:built" "$work/built/bundle"
umoci unpack --image "$work/layout:$(umoci list --layout "$work/layout" | grep -vx built)" "$work/released"
files() { find "$1/rootfs" -mindepth 1 -printf '%P %y %m %U:%G %l\n' | sort; }
expect "it gives the same files" '' "$(diff <(files "$work/released") <(files "$work/built/bundle"))"

echo "== Compose and Kubernetes"
read -ra compose <<<"${COMPOSE:-docker compose}"
mapfile -t variables < <("${compose[@]}" -f deploy/compose.yaml config --format json |
    jq -r '.services.ombak.environment | to_entries[] | "\(.key)=\(.value)"')
expect "Compose accepts its file" 'OMBAK_*' "${variables[*]}"
"$venv/bin/kubernetes-validate" --strict deploy/kubernetes/*.yaml >"$work/validated" || cat "$work/validated"
expect "all objects follow the schemas of Kubernetes" "$(cat deploy/kubernetes/*.yaml | grep -c '^kind:')" "$(grep -c '^INFO' "$work/validated")"
query() { # manifest filter
    "$venv/bin/python" -c 'import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(sys.stdin))))' <"deploy/kubernetes/$1.yaml" |
        jq -r ".[] | $2"
}
variables_of() { query "$1" 'select(.kind == "ConfigMap").data | to_entries[] | "\(.key)=\(.value)"'; }
mkdir -m 755 "$work/secret"
cp "$work"/tls/server{,-key}.pem "$work/secret"
echo 0123456789abcdef >"$work/secret/metrics-token"
printf '%s\n' 'add-user app password=secret' 'add-source all 0.0.0.0/0 password' enable >"$work/secret/commands"
chmod a+r "$work"/secret/*
secret=$work/secret:/etc/ombak/security
configure "${variables[@]}" "$secret"
start
eventually ping_from_outside
for manifest in single cassandra; do
    mapfile -t variables < <(variables_of "$manifest")
    expect "the settings of $manifest.yaml are valid" '*is valid*' "$(runc exec "${variables[@]/#/--env=}" ombak ombak config check)"
done
stop
# Kubernetes gives the volume to root, and to the group in fsGroup.
rm -r "$work/volume"
install -d -g 65532 -m 2775 "$work/volume"
for manifest in single cassandra; do
    # There is no Cassandra here, and the probes are the same over both stores.
    mapfile -t variables < <(variables_of "$manifest" | grep -v 'STORE\|CASSANDRA\|DELAY')
    configure "${variables[@]}" "$secret"
    start
    eventually inside "${health[@]}"
    expect "$manifest.yaml requires a login" 401 "$(curl -sk --noproxy '*' -o /dev/null -w '%{http_code}' https://127.0.0.2:8443/ping)"
    # shellcheck disable=SC2016 # these are variables of jq
    probes=$(query "$manifest" '.spec.template.spec.containers[]? | .ports as $ports | .. | .httpGet? // empty
        | .port as $name | "\($ports[] | select(.name == $name).containerPort)\(.path)"')
    expect "the probes of $manifest.yaml answer" 200200200 "$(for probe in $probes; do http "$probe" -o /dev/null -w '%{http_code}'; done)"
    stop
done
summary
