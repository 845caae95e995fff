//! The procedures in `docs/operating/datacenters.md`, including a failover with `single`.

use std::time::{Duration, Instant};

use serde_json::json;

use super::checks::{eventually, has_caught_up, status_shows};
use super::cluster::Cluster;
use super::model::Family;
use super::partitions::{Hints, Partition};
use super::servers::{SIDE_OF, Servers};
use super::wan::{self, Side};
use super::{all_families, with_datacenters};
use crate::clients::http::{Http, JSON};
use crate::conductor::End;
use crate::jobs::health::Metrics;
use crate::program::Place;
use crate::support::{ombak, skip};

const PARTITION: Partition = Partition { seconds: 25, hints: Hints::Late, restarts: &[] };

#[test]
fn an_earlier_release_is_upgraded_one_server_at_a_time() {
    let Some(earlier) = std::env::var_os("OMBAK_EARLIER_PROGRAM") else {
        return skip("OMBAK_EARLIER_PROGRAM is not set");
    };
    with_datacenters(|| {
        let mut servers = Servers::new("upgrade");
        servers.programs.fill(std::path::absolute(earlier).unwrap().into());
        let mut cluster = Cluster::start(servers, &super::all_families());
        let mut order = Vec::from_iter(0..SIDE_OF.len());
        cluster.random.shuffle(&mut order);
        for server in order {
            cluster.run_for(Duration::from_secs(15));
            cluster.servers.programs[server] = ombak().get_program().into();
            cluster.restart(server, End::Stop);
        }
        cluster.compare();
        PARTITION.begin(&mut cluster);
        PARTITION.heal(&mut cluster);
        cluster.finish();
    });
}

#[test]
fn a_standby_datacenter_starts_its_first_server_during_a_partition() {
    let path = |key: &str| format!("/v1/types/maps/buckets/users/keys/{key}");
    let get = |place: &Place, key: &str| Http::open(place).unwrap().get(&path(key)).unwrap().json_or_null().unwrap();
    let send = |place: &Place, method: &str, key: &str, body: serde_json::Value| {
        Http::open(place).unwrap().call(method, &path(key), JSON, body.to_string().as_bytes()).unwrap().ok().unwrap();
    };
    let expect_removed = |place: &Place| {
        assert_eq!(get(place, "ann")["value"], json!({"roles_set": ["staff"], "on_flag": false}));
        assert_eq!(get(place, "bob"), json!(null));
    };
    with_datacenters(|| {
        let mut cluster = Cluster::start_in_the_east(Servers::new("standby"), &Family::UNCONDITIONAL);
        let east = cluster.servers.addresses.of(0).unwrap();
        for key in ["ann", "bob"] {
            let fields = json!({"roles_set": {"add": ["admin", "staff"]}, "on_flag": "enable", "n_counter": 5});
            send(&east, "POST", key, json!({"update": fields}));
        }
        cluster.run_for(Duration::from_secs(10));

        wan::partition();
        cluster.servers.start(1).unwrap();
        let west = cluster.servers.addresses.of(1).unwrap();
        let [ann, bob] = ["ann", "bob"].map(|key| get(&west, key)["context"].as_str().unwrap().to_owned());
        let fields = json!({"roles_set": {"remove": "admin"}, "on_flag": "disable"});
        send(&west, "POST", "ann", json!({"remove": "n_counter", "update": fields, "context": ann}));
        send(&west, "DELETE", "bob", json!({"context": bob}));
        expect_removed(&west);
        cluster.run_for(Duration::from_secs(15));

        wan::heal();
        let healed = Instant::now();
        for place in [east, west] {
            eventually(healed, || has_caught_up(&place, healed)).unwrap();
            expect_removed(&place);
        }
        cluster.finish();
    });
}

