//! Groups that share the partitions of a cluster.

use std::collections::BTreeSet;

use ombak::internals::grpc::generated::atomix::cluster::JoinClusterRequest;
use ombak::internals::grpc::generated::atomix::cluster::cluster_service_client::ClusterServiceClient;
use ombak::internals::grpc::generated::atomix::partition::JoinPartitionGroupRequest;
use ombak::internals::grpc::generated::atomix::partition::partition_service_client::PartitionServiceClient;
use serde_json::json;
use tokio::time::timeout;

use crate::cluster::{Cluster, PRODUCTION_TIMEOUTS};
use crate::grpc_client::{PATIENCE, connect, get, home, listed, put};
use crate::operations::{at_primary, expect_no_member, expect_refusal};
use crate::support::{Server, wait_until};

fn key_in(partition: u32) -> String {
    (0..).map(|number| format!("k{number}")).find(|key| home(key) == partition).unwrap()
}

fn lower_group(count: usize) -> Cluster {
    let mut lower = Cluster::new(&[]);
    lower.share("lower", "1-4");
    lower.start_etcd(&[]);
    lower.form(count, |_, _| ());
    lower
}

fn wait_until_known(of: &Cluster, member: usize, group: usize, primary: Option<&str>) {
    of.wait_for(member, "it knows the primary", |status| {
        status["cluster"]["groups"][group].get("primary") == Some(&json!(primary))
    });
}

#[tokio::test]
async fn any_member_tells_where_each_partition_is_and_commands_follow() {
    let (lower, [low, high, nobodys]) = (lower_group(2), [1, 5, 8].map(key_in));
    let mut upper = lower.neighbour("upper", "5-7");
    upper.form(2, |_, _| ());
    wait_until_known(&lower, 1, 1, Some("a"));
    wait_until_known(&lower, 0, 1, Some("a"));
    wait_until_known(&upper, 1, 0, Some("a"));

    let mut client = connect(lower.grpc(0)).await;
    put(&mut client, &low, "low", 0).await.unwrap();
    let refusal = put(&mut client, &high, "high", 0).await.unwrap_err();
    assert_eq!(refusal.message(), "not the primary");
    assert_eq!(refusal.metadata().get("ombak-primary").unwrap(), &upper.grpc(0).to_string()[..]);
    assert_eq!(get(&mut client, &nobodys).await.unwrap_err().message(), "no group in the cluster serves partition 8");

    let status = lower.wait_for(1, "all are in sync", |status| {
        status["cluster"]["groups"].as_array().unwrap().iter().all(|group| group["in_sync"] == json!(["a", "b"]))
    });
    assert_eq!(
        (&status["cluster"]["groups"][1]["partitions"], &status["cluster"]["unclaimed"]),
        (&json!("5-7"), &json!("8"))
    );
    let printed = lower.printed(1, "map group status").unwrap();
    let row = format!("upper  5-7            1  a        {}  a, b", upper.grpc(0));
    assert!(printed.contains("cluster shop; no group has the partitions 8") && printed.contains(&row), "{printed}");

    let url = format!("http://{}", lower.grpc(1));
    let joined =
        ClusterServiceClient::connect(url.clone()).await.unwrap().join_cluster(JoinClusterRequest::default()).await;
    let members = joined.unwrap().into_inner().message().await.unwrap().unwrap().members;
    let names: Vec<_> = members.into_iter().map(|member| member.id.unwrap().name).collect();
    assert_eq!(names, ["lower/a", "lower/b", "upper/a", "upper/b"]);
    let mut service = PartitionServiceClient::connect(url).await.unwrap();
    let mut groups = service.join_partition_group(JoinPartitionGroupRequest::default()).await.unwrap().into_inner();
    let mut primaries = async || -> Vec<Option<String>> {
        let partitions = timeout(PATIENCE, groups.message()).await.unwrap().unwrap().unwrap().group.unwrap().partitions;
        let primaries = partitions.iter().map(|partition| {
            let primary = partition.members.iter().find(|member| member.id == partition.leader)?;
            Some(format!("{}:{}", primary.host, primary.port))
        });
        primaries.collect()
    };
    let expected = |upper: &Cluster, member| {
        [vec![Some(lower.grpc(0).to_string()); 4], vec![Some(upper.grpc(member).to_string()); 3], vec![None]].concat()
    };
    assert_eq!(primaries().await, expected(&upper, 0));

    let version = at_primary(&lower, &format!("map put m {high} 1"))["version"].clone();
    expect_refusal(&lower, 1, &format!("map put m {high} 2 --version 99"), "optimistic lock failure");
    assert_eq!(at_primary(&upper, &format!("map get m {high}")), json!({"value": "1", "version": version}));
    assert_eq!(at_primary(&lower, &format!("map remove m {high} --version {version}"))["value"], "1");
    expect_refusal(&lower, 0, &format!("map get m {high}"), "not found");
    // No listing passes for a whole one.
    for command in [&format!("map get m {nobodys}"), "map keys m", "map list"] {
        expect_refusal(&lower, 1, command, "no group in the cluster serves partition 8");
    }

    upper.signal(0, "TERM");
    assert!(upper.wait_for_end(0).success());
    while primaries().await != expected(&upper, 1) {}
    upper.signal(1, "TERM");
    expect_refusal(
        &lower,
        0,
        &format!("map get m {high}"),
        "the group upper, which serves partition 5, has no primary",
    );
    assert_eq!(get(&mut client, &low).await.unwrap().unwrap().0, b"low");
}

