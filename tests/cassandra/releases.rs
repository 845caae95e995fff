//! A keyspace that a release has written opens whole, and the contexts that the release has handed out still count.

use ombak::store::cassandra::session::connect;
use serde_json::Value as Json;

use crate::cluster::cluster_options;
use crate::released::{RELEASES, Target, start, unzipped};
use crate::support::cluster_env;

/// Creates the tables of a release, and writes its rows and tombstones with their timestamps.
async fn load(release: &str, keyspace: &str) {
    let options = cluster_options("");
    let text = unzipped(release, "keyspace.json.gz").replace("released_keyspace", keyspace);
    let fixture: Json = serde_json::from_str(&text.replace("datacenter1", &options.datacenter)).unwrap();
    let statements = |name| fixture[name].as_array().unwrap().iter().map(|statement| statement.as_str().unwrap());
    let session = std::sync::Arc::new(connect(&options).await.unwrap());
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
        tokio::runtime::Runtime::new().unwrap().block_on(load(release, &keyspace));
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
