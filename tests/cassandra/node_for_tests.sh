# Functions for bash scripts whose servers store objects in Cassandra:
#   start_cassandra DIR   starts a node on DIR, and exports OMBAK_STORE and OMBAK_CASSANDRA_... for servers. The node requires a
#                         password, and accepts TLS. If OMBAK_CASSANDRA_CONTACT_POINTS is set, its cluster is used instead.
#   stop_cassandra        stops the node, and removes its data
# A killed node loses no acknowledged writes, because all writes wait for the next sync of its log. If CASSANDRA_COMMITLOG_SYNC
# is `periodic`, the node answers before the sync, as it does by default. Then latencies can be compared.
# CASSANDRA_CERTIFICATES is the directory of ca.pem, server.pem and server-key.pem.

CASSANDRA_DIR=

start_cassandra() {
    export OMBAK_STORE=cassandra OMBAK_CASSANDRA_DATACENTER=${OMBAK_CASSANDRA_DATACENTER:-datacenter1}
    export OMBAK_CASSANDRA_REPLICATION=${OMBAK_CASSANDRA_REPLICATION:-"'$OMBAK_CASSANDRA_DATACENTER': 1"}
    # Each test has several servers, and they share the machine with the node.
    export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)}
    [ -z "${OMBAK_CASSANDRA_CONTACT_POINTS:-}" ] || return 0
    local scripts
    scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
    mkdir -p "$1/certificates"
    CASSANDRA_DIR=$(cd "$1" && pwd)
    export CASSANDRA_CERTIFICATES=$CASSANDRA_DIR/certificates
    make_cassandra_certificates "$CASSANDRA_CERTIFICATES" "${CASSANDRA_NET:-127.0.0}.1" || return 1
    : >"$CASSANDRA_DIR/more.yaml"
    if [ "${CASSANDRA_COMMITLOG_SYNC:-group}" = periodic ]; then
        printf '%s\n' 'commitlog_sync: periodic' 'commitlog_sync_period: 10000ms' >"$CASSANDRA_DIR/more.yaml"
        export OMBAK_DURABILITY=relaxed:10000
    fi
    cat >>"$CASSANDRA_DIR/more.yaml" <<YAML
# A single node has no replica to wait for, so only a busy machine could exceed these timeouts.
read_request_timeout: 60s
range_request_timeout: 60s
write_request_timeout: 60s
request_timeout: 60s
authenticator: PasswordAuthenticator
client_encryption_options:
  enabled: true
  optional: true
  require_client_auth: true
  ssl_context_factory:
    class_name: org.apache.cassandra.security.PEMBasedSslContextFactory
  keystore: $CASSANDRA_CERTIFICATES/node-and-key.pem
  truststore: $CASSANDRA_CERTIFICATES/ca.pem
YAML
    printf cassandra >"$CASSANDRA_DIR/password"
    # Each test has a keyspace of its own, and each table takes heap.
    OMBAK_CASSANDRA_CONTACT_POINTS=$(CASSANDRA_HEAP=${CASSANDRA_HEAP:-4G} CASSANDRA_YAML=$CASSANDRA_DIR/more.yaml "$scripts/start.sh" 1 "$CASSANDRA_DIR/nodes") || return 1
    export OMBAK_CASSANDRA_CONTACT_POINTS OMBAK_CASSANDRA_USERNAME=cassandra OMBAK_CASSANDRA_PASSWORD_FILE=$CASSANDRA_DIR/password
}

stop_cassandra() {
    [ -n "$CASSANDRA_DIR" ] || return 0
    "$(dirname "${BASH_SOURCE[0]}")/stop.sh" "$CASSANDRA_DIR/nodes" --delete
    rm -rf "$CASSANDRA_DIR"
    CASSANDRA_DIR=
    unset OMBAK_STORE "${!OMBAK_CASSANDRA_@}"
}

# Creates an authority, a certificate for the node, one for servers of Ombak, and an authority that signed neither.
make_cassandra_certificates() ( # DIR ADDRESS
    set -e
    cd "$1"
    local name
    for name in ca stranger; do
        openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -keyout "$name-key.pem" -out "$name.pem" -subj "/CN=$name" \
            -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign 2>/dev/null
    done
    for name in node server; do
        openssl req -newkey rsa:2048 -nodes -keyout "$name-key.pem" -out "$name.csr" -subj "/CN=$name" 2>/dev/null
        openssl x509 -req -days 3650 -in "$name.csr" -CA ca.pem -CAkey ca-key.pem -CAcreateserial -out "$name.pem" \
            -extfile <(printf 'subjectAltName=IP:%s\n' "$2") 2>/dev/null
    done
    cat node-key.pem node.pem >node-and-key.pem
)
