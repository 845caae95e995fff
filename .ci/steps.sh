#!/usr/bin/env bash
# steps.sh STEP : what each step of .ci/run does.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=tests/support/server.sh
. tests/support/server.sh

# Installs the Debian packages whose programs are missing.
tools() {
    local missing=() tool sudo=()
    for tool in openssl pkg-config g++ strace curl zstd /usr/bin/time:time shellcheck chromium pkill:procps flock:util-linux promtool:prometheus \
        etcd:etcd-server etcdctl:etcd-client faketime protoc:protobuf-compiler nc:netcat-openbsd h2load:nghttp2-client; do
        command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
    done
    PATH=$PATH:/usr/sbin command -v haproxy >/dev/null || missing+=(haproxy)
    PATH=$PATH:/usr/sbin command -v nginx >/dev/null || missing+=(nginx-light)
    PATH=$PATH:/usr/sbin command -v ip >/dev/null || missing+=(iproute2)
    pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
    # Only Cassandra runs on Java 17.
    compgen -G '/usr/lib/jvm/*-17-*/bin/java' >/dev/null || missing+=(openjdk-17-jre-headless)
    # The unprivileged tests cannot use a Python in root's home directory.
    [ -x /usr/bin/python3 ] || missing+=(python3)
    if [ ${#missing[@]} -gt 0 ]; then
        [ "$(id -u)" = 0 ] || sudo=(sudo)
        "${sudo[@]}" apt-get update
        # With this run level the services of Prometheus, HAProxy and etcd do not start.
        "${sudo[@]}" env RUNLEVEL=1 apt-get install -y --no-install-recommends "${missing[@]}"
    fi
    need_version Python 3.15 python3 --version
    need_version Node 26 node --version
    need_version Go 1.27 go version
    need_version Java 25 javac --version
    need_version Maven 3.10 mvn --batch-mode --version
}

# Debian's packages of these languages are too old.
need_version() { # name version command...
    local found
    found=$("${@:3}" | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
    printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet || { echo "$1 $2 or later is missing."; return 1; }
}

# Checks the hosted workflow.
workflow() {
    local dir=$PWD/target/actionlint version=1.7.12
    if [ ! -x "$dir/bin/actionlint" ] && command -v micromamba >/dev/null; then
        micromamba create -qy -p "$dir" -c conda-forge "actionlint=$version"
    elif [ ! -x "$dir/bin/actionlint" ]; then
        GOBIN=$dir/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
    fi
    "$dir/bin/actionlint" .github/workflows/*.yml
}

# Puts a program on the PATH.
install_from_conda() { # program package
    local dir=$PWD/target/$1
    PATH=$PATH:$dir/bin
    command -v "$1" >/dev/null || micromamba create -qy -p "$dir" -c conda-forge "$2"
}

new_server() {
    work=$(mktemp -d)
    trap 'kill_server; rm -rf "$work"' EXIT
    start_server "$work"
}

# Runs the test suite of a client against a new server with the necessary bucket types.
client_suite() { # script [argument...]
    new_server
    tests/suites/clients/setup-types.sh "$OMBAK" "$work/data"
    [ -z "${OVER_HTTP:-}" ] || export CLIENTS_HTTP_PORT=$HTTP_PORT
    "tests/suites/clients/$1" 127.0.0.1 "$PORT" "${@:2}"
    stop_server
}

# Shows the output of passed tests too, for the summary.
cargo_test() {
    [[ " $* " = *" -- "* ]] || set -- "$@" --
    tests/support/cargo_test.sh "$@" --show-output
}

# If the seconds are empty, this runs the fixed rounds.
whole() { # seconds [filter]
    # shellcheck source=tests/suites/clients/python_env.sh
    . tests/suites/clients/python_env.sh
    OMBAK_WHOLE_SECONDS=${OMBAK_WHOLE_SECONDS:-$1} OMBAK_WHOLE_PYTHON=$CLIENT_PYTHON \
        tests/support/cargo_test.sh --test whole -- --nocapture --test-threads 1 "${@:2}"
}

# Runs tests of tests/whole/datacenters with a new pair of Cassandra nodes.
in_datacenters() {
    TEST_RUNNER=tests/cassandra/wan/with.sh tests/support/cargo_test.sh --test whole -- --nocapture --test-threads 1 "$@"
}

case $1 in
    tools | workflow) "$1" ;;
    format) cargo fmt --all --check ;;
    scripts) .ci/lint.sh ;;
    deny)
        .ci/deny.sh
        echo 'skipped: the advisories, which need GitHub: .ci/run advisories' ;;
    advisories) .ci/deny.sh advisories ;;
    clippy)
        # --all-targets would override --test, and omit the tests that need a cluster, etcd or minutes.
        cargo clippy --locked --lib --bins --examples --benches --test '*' -- -D warnings
        cargo clippy --locked --package ombak-load --examples -- -D warnings
        (cd tests/group/porcupine; go vet .; [ -z "$(gofmt -l .)" ]) ;;
    without-features) cargo clippy --locked --no-default-features -- -D warnings ;;
    rustdoc) RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --lib ;;
    # BUILT names the targets of the steps that follow. Together they use all cores.
    build) read -ra targets <<<"$BUILT"; cargo test --locked --no-run --test house "${targets[@]}" ;;
    cargo-test) TEST_RUNNER=.ci/unprivileged.sh cargo_test ;;
    # An ordinary user may have to skip these tests. This step allows no skip.
    privileged)
        [ "$(id -u)" = 0 ] || export TEST_RUNNER=sudo
        cargo_test --test power --test server privileged_ ;;
    # The same tests with larger inputs and more random rounds, and the stress tests.
    full-size)
        export OMBAK_TEST_FULL_SIZE=1
        TEST_RUNNER=.ci/unprivileged.sh cargo_test --lib --test power --test server -- \
            --include-ignored --skip privileged_ --test-threads 3 ;;
    unit-tests) cargo_test --lib --test house ;;
    # The step `cargo-test` plays the first seeds, and tests/long.sh plays many more.
    histories)
        OMBAK_SEEDS=150..5000 cargo_test --lib cassandra_sim::nothing_acknowledged
        OMBAK_SEEDS=40..400 cargo_test --lib cassandra_sim::promises
        OMBAK_SEEDS=4..120 cargo_test --lib cassandra_sim::datacenters::random_histories
        OMBAK_SEEDS=0..10000 cargo_test --lib archive::simulation::one_promotion_wins
        OMBAK_SEEDS=0..2000 cargo_test --lib group::simulation::nothing_acknowledged ;;
    # tests/long.sh runs it for two hours.
    whole-long) whole 180 --skip failover:: --skip datacenters:: ;;
    whole) whole '' --skip failover:: --skip datacenters:: ;;
    # This seed's schedule has a planned, an unplanned and a concurrent promotion, a restore, a moved and a lost directory,
    # a full disk, an archive outage and a merge. tests/long.sh has the upgrade from the previous release.
    failover) OMBAK_TEST_SEED=${OMBAK_TEST_SEED:-2914} cargo_test --test whole -- failover::{random_schedules,failover_and_failback,merges_after} ;;
    failovers) OMBAK_WHOLE_FAILOVERS=${OMBAK_WHOLE_FAILOVERS:-30} cargo_test --test whole -- failover::{random_schedules,a_restore_that_misses,a_mistaken,failovers_,merges_after} ;;
    failover-minio)
        install_from_conda minio minio-server
        OMBAK_WHOLE_FAILOVERS=${OMBAK_WHOLE_FAILOVERS:-3} tests/support/with_minio.sh \
            tests/support/cargo_test.sh --test whole -- failover::{random_schedules,failover_and_failback} ;;
    failover-garage)
        install_from_conda garage garage
        tests/support/with_garage.sh tests/support/cargo_test.sh --test whole -- failover::{failover_and_failback,merges_after} ;;
    datacenters) in_datacenters datacenters::partitions_lose_nothing ;;
    datacenters-operations)
        in_datacenters datacenters::{catch_up,cut_off,operations}:: --skip an_earlier_release --skip a_lost_datacenter
        in_datacenters --ignored datacenters::operations::a_lost_datacenter ;;
    # tests/long.sh builds the previous release.
    datacenters-upgrade) tests/long.sh datacenters_upgrade ;;
    downgrade) tests/long.sh downgrade ;;
    datacenters-scripts)
        examples/two-datacenters.sh
        ROUNDS=1 LOAD_RATE=20 LOAD_SECONDS=1 WARM_UP_SECONDS=1 benches/datacenters.sh ;;
    group) cargo_test --test group -- check:: operations:: releases:: security:: shards:: faults::{the_primary_is_killed,etcd_is_away} ;;
    # All tests of groups, except the upgrade: tests/long.sh builds the previous release.
    group-faults) cargo_test --test group -- --skip members_of_an_earlier_release ;;
    # One round of some faults. tests/long.sh plays all of them.
    faults) tests/cassandra/faults.sh planted a_node_is_killed off_by_200_ms basho:: ;;
    # tests/long.sh makes separate builds for these two.
    first-start) tests/first_start.sh ;;
    fuzz) FUZZ_DEBUG=1 tests/fuzz/run.sh 10 ;;
    # These three check only that the benches run. The speed does not matter.
    bench)
        new_server
        for workload in ping get put counter set map fetch-set fetch-map bigset mixed; do
            "$OMBAK" bench "$workload" --host "127.0.0.1:$PORT" --connections 4 --pipeline 4 --keys 100 --seconds 1 --json
        done
        "$OMBAK" bench counter --host "127.0.0.1:$PORT" --connections 4 --rate 1000 --seconds 1 --json
        "$OMBAK" bench fsync --dir "$work" --seconds 1 --json
        stop_server
        expect_no_warnings "$work" ;;
    large)
        benches/large.sh --objects 100000 --values text --counters 10000 --members 10000 --seconds 1 --rewrites 0 --few 1000 --few-seconds 1 ;;
    # It writes about 50 GB, which would take a debug build hours.
    growth) OMBAK='' benches/large.sh --phases grow --values text --dir "${TMPDIR:-target}" --check ;;
    bench-scripts)
        benches/stalls.sh steady --rate 500 --seconds 1 --objects 1000
        benches/stalls.sh updates --elements 2000 --updates 1 --seconds 1 --objects 1000
        # The other cases wait for the store's own timers.
        benches/bystander.sh --megabytes 5 --rate 200 --seconds 1 checkpoint paused-sets paused-pbc sweep
        QUERY_SECONDS=0 benches/expiry.sh 1
        FEED=1 MAPS=100 RATE=10 RUN_SECONDS=3 benches/deadlines.sh idle stream
        benches/compare.sh -p "$OMBAK" -n 1 -s 1 -k 100 put-64 get-64 map-64 fetch-map-64
        install_from_conda valkey-server valkey-server
        benches/compare.sh -n 1 -s 1 -k 100 {map,hset,fetch-map,counter,put,get,ping}-64 latency-map
        install_from_conda pgbench postgresql
        benches/compare.sh -P -i pbc,v1 -n 1 -s 1 -k 100 map-8 {query,indexed}-16
        benches/compare.sh -a -w 1 -n 1 -s 1 -k 100 -i v1,async,node transaction-1
        benches/compare.sh -a -w 0 -n 1 -s 1 -k 100 -i http,python fetch-map-16
        TRAINING_KEYS=100 deploy/pgo/train.sh target/training
        ROUNDS=1 KEYS=100 benches/untrained.sh "$OMBAK" "$OMBAK"
        benches/chart.py | cmp - docs/reference/performance.svg
        FACTORS=1 benches/import.sh 1000
        LOAD_RATE=200 LOAD_SECONDS=1 benches/backup.sh 1000
        benches/archive_restore.py 1200
        LOAD_SECONDS=1 ROUNDS=1 benches/archive.sh ;;
    # The recordings limit the time of eight concurrent failed logins. In a debug build, PBKDF2 alone can exceed that limit,
    # because its generic code is compiled without optimization. The other security steps use PBKDF2.
    security) OMBAK_PASSWORD_HASH=argon2id tests/suites/security/run.sh ;;
    transcripts | compat | http | metrics | prometheus | grpc | pbc | console | search | libraries) "tests/suites/$1/run.sh" ;;
    # Without short-lived idempotency keys, the writes would exceed this limit many times.
    soak) OMBAK_IDEMPOTENCY_KEYS_MAX=1000 TTL=1s CALLERS=16 benches/soak.sh 15 5 ;;
    # tests/long.sh makes all runs.
    openapi) SEED=1 EXAMPLES=10 tests/suites/openapi/run.sh maps ;;
    generated-clients) tests/suites/openapi/clients.sh ;;
    http-browser | security-*) "tests/suites/${1/-//}.sh" ;;
    examples) tests/suites/clients/examples.sh python node java go mirror ;;
    rust-example) tests/suites/clients/examples.sh rust ;;
    java-client) tests/suites/clients/java.sh ;;
    python-deadlines) tests/suites/clients/deadlines.sh ;;
    standby-clients) tests/suites/clients/standby.sh ;;
    python-client) tests/suites/clients/python.sh ;;
    # The test of a search as the input of a job has a phase in JavaScript.
    python-suite) OMBAK_MAPREDUCE_JAVASCRIPT=true client_suite python_suite.sh ;;
    python-http) OVER_HTTP=1 OMBAK_MAPREDUCE_JAVASCRIPT=true client_suite python_suite.sh ;;
    python-javascript) CLIENTS_ALL=1 OMBAK_MAPREDUCE_JAVASCRIPT=true client_suite python_suite.sh test_mapreduce ;;
    node-*) client_suite node.sh "${1#node-}" ;;
    # The step `cassandra-servers` includes these tests.
    cassandra-contract) cargo_test --test cassandra -- contract:: two_servers:: ;;
    cassandra-servers)
        cargo_test --test cassandra -- --skip releases::a_released_standby --skip releases::released_datacenters \
            --skip releases::a_start_with_all
        cargo_test --test server -- migration::any_store::passes::{a_pass_replaces,large_objects} ;;
    # tests/long.sh has the large values and the copies too.
    cassandra-whole)
        OMBAK_WHOLE_ACTIVITIES=small-objects,sets,queues,expiry,deadlines,removals,backlog,transfers,http,v1,listings,index-queries,field-indexes,parts,watches,monitors,top,properties,consistent,layouts,batches,retries,rewrites,changes,search,administration,backup,stop \
            whole 25 promises ;;
    # Three of these tests start their own nodes, with shifted clocks.
    cassandra-releases) cargo_test --test cassandra releases:: ;;
    cassandra-eventsource) tests/suites/console/run.sh eventsource ;;
    cassandra-login) tests/cassandra/login.sh ;;
    # The environment names the cluster.
    cassandra-*) exec .ci/steps.sh "${1#cassandra-}" ;;
    *) echo "there is no step $1" >&2; exit 2 ;;
esac
