#!/usr/bin/env bash
# long.sh [PART...] : runs tests of crashes and power failures for much longer than `cargo test` does. Without a PART, it runs all of these:
#   power      power failures at 2,000 points of one run               (OMBAK_POWER_POINTS, OMBAK_POWER_SEED)
#   mixed      kill -9 at random times, under all kinds of requests, 200 rounds  (OMBAK_CRASH_MIXED_ROUNDS, OMBAK_CRASH_SEED)
#   starts     kill -9 during a first start, a migration and a replay of the log, 50 rounds of each
#              (OMBAK_CRASH_FIRST_START_ROUNDS, OMBAK_CRASH_TAKE_OVER_ROUNDS, OMBAK_CRASH_REPLAY_ROUNDS)
#   set        kill -9 under 64 connections that add members to one set, 10 rounds of 500,000 responses
#   grpc       kill -9 under 8 writers, 4 incrementers and 2 readers of maps, with a standby, 10 rounds of 500,000 responses
#              (of both: OMBAK_CRASH_ROUNDS, OMBAK_CRASH_RESPONSES)
#   whole      the test of the whole program: an hour with the default memory under a cap of 4 GiB, and an hour with 256 MB under 1 GiB.
#              With OMBAK_WHOLE_MEMORY_BYTES, there is only that run. It needs Python 2.7 or 3.6 (OMBAK_WHOLE_SECONDS, OMBAK_WHOLE_SEED,
#              OMBAK_WHOLE_CAP_BYTES)
#   failovers  200 failovers between archive standbys under faults (OMBAK_WHOLE_FAILOVERS), and a rolling upgrade as in `faults`
#   shared     the same test with two servers over Cassandra, for half an hour (OMBAK_WHOLE_SECONDS, OMBAK_WHOLE_SEED)
#   hopping    100,000 requests of a client that hops between two servers, and as many overwrites of a key, with times (OMBAK_TEST_REQUESTS)
#   consistent 10,000 increments of one strongly consistent key, by eight clients at two servers (OMBAK_TEST_REQUESTS)
#   retries    100,000 increments with idempotency keys through lost answers and kills, and 10,000 at two servers over Cassandra
#   cassandra  kill -9 and SIGSTOP of two servers over Cassandra, under 64 connections, four parts of 20 s (OMBAK_TEST_SECONDS)
#   histories  20,000 histories of servers over the simulated Cassandra, and 10,000 with two datacenters (OMBAK_SEEDS)
#   limits     the limits of docs/reference/limits.md at their full size, and the sweep after a crash, on one node, with times
#   nodes      starts and requests over three Cassandra nodes, of which some are killed or stopped
#   faults     each fault of three nodes of Cassandra and three servers, 5 rounds (OMBAK_FAULT_ROUNDS). It builds the previous
#              release and runs a rolling upgrade from it, unless OMBAK_EARLIER_PROGRAM names a program.
#              tests/cassandra/faults.sh says what it needs
#   datacenters  users and grants over two datacenters of Cassandra
#   datacenters_upgrade  a rolling upgrade as in `faults`, with two datacenters that both accept writes
#   group      each fault of a group with real servers, 10 rounds (OMBAK_GROUP_ROUNDS), and 100,000 seeds of its simulation (OMBAK_SEEDS).
#              The faults also run beside a second group, and an upgrade as in `faults`. It needs etcd and Go
#   etcd       all tests of groups with etcd 3.5 and 3.6, built from source. It needs micromamba
#   dump       a dump into Cassandra and back, with a set of a million members (OMBAK_TEST_MEMBERS)
#   s3         the tests of archives that fit any S3 server, against the Garage of conda-forge, with writes lost for at most three
#              intervals of a second. It needs micromamba
#   import     an import of 200,000 objects from a second server, killed ten times (OMBAK_TEST_OBJECTS), and the
#              recordings of Riak imported into Cassandra
#   fuzz       each fuzz target for a minute, optimised, with counters in the dependencies too
#   openapi    all runs of schemathesis against /v1 (EXAMPLES)
#   downgrade  the latest release restores a dump and an archive of this version
#   readme     the first steps of README.md in a new clone, with the optimised build
#   install    `cargo install` from git and from the crate, without optimisation
#   release    builds a release, and checks its checksums, its archive and its SBOM (STATIC_OMBAK: see deploy/release.sh)
#   package    the Debian package of that release, under systemd in a clean Debian. It needs root
#   image      its image under runc, the Dockerfile, the Compose file and the manifests for Kubernetes. It needs root
#   static     its program against the usual one in the map benchmark (OMBAK, STATIC_OMBAK: see tests/release/speed.sh)
# Power failures need a C compiler and strace, and Cassandra needs Java 17 and Maven. Each part says what it came to; exit 0 only if all passed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
parts=(readme power mixed starts set grpc group etcd whole failovers shared hopping consistent retries cassandra histories limits nodes faults datacenters
    datacenters_upgrade dump s3 import fuzz openapi downgrade install release package image static)
previous_release=dea43b5b

