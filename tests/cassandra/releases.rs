//! A keyspace that a release has written opens whole, and the contexts that the release has handed out still count.

#[path = "../server/releases/deployment.rs"]
mod deployment;

use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};

use ombak::internals::store::cassandra::session::{ClusterOptions, connect};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use self::deployment::{Deployment, ShiftedClock};
use crate::cluster::cluster_options;
use crate::dumps::succeeded;
use crate::released::{
    self, RELEASES, RELEASES_SINCE_0_3_0, RELEASES_SINCE_0_4_0, RELEASES_SINCE_0_5_0, Target, start, unzipped,
};
use crate::support::{Env, Server, cluster_env, stop, text, wait_until};
use crate::v1::Client;

/// Creates the tables of a release, and writes its rows and tombstones with their timestamps. If the keyspace
/// exists, it keeps its replication.
#[tokio::main]
async fn load(options: &ClusterOptions, fixture: &str) {
    let text = fixture.replace("released_keyspace", &options.keyspace);
    let fixture: Json = serde_json::from_str(&text.replace("datacenter1", &options.datacenter)).unwrap();
    let statements = |name| fixture[name].as_array().unwrap().iter().map(|statement| statement.as_str().unwrap());
    let session = std::sync::Arc::new(connect(options).await.unwrap());
    let is_fourth = std::env::var("CASSANDRA_VERSION").is_ok_and(|version| version.starts_with("4."));
    for statement in statements(if is_fourth { "cassandra-4" } else { "cassandra-5" }) {
        session.query_unpaged(statement, ()).await.unwrap();
    }
    // Timestamps decide, so the order does not matter.
    for some in statements("rows").collect::<Vec<_>>().chunks(32) {
        let mut writes = tokio::task::JoinSet::new();
        for statement in some {
            let (session, statement) = (session.clone(), statement.to_string());
            writes.spawn(async move { drop(session.query_unpaged(statement, ()).await.unwrap()) });
        }
        writes.join_all().await;
    }
}

#[test]
fn a_released_keyspace_is_served() {
    for release in RELEASES {
        let keyspace = format!("release_{}_{}", release.replace('.', "_"), std::process::id());
        load(&cluster_options(&keyspace), &unzipped(release, "keyspace.json.gz"));
        let by_n_val = format!("1={keyspace}_n1");
        let env = [
            ("OMBAK_CASSANDRA_KEYSPACE", &keyspace[..]),
            ("OMBAK_CASSANDRA_KEYSPACES_BY_N_VAL", &by_n_val),
            // The server may create no table that the release lacked.
            ("OMBAK_CASSANDRA_REPLICATION", ""),
        ];
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir.path().join("data"), &env);
        let env = cluster_env().into_iter().chain(env.map(|(name, value)| (name.into(), value.into()))).collect();
        Target { env, ..Target::of(&server) }.play(release, "keyspace.steps.gz");
    }
}

/// Nodes whose clock is shifted. A server refuses writes unless its clock agrees with Cassandra's, so a server with a
/// shifted clock cannot use the shared test cluster.
struct ShiftedCluster {
    dir: TempDir,
    addresses: Vec<String>,
}

