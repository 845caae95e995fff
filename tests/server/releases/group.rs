//! A group that a release has formed goes on. This is a part of the test `group`, because it needs etcd.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use crate::cluster::Cluster;
use crate::released::{RELEASES, RELEASES_SINCE_0_3_0, Target, make_original, unpack};
use crate::support::{text, wait_until};

/// Unpacks two members, and starts etcd with the recorded keys.
fn unpack_cluster(release: &str, name: &str) -> Cluster {
    // The steps go to one primary, so a busy machine must not cause a failover.
    let mut cluster = Cluster::new(&[("OMBAK_GROUP_LEASE_MS", "20000"), ("OMBAK_GROUP_LAG_MS_MAX", "10000")]);
    unpack(release, name, cluster.dir.path());
    cluster.start_etcd(&[]);
    let pairs = std::fs::read(cluster.dir.path().join("etcd.json")).unwrap();
    for pair in serde_json::from_slice::<Vec<Json>>(&pairs).unwrap() {
        let decoded = |part| text(&STANDARD.decode(pair[part].as_str().unwrap()).unwrap());
        cluster.etcdctl(&["put", &decoded("key"), &decoded("value")]);
    }
    cluster
}

#[test]
fn the_members_of_a_released_group_elect_a_primary_and_keep_their_maps() {
    for release in RELEASES {
        let mut cluster = unpack_cluster(release, "group.tar.gz");
        for member in 0..2 {
            make_original(&cluster.data(member));
            cluster.start(member);
        }
        let primary = cluster.wait_until_whole();
        // A new group would begin with the first term.
        assert!(cluster.status(primary)["term"].as_u64().unwrap() > 1);
        let (data_dir, pbc, http) = (&cluster.data(primary), cluster.pbc(primary), cluster.http(primary));
        Target { data_dir, pbc, http, env: Vec::new() }.play(release, "group.steps.gz");
    }
}

#[test]
fn released_groups_of_one_cluster_keep_their_partitions_and_their_maps() {
    for release in RELEASES_SINCE_0_3_0 {
        let mut cluster = unpack_cluster(release, "sharded.tar.gz");
        for (member, group, partitions) in [(0, "lower", "1-4"), (1, "upper", "5-8")] {
            make_original(&cluster.data(member));
            cluster.share(group, partitions);
            cluster.start(member);
        }
        for member in 0..2 {
            cluster.primary_among(&[member]);
            assert!(cluster.status(member)["term"].as_u64().unwrap() > 1);
        }
        wait_until("the first group finds the second", || cluster.printed(0, "map list"));
        let (data_dir, pbc, http) = (&cluster.data(0), cluster.pbc(0), cluster.http(0));
        Target { data_dir, pbc, http, env: Vec::new() }.play(release, "sharded.steps.gz");
    }
}