export OMBAK_TEST_SEED=${OMBAK_TEST_SEED:-$((RANDOM << 15 | RANDOM))}
export PROPTEST_RNG_SEED=$OMBAK_TEST_SEED
export OMBAK_POWER_POINTS=${OMBAK_POWER_POINTS:-2000}
export OMBAK_CRASH_MIXED_ROUNDS=${OMBAK_CRASH_MIXED_ROUNDS:-200}
export OMBAK_CRASH_FIRST_START_ROUNDS=${OMBAK_CRASH_FIRST_START_ROUNDS:-50}
export OMBAK_CRASH_TAKE_OVER_ROUNDS=${OMBAK_CRASH_TAKE_OVER_ROUNDS:-50}
export OMBAK_CRASH_REPLAY_ROUNDS=${OMBAK_CRASH_REPLAY_ROUNDS:-50}
export OMBAK_CRASH_ROUNDS=${OMBAK_CRASH_ROUNDS:-10} OMBAK_CRASH_RESPONSES=${OMBAK_CRASH_RESPONSES:-500000}

run() { # binary filter...
    local binary=$1; shift
    tests/support/cargo_test.sh --release --test "$binary" -- --nocapture --test-threads 1 "$@"
}

power() { run power; }
mixed() { run server --exact crash::mixed::everything_is_whole_after_a_kill_at_any_time; }
starts() { run server crash::starts:: crash::mixed::everything_is_whole_after_kills_while_the_log_is_replayed; }
set_of_members() { run server --exact crash::no_acknowledged_member_of_one_set_is_lost; }
grpc() { run server --exact grpc::crash::the_invariants_hold_over_crashes_and_a_standby_is_equal; }
group() {
    # Only a debug build has the planted faults.
    local faults=(tests/support/cargo_test.sh --test group -- --nocapture faults::)
    OMBAK_GROUP_ROUNDS=${OMBAK_GROUP_ROUNDS:-10} "${faults[@]}" --skip upgraded
    OMBAK_GROUP_ROUNDS=${OMBAK_GROUP_ROUNDS:-10} with_previous_release tests/support/cargo_test.sh --test group -- --nocapture upgraded
    OMBAK_GROUP_ROUNDS=${OMBAK_GROUP_ROUNDS:-10} OMBAK_GROUP_SHARED=1 "${faults[@]}" --skip _found --skip upgraded
    OMBAK_SEEDS=${OMBAK_SEEDS:-0..100000} tests/support/cargo_test.sh --release --lib -- --nocapture group::simulation::nothing
}
etcd() {
    local version
    # conda-forge has only etcd 3.4, and Debian's Go is too old to build the later versions.
    micromamba create -qy -p "$PWD/target/go" -c conda-forge go-nocgo
    for version in 3.5.21 3.6.14; do
        mkdir -p "target/etcd-$version"
        (
            go=$PWD/target/go/bin/go
            cd "target/etcd-$version"
            [ -f go.mod ] || "$go" mod init etcd
            "$go" get "go.etcd.io/etcd/server/v3@v$version"
            CGO_ENABLED=0 "$go" build -o bin/etcd go.etcd.io/etcd/server/v3
            bin/etcd --version
        )
        PATH=$PWD/target/etcd-$version/bin:$PATH tests/support/cargo_test.sh --test group -- --skip upgraded
    done
}
whole() {
    # shellcheck source=tests/suites/clients/python_env.sh
    . tests/suites/clients/python_env.sh
    local memory
    for memory in ${OMBAK_WHOLE_MEMORY_BYTES:-0 $((256 << 20))}; do
        OMBAK_WHOLE_SECONDS=${OMBAK_WHOLE_SECONDS:-3600} OMBAK_WHOLE_MEMORY_BYTES=$memory OMBAK_WHOLE_PYTHON=$CLIENT_PYTHON \
            OMBAK_WHOLE_CAP_BYTES=${OMBAK_WHOLE_CAP_BYTES:-$(((memory == 0 ? 4 : 1) << 30))} run whole --skip failover:: --skip datacenters::
    done
}
failovers() {
    OMBAK_WHOLE_FAILOVERS=${OMBAK_WHOLE_FAILOVERS:-200} run whole failover::random_schedules
    with_previous_release run whole failover::servers_of_an_earlier_release
}
shared() {
    # shellcheck source=tests/suites/clients/python_env.sh
    . tests/suites/clients/python_env.sh
    OMBAK_WHOLE_SECONDS=${OMBAK_WHOLE_SECONDS:-1800} OMBAK_WHOLE_PYTHON=$CLIENT_PYTHON \
        tests/cassandra/with.sh tests/support/cargo_test.sh --release --test whole -- --nocapture promises
}
hopping() {
    OMBAK_TEST_REQUESTS=${OMBAK_TEST_REQUESTS:-100000} tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- --nocapture --test-threads 1 hopping::
}
consistent() {
    OMBAK_TEST_REQUESTS=${OMBAK_TEST_REQUESTS:-10000} tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- consistent::eight_clients
}
retries() {
    OMBAK_TEST_REQUESTS=100000 run server sixteen_clients_that_retry
    OMBAK_TEST_REQUESTS=10000 tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- sixteen_clients_that_retry
}
cassandra() {
    OMBAK_TEST_SECONDS=${OMBAK_TEST_SECONDS:-20} tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- --nocapture disasters::
}
histories() {
    OMBAK_SEEDS=${OMBAK_SEEDS:-0..20000} tests/support/cargo_test.sh --release --lib -- --nocapture cassandra_sim::nothing_acknowledged &&
        OMBAK_SEEDS=${OMBAK_SEEDS:-0..10000} tests/support/cargo_test.sh --release --lib -- --nocapture cassandra_sim::datacenters::random_histories
}
limits() {
    OMBAK_TEST_FULL_SIZE=1 tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- --nocapture --test-threads 1 limits:: sweep::
}
nodes() (
    OMBAK_TEST_NODES=$(mktemp -d)
    trap 'tests/cassandra/stop.sh "$OMBAK_TEST_NODES" --delete' EXIT
    OMBAK_CASSANDRA_CONTACT_POINTS=$(tests/cassandra/start.sh 3 "$OMBAK_TEST_NODES") || exit
    export OMBAK_TEST_NODES OMBAK_CASSANDRA_CONTACT_POINTS OMBAK_CASSANDRA_REPLICATION="'datacenter1': 3"
    tests/cassandra/with.sh tests/support/cargo_test.sh --release --test cassandra_nodes -- --nocapture --test-threads 1
)
# Runs a command with the previous release's program in OMBAK_EARLIER_PROGRAM.
with_previous_release() {
    local dir=$PWD/target/$previous_release
    if [ -z "${OMBAK_EARLIER_PROGRAM:-}" ]; then
        mkdir -p "$dir"
        git archive "$previous_release" | tar -x -C "$dir"
        (cd "$dir"; cargo build --locked --target-dir target)
    fi
    OMBAK_EARLIER_PROGRAM=${OMBAK_EARLIER_PROGRAM:-$dir/target/debug/ombak} "$@"
}
faults() {
    local upgrade=servers_of_an_earlier_release_are_upgraded
    OMBAK_FAULT_ROUNDS=${OMBAK_FAULT_ROUNDS:-5} tests/cassandra/faults.sh --skip "$upgrade" --skip gaps::
    OMBAK_FAULT_ROUNDS=${OMBAK_FAULT_ROUNDS:-5} with_previous_release tests/cassandra/faults.sh "$upgrade"
}
datacenters() (
    # A server would take the variables of the other parts for its configuration.
    unset "${!OMBAK_@}"
    cargo build --locked --release
    tests/cassandra/datacenters.sh
)
datacenters_upgrade() {
    TEST_RUNNER=tests/cassandra/wan/with.sh with_previous_release \
        tests/support/cargo_test.sh --test whole -- --nocapture --test-threads 1 datacenters::operations::an_earlier_release
}
dump() {
    OMBAK_TEST_MEMBERS=${OMBAK_TEST_MEMBERS:-1000000} tests/cassandra/with.sh \
        tests/support/cargo_test.sh --release --test cassandra -- --nocapture backup::
}
s3() {
    micromamba create -qy -p "$PWD/target/garage" -c conda-forge garage
    PATH=$PWD/target/garage/bin:$PATH OMBAK_TEST_IN_TIME=1 tests/support/with_garage.sh \
        tests/support/cargo_test.sh --release --test server -- --test-threads 1 archive::any_server::
}
import() {
    OMBAK_TEST_OBJECTS=${OMBAK_TEST_OBJECTS:-200000} run server --exact migration::second_ombak::an_import_that_is_killed_ten_times_ends_equal
    tests/cassandra/with.sh tests/support/cargo_test.sh --release --test server -- --test-threads 1 migration::any_store::
}
readme() { OMBAK='' tests/first_start.sh; }
fuzz() { tests/fuzz/run.sh 60; }
# A server would take the variables of the other parts for its configuration.
of_release() (unset "${!OMBAK_@}"; "$@")
openapi() {
    cargo build --locked --release
    of_release tests/suites/openapi/run.sh
}
downgrade() {
    with_previous_release tests/support/cargo_test.sh --test server -- releases::downgrade::
}
install() { of_release tests/release/cargo.sh; }
release() {
    of_release deploy/release.sh
    of_release tests/release/files.sh
}
package() { of_release tests/release/package.sh; }
image() { of_release tests/release/image.sh; }
static() { of_release tests/release/speed.sh; }

for part in "$@"; do
    case " ${parts[*]} " in
        *" $part "*) ;;
        *) sed -n '2,/^set/{/^#/p}' "$0" >&2; exit 2 ;;
    esac
done
[ $# -gt 0 ] || set -- "${parts[@]}"
for part in "$@"; do
    echo "== $part with OMBAK_TEST_SEED=$OMBAK_TEST_SEED"
    case $part in
        set) set_of_members ;;
        *) "$part" ;;
    esac
done
echo "== passed in $SECONDS s: $*"