impl ShiftedCluster {
    /// Starts one node in each datacenter.
    fn start(clock: &ShiftedClock, datacenters: &[&str]) -> Self {
        let mut cluster = Self { dir: tempfile::tempdir().unwrap(), addresses: Vec::new() };
        // Maven needs the real clock to verify certificates.
        let resolve = ["-c", r#". "$0"; class_path "$1""#, &script("common.sh")];
        succeeded(Command::new("bash").args(resolve).arg(cluster.dir.path()).output().unwrap());
        let mut start = Command::new(script("start.sh"));
        start.arg(datacenters.len().to_string()).arg(cluster.dir.path()).envs(clock.env.clone());
        start.env("CASSANDRA_DATACENTERS", datacenters.join(","));
        // Each cluster gets its own loopback addresses.
        static CLUSTERS: AtomicU8 = AtomicU8::new(0);
        let [.., high, low] = std::process::id().to_be_bytes();
        start.env("CASSANDRA_NET", format!("127.{}.{low}", 1 + high % 200 + CLUSTERS.fetch_add(1, Ordering::Relaxed)));
        // JMX always listens on localhost, so it gets port 0. The run is too short for the optimizing compiler.
        start.env("CASSANDRA_JVM_FLAGS", "-Dcassandra.jmx.local.port=0 -XX:TieredStopAtLevel=1");
        let output = start.output().unwrap();
        cluster.addresses = text(&output.stdout).trim().split(',').map(str::to_owned).collect();
        succeeded(output);
        cluster
    }

    fn options(&self, node: usize, datacenter: &str, keyspace: &str) -> ClusterOptions {
        let (contact_points, datacenter) = (vec![self.addresses[node].clone()], datacenter.to_owned());
        ClusterOptions { contact_points, datacenter, login: None, ..cluster_options(keyspace) }
    }

    /// Loads the keyspace of a snapshot, and returns the configuration for its server.
    fn load<'a>(&'a self, fixtures: &str, snapshot: &str, keyspace: &'a str) -> [(&'a str, &'a str); 5] {
        load(&self.options(0, "datacenter1", keyspace), &unzipped(fixtures, &format!("{snapshot}.json.gz")));
        [
            ("OMBAK_STORE", "cassandra"),
            ("OMBAK_CASSANDRA_CONTACT_POINTS", &self.addresses[0]),
            ("OMBAK_CASSANDRA_DATACENTER", "datacenter1"),
            ("OMBAK_CASSANDRA_KEYSPACE", keyspace),
            ("OMBAK_STANDBY_WITHOUT_ATOMIX_MAPS", "true"),
        ]
    }
}

