//! A keyspace that a release has written opens whole, and the contexts that the release has handed out still count.

#[path = "../server/releases/deployment.rs"]
mod deployment;

use std::process::Command;

use ombak::store::cassandra::session::{ClusterOptions, connect};
use serde_json::Value as Json;
use tempfile::TempDir;

use self::deployment::{Deployment, ShiftedClock};
use crate::cluster::cluster_options;
use crate::dumps::succeeded;
use crate::released::{self, RELEASES, RELEASES_SINCE_0_3_0, Target, start, unzipped};
use crate::support::{Env, cluster_env, text};

/// Creates the tables of a release, and writes its rows and tombstones with their timestamps.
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

/// A node whose clock is shifted. A server refuses writes unless its clock agrees with Cassandra's, so a server with a
/// shifted clock cannot use the shared test cluster.
struct ShiftedNode {
    dir: TempDir,
    address: String,
}

impl ShiftedNode {
    fn start(clock: &ShiftedClock) -> Self {
        let mut node = Self { dir: tempfile::tempdir().unwrap(), address: String::new() };
        // Maven needs the real clock to verify certificates.
        let resolve = ["-c", r#". "$0"; class_path "$1""#, &script("common.sh")];
        succeeded(Command::new("bash").args(resolve).arg(node.dir.path()).output().unwrap());
        let mut start = Command::new(script("start.sh"));
        start.arg("1").arg(node.dir.path()).envs(clock.env.clone());
        // The node gets its own loopback address. JMX always listens on localhost, so it gets port 0.
        let [.., high, low] = std::process::id().to_be_bytes();
        start.env("CASSANDRA_NET", format!("127.{}.{low}", high.max(1))).env("CASSANDRA_JMX_BASE", "-1");
        // It runs too briefly to gain from the optimising compiler.
        let output = start.env("CASSANDRA_JVM_FLAGS", "-XX:TieredStopAtLevel=1").output().unwrap();
        node.address = text(&output.stdout).trim().to_owned();
        succeeded(output);
        node
    }

    /// Loads the keyspace of a snapshot, and returns the configuration for its server.
    fn load<'a>(&'a self, fixtures: &str, snapshot: &str, keyspace: &'a str) -> [(&'a str, &'a str); 5] {
        let (contact_points, datacenter) = (vec![self.address.clone()], "datacenter1".to_owned());
        let options = ClusterOptions { contact_points, datacenter, login: None, ..cluster_options(keyspace) };
        load(&options, &unzipped(fixtures, &format!("{snapshot}.json.gz")));
        [
            ("OMBAK_STORE", "cassandra"),
            ("OMBAK_CASSANDRA_CONTACT_POINTS", &self.address),
            ("OMBAK_CASSANDRA_DATACENTER", "datacenter1"),
            ("OMBAK_CASSANDRA_KEYSPACE", keyspace),
            ("OMBAK_STANDBY_WITHOUT_ATOMIX_MAPS", "true"),
        ]
    }
}

impl Drop for ShiftedNode {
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
    let node = ShiftedNode::start(&clock);
    for release in RELEASES_SINCE_0_3_0 {
        let check = |snapshot: &str, run: fn(&Deployment, Env)| {
            let deployment = Deployment::unpack(format!("{release}/cassandra_standby"), snapshot, Some(&clock));
            let keyspace = format!("{snapshot}_{}", release.replace('.', "_"));
            run(&deployment, &node.load(&deployment.fixtures, snapshot, &keyspace));
        };
        // Both mostly wait for the write deadline, after which feeds and indexes show a write.
        std::thread::scope(|scope| {
            scope.spawn(|| check("following", |deployment, env| drop(deployment.fail_over(env))));
            check("promoted", |deployment, env| deployment.play(&deployment.start_standby(env), "promoted"));
        });
    }
}
