//! Connections to the test cluster, which the environment names.

use std::collections::BTreeMap;
use std::time::Duration;

use ombak::internals::store::cassandra::schema::Schema;
use ombak::internals::store::cassandra::session::{ClusterOptions, Datacenters};
use ombak::internals::store::cassandra::{CassandraOptions, setup};

use crate::support::cluster_env;

pub fn cluster_options(keyspace: &str) -> ClusterOptions {
    let env: BTreeMap<String, String> = cluster_env().into_iter().collect();
    assert!(!env.is_empty(), "there is no cluster: run this with tests/cassandra/with.sh");
    let given = |name: &str| env.get(&format!("OMBAK_CASSANDRA_{name}")).cloned();
    let password = given("PASSWORD_FILE").map(|file| std::fs::read_to_string(file).unwrap());
    ClusterOptions {
        contact_points: env["OMBAK_CASSANDRA_CONTACT_POINTS"].split(',').map(ToOwned::to_owned).collect(),
        datacenter: env["OMBAK_CASSANDRA_DATACENTER"].clone(),
        keyspace: keyspace.to_owned(),
        keyspaces_by_replicas: Vec::new(),
        datacenters: Datacenters::Single,
        login: given("USERNAME").zip(password),
        tls: None,
        server_name: "a test".to_owned(),
        settings: CassandraOptions::new(0).settings(),
        needs_sync: false,
        silence_max: Duration::from_secs(2),
    }
}

/// Creates the tables of a keyspace, and returns `false` if they exist.
pub async fn create_tables(options: &ClusterOptions) -> bool {
    let replication = format!("'{}': 1", options.datacenter);
    let schema = Schema {
        keyspace: &options.keyspace,
        replication: &replication,
        keyspaces_by_replicas: &options.keyspaces_by_replicas,
        settings: &options.settings,
        identity: 7,
    };
    setup::create_schema(options, &schema).await.unwrap()
}