#[test]
fn a_command_that_reads_goes_on_to_the_successor_of_a_primary_that_hangs() {
    let lower = lower_group(1);
    let (mut upper, key) = (lower.neighbour("upper", "5-8"), key_in(5));
    upper.form(2, |_, command| _ = command.envs(PRODUCTION_TIMEOUTS.iter().copied()));
    wait_until("a put", || lower.printed(0, &format!("map put m {key} v")).ok());
    upper.signal(upper.wait_until_whole(), "STOP");
    let printed = lower.printed(0, &format!("map get m {key}")).unwrap();
    assert!(printed.contains(r#""v""#), "{printed}");
}

#[test]
fn a_claim_that_overlaps_or_changes_is_refused_and_leaves_nothing() {
    let mut lower = lower_group(1);
    let mut other = lower.neighbour("other", "4-8");
    let command = other.command(0);
    expect_no_member(&mut other, 0, command, "the group lower already owns the partitions 4");
    let mut command = other.command(0);
    command.env("OMBAK_GROUP_PARTITIONS", "5-9").env("OMBAK_MAP_PARTITIONS", "9");
    expect_no_member(&mut other, 0, command, "the cluster has 8 partitions");
    for (cluster, partitions) in [("shop", "1-3"), ("another", "1-4"), ("", "")] {
        let mut command = lower.command(1);
        command.env("OMBAK_GROUP_CLUSTER", cluster).env("OMBAK_GROUP_PARTITIONS", partitions);
        expect_no_member(&mut lower, 1, command, r#"set group_cluster = "shop" and group_partitions = "1-4""#);
    }
    let keys = || lower.etcdctl(&["get", "--prefix", "--keys-only", "/ombak/clusters/"]);
    let claimed = ["/ombak/clusters/shop/groups/lower", "/ombak/clusters/shop/partitions"];
    assert_eq!(keys().split_whitespace().collect::<Vec<_>>(), claimed);
    // A member of 0.2.0 needs this field, and would serve all partitions.
    let view = lower.etcdctl(&["get", "--print-value-only", "/ombak/groups/lower/view"]);
    assert_eq!(serde_json::from_str::<serde_json::Value>(&view).unwrap().get("term"), None);
    // A group that runs does not lose its partitions.
    lower.etcdctl(&["del", claimed[0]]);
    wait_until("the claim is back", || keys().contains(claimed[0]));
}

#[tokio::test]
async fn a_group_is_split_as_the_runbook_says() {
    let mut whole = Cluster::new(&[]);
    whole.share("whole", "");
    whole.start_etcd(&[]);
    whole.form(1, |_, _| ());
    let (mut client, keys) =
        (connect(whole.grpc(0)).await, Vec::from_iter((0..200).map(|number| format!("k{number}"))));
    let mut last_version = 0;
    for key in &keys {
        last_version = last_version.max(put(&mut client, key, key, 0).await.unwrap());
    }
    whole.signal(0, "TERM");
    assert!(whole.wait_for_end(0).success());
    let dump = whole.dir.path().join("dump").display().to_string();
    whole.printed(0, &format!("backup --to {dump}")).unwrap();

    let mut halves = [("lower", "1-4"), ("upper", "5-8")].map(|(name, partitions)| {
        let half = whole.neighbour(name, partitions);
        half.printed(0, &format!("restore --from {dump} --only-partitions {partitions}")).unwrap();
        half
    });
    halves[0].printed(2, &format!("restore --from {dump}")).unwrap();
    let command = halves[0].command(2);
    expect_no_member(&mut halves[0], 2, command, "has maps in the partitions 5-8");
    halves[1].printed(2, &format!("restore --from {dump} --only-partitions 5-7")).unwrap();
    let command = halves[1].command(2);
    expect_no_member(&mut halves[1], 2, command, "lacks the partitions 8");
    let command = halves[0].command(0);
    expect_no_member(&mut halves[0], 0, command, "delete the key /ombak/clusters/shop/groups/whole");
    whole.etcdctl(&["del", "/ombak/clusters/shop/groups/whole"]);
    halves.iter_mut().for_each(|half| half.form(2, |_, _| ()));

    for (half, partitions) in halves.iter().zip([1..=4, 5..=8]) {
        let stored: BTreeSet<_> = listed(half.grpc(1)).await.into_iter().map(|(.., found)| found.key).collect();
        assert_eq!(stored, keys.iter().filter(|key| partitions.contains(&home(key))).cloned().collect());
        assert!((80..=120).contains(&stored.len()), "{}", stored.len());
        let all = wait_until("a listing", || half.printed(1, "map keys app/m --protocol default/test").ok());
        assert_eq!(all.lines().collect::<BTreeSet<_>>(), keys.iter().map(String::as_str).collect());
        assert_eq!(half.printed(0, "map list").unwrap(), "app/m\tdefault/test\t200\n");
        assert_eq!(at_primary(half, "map get app/m k7 --protocol default/test")["value"], "k7");
    }
    assert!(at_primary(&halves[0], "map put m k7 v")["version"].as_u64().unwrap() > last_version);
    let command = whole.command(0);
    expect_no_member(&mut whole, 0, command, "the group lower already owns the partitions 1-4");

    // The backup of a member that was not restored does not pass for a whole one either.
    let part = format!("{dump}-lower");
    halves[0].printed(1, &format!("backup --to {part}")).unwrap();
    let verified = halves[0].printed(1, &format!("restore --verify --from {part}")).unwrap();
    assert!(verified.contains("partitions of Atomix maps that the dump lacks: 5-8\n"), "{verified}");
    let mut wider = whole.neighbour("wider", "1-6");
    let refusal = wider.printed(0, &format!("restore --from {part} --only-partitions 1-6")).unwrap_err();
    assert!(refusal.contains("the dump lacks the partitions 5-6"), "{refusal}");
    wider.printed(1, &format!("restore --from {part}")).unwrap();
    let command = wider.command(1);
    expect_no_member(&mut wider, 1, command, "lacks the partitions 5-6");
    wider.printed(2, &format!("restore --from {part}")).unwrap();
    let warnings = Server::start_on(&wider.data(2), &[]).warnings();
    assert!(warnings.iter().any(|line| line.contains("lacks partitions") && line.contains("5-8")), "{warnings:?}");
}