impl Drop for ShiftedCluster {
    fn drop(&mut self) {
        let stopped = Command::new(script("stop.sh")).arg(self.dir.path()).status();
        assert!(stopped.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

fn script(name: &str) -> String {
    format!("{}/tests/cassandra/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn a_released_standby_keeps_tokens_indexes_and_idempotency_keys_before_and_after_its_promotion() {
    let Some(clock) = ShiftedClock::new() else { return };
    let node = ShiftedCluster::start(&clock, &["datacenter1"]);
    for release in RELEASES_SINCE_0_3_0 {
        let check = |snapshot: &str, run: fn(&Deployment, Env)| {
            let deployment = Deployment::unpack(format!("{release}/cassandra_standby"), snapshot, Some(&clock));
            let keyspace = format!("{snapshot}_{}", release.replace('.', "_"));
            run(&deployment, &node.load(&deployment.fixtures, snapshot, &keyspace));
        };
        // Both mostly wait for the write deadline, after which feeds and indexes show a write.
        std::thread::scope(|scope| {
            scope.spawn(|| check("following", |deployment, env| drop(deployment.fail_over(env))));
            check("promoted", |deployment, env| deployment.play(&mut deployment.start_standby(env), "promoted"));
        });
    }
}

#[test]
fn a_merge_by_a_release_is_continued_and_applies_each_write_once() {
    let Some(clock) = ShiftedClock::new() else { return };
    let node = ShiftedCluster::start(&clock, &["datacenter1"]);
    for release in RELEASES_SINCE_0_5_0 {
        let deployment = Deployment::unpack(format!("{release}/cassandra_merged"), "merged", Some(&clock));
        let keyspace = format!("merged_{}", release.replace('.', "_"));
        deployment.continue_merge(&node.load(&deployment.fixtures, "merged", &keyspace));
    }
}

/// Creates a keyspace or changes its replication. Cassandra neither copies nor deletes the existing rows.
#[tokio::main]
async fn replicate(options: &ClusterOptions, factors: &str) {
    let session = connect(options).await.unwrap();
    let definition =
        format!("{} WITH replication = {{'class': 'NetworkTopologyStrategy', {factors}}}", options.keyspace);
    for verb in ["CREATE KEYSPACE IF NOT EXISTS", "ALTER KEYSPACE"] {
        session.query_unpaged(format!("{verb} {definition}"), ()).await.unwrap();
    }
}

/// `tests/fixtures/record/diverged.py` shows the writes of each side and the merged values.
#[test]
fn released_datacenters_catch_up_from_their_journals() {
    const SIDES: [&str; 2] = ["east", "west"];
    let Some(clock) = ShiftedClock::new() else { return };
    let cluster = ShiftedCluster::start(&clock, &SIDES);
    for release in RELEASES_SINCE_0_4_0 {
        let deployment = Deployment::unpack(format!("{release}/datacenters"), "partitioned", Some(&clock));
        let keyspace = format!("partitioned_{}", release.replace('.', "_"));
        // Each node is the only replica while its rows are loaded, so the other node does not receive them.
        for (node, side) in SIDES.into_iter().enumerate() {
            let options = cluster.options(node, side, &keyspace);
            replicate(&options, &format!("'{side}': 1"));
            load(&options, &unzipped(&deployment.fixtures, &format!("{side}.json.gz")));
        }
        replicate(&cluster.options(0, "east", &keyspace), "'east': 1, 'west': 1");
        let mut servers = [0, 1].map(|node| {
            let env = [
                ("OMBAK_STORE", "cassandra"),
                ("OMBAK_CASSANDRA_CONTACT_POINTS", &cluster.addresses[node]),
                ("OMBAK_CASSANDRA_DATACENTER", SIDES[node]),
                ("OMBAK_CASSANDRA_DATACENTERS", "local"),
                ("OMBAK_CASSANDRA_KEYSPACE", &keyspace),
            ];
            deployment.start(SIDES[node], &env)
        });
        for (server, side) in servers.iter_mut().zip(SIDES) {
            deployment.play(server, side);
        }
    }
}

/// A server whose clock differs from the nodes' clocks does not start, so here the node's clock is wrong too.
#[test]
fn a_start_with_all_clocks_ahead_removes_no_live_data() {
    const SESSION: &str = "/v1/types/maps/buckets/sessions/keys/k";
    let (Some(mut clock), dir) = (ShiftedClock::new(), tempfile::tempdir().unwrap()) else { return };
    let shift = std::fs::File::create(dir.path().join("shift")).unwrap();
    clock.env.push(("CLOCK_SHIFT_FILE".into(), dir.path().join("shift").display().to_string()));
    let node = ShiftedCluster::start(&clock, &["datacenter1"]);
    let start = |name: &str| {
        let mut command = crate::support::serve(&dir.path().join(name));
        for (variable, _) in cluster_env() {
            command.env_remove(variable);
        }
        command.envs(clock.env.clone()).envs([
            ("OMBAK_STORE", "cassandra"),
            ("OMBAK_CASSANDRA_CONTACT_POINTS", &node.addresses[0]),
            ("OMBAK_CASSANDRA_DATACENTER", "datacenter1"),
            ("OMBAK_CASSANDRA_REPLICATION", "'datacenter1': 1"),
            ("OMBAK_CASSANDRA_KEYSPACE", "wrong_clock"),
            ("OMBAK_GRPC_LISTEN", "off"),
        ]);
        let mut server = Server::try_spawn(command, &dir.path().join(name), &dir.path().join("log")).unwrap();
        server.warnings();
        server
    };
    let update = json!({ "update": { "n_counter": 1 } });
    let server = start("first");
    server.printed(&["props", "set", "maps/sessions", r#"{"props": {"expire_after_ms": "30d"}}"#]);
    Client::of(&server).write("POST", SESSION, update.clone());
    stop(server);

    shift.set_len(365 * 86_400).unwrap();
    // The new directory has no saved time at first, so its server relies on the leases.
    for _ in 0..2 {
        let mut server = start("new");
        assert_eq!(Client::of(&server).refused("POST", SESSION, &update), "503 unavailable");
        server.warnings();
        stop(server);
    }

    shift.set_len(0).unwrap();
    let mut server = start("first");
    wait_until("the map can be read", || Client::of(&server).text("GET", SESSION, "").0 != 503);
    assert_eq!(Client::of(&server).get(SESSION)["value"]["n_counter"], 1);
    server.warnings();
}