#[test]
fn with_single_only_a_take_over_moves_the_writing_datacenter() {
    with_datacenters(|| {
        let mut servers = Servers::new("single");
        servers.set("cassandra_datacenters", "single");
        let expect_refusal = |servers: &mut Servers, server, writing| {
            let refusal = servers.start(server).unwrap_err().text;
            assert!(refusal.contains(&format!("only the datacenter {writing} may write")), "{refusal}");
        };
        let take_over = |servers: &Servers, server, more: &[&str]| {
            servers.run(server, &[&["cassandra", "take-over"], more].concat())
        };
        servers.start(0).unwrap();
        expect_refusal(&mut servers, 1, "east");
        assert!(take_over(&servers, 1, &[]).unwrap_err().text.contains("east"));

        wan::partition();
        expect_refusal(&mut servers, 1, "east");
        assert!(take_over(&servers, 1, &[]).unwrap_err().text.contains("--accept-loss"));
        eventually(Instant::now(), || take_over(&servers, 1, &["--accept-loss"])).unwrap();
        servers.start(1).unwrap();
        wan::heal();
        eventually(Instant::now(), || status_shows(&servers, 0, 3, "another datacenter has taken over")).unwrap();
        let east = servers.addresses.of(0).unwrap();
        assert_eq!(Metrics::of(&east).unwrap().find("ombak_cassandra_datacenter_conflict"), Some(1.0));
        let put = Http::open(&east)
            .unwrap()
            .call("PUT", "/v1/types/default/buckets/b/keys/k", JSON, br#"{"value":"v"}"#)
            .unwrap();
        assert_eq!(put.status, 503);

        // A planned move back needs no option, and an idle datacenter does not lose its role.
        [0, 1].into_iter().for_each(|server| servers.end(server, End::Stop).unwrap());
        expect_refusal(&mut servers, 0, "west");
        take_over(&servers, 0, &[]).unwrap();
        servers.start(0).unwrap();
        expect_refusal(&mut servers, 1, "east");
    });
}

fn replicate(servers: &mut Servers, factors: &str) {
    let replication = format!("{{'class': 'NetworkTopologyStrategy', {factors}}}");
    Side::East.control("cql", &[&format!("ALTER KEYSPACE {} WITH replication = {replication}", servers.keyspace)]);
    servers.set("cassandra_replication", factors);
}

#[test]
fn a_datacenter_is_added() {
    with_datacenters(|| {
        let mut servers = Servers::new("addition");
        servers.set("cassandra_datacenters", "single");
        servers.set("cassandra_replication", "'east': 1");
        let mut cluster = Cluster::start_in_the_east(servers, &all_families());
        cluster.servers.set("cassandra_datacenters", "local");
        cluster.servers.run(0, &["cassandra", "schema", "--apply"]).unwrap();
        for server in [0, 2] {
            cluster.run_for(Duration::from_secs(5));
            cluster.restart(server, End::Stop);
        }
        replicate(&mut cluster.servers, "'east': 1, 'west': 1");
        cluster.run_for(Duration::from_secs(5));
        Side::West.nodetool(&["rebuild", "--keyspace", &cluster.servers.keyspace, "--", "east"]);
        cluster.servers.start(1).unwrap();
        cluster.finish();
    });
}

#[test]
#[ignore = "it destroys a node, so it must run alone"]
fn a_lost_datacenter_is_retired() {
    with_datacenters(|| {
        let mut cluster = Cluster::start(Servers::new("retirement"), &all_families());
        cluster.run_for(Duration::from_secs(10));
        cluster.compare();
        Partition { hints: Hints::Prompt, ..PARTITION }.begin(&mut cluster);
        cluster.servers.end(1, End::Kill).unwrap();
        Side::West.control("node", &["kill"]);
        cluster.load.model().lose(Side::West);

        let host_id = eventually(Instant::now(), || Side::East.unreachable_host_id()).unwrap();
        Side::East.nodetool(&["removenode", &host_id]);
        replicate(&mut cluster.servers, "'east': 1");
        Side::East.nodetool(&["repair", "--full", &cluster.servers.keyspace]);
        cluster.servers.run(0, &["cassandra", "check"]).unwrap();
        cluster.compare();

        cluster.servers.run(0, &["security", "add-user", "alice"]).unwrap();
        cluster.restart(0, End::Stop);
        cluster.finish();
    });
}
