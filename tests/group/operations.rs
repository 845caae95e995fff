//! What clients and operators see of a group.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ombak::internals::grpc::generated::atomix::cluster::JoinClusterRequest;
use ombak::internals::grpc::generated::atomix::cluster::cluster_service_client::ClusterServiceClient;
use ombak::internals::grpc::generated::atomix::partition::JoinPartitionGroupRequest;
use ombak::internals::grpc::generated::atomix::partition::partition_service_client::PartitionServiceClient;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value as Json;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::cluster::{Cluster, NAMES, PRODUCTION_TIMEOUTS, Process};
use crate::grpc_client::{PATIENCE, Stream, connect, entry, get, put, request};
use crate::support::{Server, after_shell, http_get, ombak, text, wait_until};

/// Runs a command at the primary. A busy machine may cause a takeover at any time.
#[track_caller]
pub fn at_primary(cluster: &Cluster, arguments: &str) -> Json {
    let printed = wait_until(arguments, || {
        cluster.running().into_iter().find_map(|member| cluster.printed(member, arguments).ok())
    });
    serde_json::from_str(&printed).unwrap()
}

/// The command must fail each time. Until the member has heard of the last change, it may give another reason.
#[track_caller]
pub fn expect_refusal(cluster: &Cluster, member: usize, arguments: &str, reason: &str) -> String {
    wait_until(reason, || Some(cluster.printed(member, arguments).unwrap_err()).filter(|error| error.contains(reason)))
}

#[track_caller]
pub fn expect_no_member(cluster: &mut Cluster, member: usize, command: Command, reason: &str) {
    cluster.run(member, command);
    assert_eq!(cluster.wait_for_end(member).code(), Some(1));
    assert!(cluster.log(member).lines().last().unwrap().contains(reason), "{reason}");
}

fn alone(cluster: &Cluster, member: usize) -> Server {
    Server::start_on(&cluster.data(member), &[])
}

#[test]
fn a_founder_keeps_its_maps_and_a_server_with_other_maps_is_refused() {
    let mut cluster = Cluster::new(&[]);
    alone(&cluster, 0).printed(&["map", "put", "m", "k", "founder"]);
    alone(&cluster, 2).printed(&["map", "put", "m", "k", "other"]);
    cluster.start_etcd(&[]);
    cluster.form(2, |_, _| ());
    let command = cluster.command(2);
    expect_no_member(&mut cluster, 2, command, "contains maps that do not belong to the group");
    let mut other = alone(&cluster, 2);
    assert!(other.printed(&["map", "get", "m", "k"]).contains("other"));
    other.warnings();
    let mut command = cluster.command(3);
    command.env("OMBAK_MAP_PARTITIONS", "3");
    expect_no_member(&mut cluster, 3, command, "the group has 8 partitions");
    let mut command = cluster.command(3);
    // The new member waits for two of its own leases before it gives up.
    command.env("OMBAK_GROUP_IN_SYNC_MIN", "2").envs(PRODUCTION_TIMEOUTS.iter().copied());
    expect_no_member(&mut cluster, 3, command, "runs with group_in_sync_min = 0");

    cluster.wait_until_whole();
    cluster.kill_and_expire(0);
    assert_eq!(at_primary(&cluster, "map get m k"), serde_json::json!({"value": "founder", "version": 1}));
    let mut command = cluster.command(0);
    command.env("OMBAK_GROUP_NAME", "tset");
    expect_no_member(&mut cluster, 0, command, "these maps belong to the group test");
    // A start without the group does no harm, but a write does.
    let mut server = alone(&cluster, 0);
    assert!(server.warnings().last().unwrap().contains("belong to a group that is not configured"));
    drop(server);
    cluster.start(0);
    cluster.wait_until_whole();
    cluster.kill_and_expire(0);
    let mut server = alone(&cluster, 0);
    server.printed(&["map", "put", "m", "k", "alone"]);
    server.warnings();
    drop(server);
    let command = cluster.command(0);
    expect_no_member(&mut cluster, 0, command, "contains maps that do not belong to the group");
}

#[test]
fn a_copy_must_catch_up_a_repaired_member_is_refused_and_a_dump_founds_a_group() {
    let mut cluster = Cluster::of(2, &[]);
    at_primary(&cluster, "map put m k 1");
    cluster.wait_until_whole();
    let (copy, dump) = (cluster.dir.path().join("copy"), cluster.dir.path().join("dump"));
    cluster.printed(1, &format!("backup --checkpoint {}", copy.display())).unwrap();
    let version = at_primary(&cluster, "map put m k 2")["version"].as_u64();
    cluster.printed(cluster.wait_until_whole(), &format!("backup --to {}", dump.display())).unwrap();
    (0..2).for_each(|member| cluster.signal(member, "STOP"));
    (0..2).for_each(|member| cluster.kill_and_expire(member));
    fs::remove_dir_all(cluster.data(1)).and_then(|()| fs::rename(copy, cluster.data(1))).unwrap();
    cluster.start(1);
    assert_eq!(cluster.wait_for_problem(1, "there is no primary")["role"], "learner");
    cluster.start(0);
    cluster.wait_until_whole();
    cluster.kill_and_expire(0);
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "2");

    // A clean stop puts the maps into the tables.
    cluster.start(0);
    cluster.wait_until_whole();
    cluster.signal(0, "TERM");
    assert!(cluster.wait_for_end(0).success());
    fs::remove_file(cluster.data(0).join("rows/current")).unwrap();
    assert!(cluster.printed(0, "repair").unwrap().contains("cannot rejoin its group"));
    let command = cluster.command(0);
    expect_no_member(&mut cluster, 0, command, "contains maps that do not belong to the group");

    cluster.kill_and_expire(1);
    cluster.printed(2, &format!("restore --from {}", dump.display())).unwrap();
    cluster.env.push(("OMBAK_GROUP_NAME".into(), "restored".into()));
    cluster.start(2);
    assert_eq!(at_primary(&cluster, "map get m k")["version"].as_u64(), version);
    cluster.start(3);
    cluster.wait_until_whole();
    cluster.kill_and_expire(2);
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "2");
}

#[tokio::test]
async fn clients_find_the_primary_and_follow_a_handover() {
    // Without a handover, nobody could take over within the test.
    let mut cluster = Cluster::of(3, &[]);
    cluster.wait_for(1, "a backup is ready", |status| status["problem"].is_null());
    let term = cluster.status(0)["term"].as_u64().unwrap();
    let refusal = put(&mut connect(cluster.grpc(1)).await, "k", "v", 0).await.unwrap_err();
    assert_eq!((refusal.code(), refusal.message()), (Code::Unavailable, "not the primary"));
    let metadata = ["ombak-primary", "ombak-term"].map(|name| refusal.metadata().get(name).unwrap().to_str().unwrap());
    assert_eq!(metadata, [cluster.grpc(0).to_string(), term.to_string()]);
    cluster.printed(1, "map put m k followed").unwrap();
    assert!(cluster.printed(0, "map get m k").unwrap().contains("followed"));
    expect_refusal(
        &cluster,
        0,
        &format!("map backup --once --to {}", cluster.grpc(1)),
        "cannot replicate to a standby",
    );
    let version = put(&mut connect(cluster.grpc(0)).await, "k", "v", 0).await.unwrap();

    let channel = async |member| {
        Endpoint::from_shared(format!("http://{}", cluster.grpc(member))).unwrap().connect().await.unwrap()
    };
    for (member, expected) in [(0, ServingStatus::Serving), (1, ServingStatus::NotServing)] {
        let service = "atomix.pb.map.MapService".to_owned();
        let mut states =
            HealthClient::new(channel(member).await).watch(HealthCheckRequest { service }).await.unwrap().into_inner();
        while timeout(PATIENCE, states.message()).await.unwrap().unwrap().unwrap().status() != expected {}
    }
    cluster.wait_for(2, "a backup knows all members", |status| {
        status["members"].as_array().unwrap().iter().all(|member| member["in_sync"] == true)
    });
    let joined = ClusterServiceClient::new(channel(2).await).join_cluster(JoinClusterRequest::default()).await;
    let members = joined.unwrap().into_inner().message().await.unwrap().unwrap().members;
    let members: Vec<_> = members
        .into_iter()
        .map(|member| (member.id.unwrap().name, format!("{}:{}", member.host, member.port)))
        .collect();
    assert_eq!(members, [0, 1, 2].map(|member| (NAMES[member].to_owned(), cluster.grpc(member).to_string())));
    let joined =
        PartitionServiceClient::new(channel(2).await).join_partition_group(JoinPartitionGroupRequest::default()).await;
    let mut groups = joined.unwrap().into_inner();
    let mut next = async || {
        let partitions = timeout(PATIENCE, groups.message()).await.unwrap().unwrap().unwrap().group.unwrap().partitions;
        assert_eq!(partitions.len(), 8);
        (partitions[7].term, partitions[7].leader.clone().map(|leader| leader.name), partitions[7].members.len())
    };
    assert_eq!(next().await, (term, Some("a".to_owned()), 3));

    cluster.signal(0, "TERM");
    assert!(cluster.wait_for_end(0).success());
    let primary = cluster.wait_until_whole();
    while next().await != (term + 1, Some(NAMES[primary].to_owned()), 2) {}
    assert_eq!(get(&mut connect(cluster.grpc(primary)).await, "k").await.unwrap(), Some((b"v".to_vec(), version)));
}

/// Sends an entry as the founder did in its term, after another member has taken over.
async fn send_as_old_primary(fault: &str) -> Result<(), Status> {
    let mut cluster = Cluster::of(2, &[("PLANTED_FAULT", fault)]);
    let view: Json =
        serde_json::from_str(&cluster.etcdctl(&["get", "--print-value-only", "/ombak/groups/test/view"])).unwrap();
    let old = usize::from(view["primary"] == "b");
    cluster.signal(old, "TERM");
    cluster.wait_for_end(old);
    cluster.wait_until_whole();
    let mut client = connect(cluster.grpc(1 - old)).await;
    let bare = client.backup(tokio_stream::empty()).await.unwrap_err();
    assert!(bare.code() == Code::FailedPrecondition && bare.message().contains("member of a group"), "{bare}");

    let (requests, sent) = tokio::sync::mpsc::channel(1);
    let mut call = tonic::Request::new(ReceiverStream::new(sent));
    let incarnation = |member: usize| format!("{:x}", view["members"][member]["incarnation"].as_u64().unwrap());
    for (name, value) in
        [("ombak-term", view["term"].to_string()), ("ombak-node", incarnation(old)), ("ombak-to", incarnation(1 - old))]
    {
        call.metadata_mut().insert(name, value.parse().unwrap());
    }
    let mut stream = Stream { requests, answers: client.backup(call).await?.into_inner() };
    stream.send(request(vec![entry("k", Some("stale"), view["term"].as_u64().unwrap(), 1)])).await;
    stream.expect_ok().await;
    Ok(())
}

#[tokio::test]
async fn only_the_primary_of_the_term_can_send_entries() {
    let refusal = send_as_old_primary("").await.unwrap_err();
    assert_eq!((refusal.code(), refusal.message()), (Code::FailedPrecondition, "stale term"));
    send_as_old_primary("skip-fencing").await.expect("the test finds a missing fence");
}

#[test]
fn a_member_serves_riak_only_if_asked_and_always_health_and_metrics() {
    let mut cluster = Cluster::new(&[("OMBAK_GROUP_IN_SYNC_MIN", "2")]);
    cluster.start(0);
    cluster.wait_for_problem(0, "Connection refused");
    assert_eq!(["/livez", "/readyz"].map(|path| http_get(cluster.http(0), path, &[]).0), [200, 503]);
    cluster.start_etcd(&[]);
    cluster.wait_for_problem(0, "too few members are in sync: 1 of 2");
    expect_refusal(&cluster, 0, "map put m k v", "too few members are in sync");
    let mut command = cluster.command(1);
    command.env("OMBAK_GROUP_LOCAL_OBJECTS", "true");
    cluster.run(1, command);
    cluster.wait_until_whole();

    assert!(cluster.log(0).contains("Riak's requests are not served without group_local_objects"));
    assert!(cluster.log(1).contains("Riak's objects stay on this member"));
    assert_eq!([0, 1].map(|member| TcpStream::connect(cluster.pbc(member)).is_ok()), [false, true]);
    assert_eq!([0, 1].map(|member| http_get(cluster.http(member), "/ping", &[]).0), [404, 200]);
    assert_eq!([0, 1].map(|member| http_get(cluster.http(member), "/writez", &[]).0), [200, 503]);
    let (status, health) = http_get(cluster.http(0), "/readyz?verbose", &[]);
    assert!(status == 200 && health.contains("group: ok\n"), "{health}");
    assert!(health.contains("primary in term 1; in sync: a, b; at most 0 changes behind\n"), "{health}");
    let (_, metrics) = http_get(cluster.http(0), "/metrics", &[]);
    for line in [
        r#"role{role="primary"} 1"#,
        r#"role{role="backup"} 0"#,
        "term 1",
        "has_primary 1",
        "in_sync_min 2",
        r#"member_in_sync{member="b"} 1"#,
        r#"member_changes_behind{member="b"} 0"#,
    ] {
        assert!(metrics.contains(&format!("\nombak_group_{line}\n")), "{line}");
    }
    let table = format!("a       {}  primary       -\nb       {}  in sync       0\n", cluster.grpc(0), cluster.grpc(1));
    let printed = cluster.printed(0, "map group status").unwrap();
    assert!(printed.ends_with(&table), "{printed}");
    let printed = cluster.printed(0, "map group status --json").unwrap();
    assert_eq!(serde_json::from_str::<Json>(&printed).unwrap(), cluster.status(0));
}

#[test]
fn a_group_has_five_members_until_one_is_removed() {
    let mut cluster = Cluster::of(5, &[]);
    let command = cluster.command(5);
    expect_no_member(&mut cluster, 5, command, "the group has the maximum of 5 members");
    let mut twin = cluster.command(5);
    twin.env("OMBAK_GROUP_MEMBER", "a");
    cluster.run(5, twin);
    cluster.wait_for_problem(5, "another server has this group_member");
    cluster.kill(5);
    expect_refusal(&cluster, 0, "map group remove x", "has no member x");
    expect_refusal(&cluster, 0, "map group remove e", "e is running: stop it first");
    cluster.kill_and_expire(4);
    assert_eq!(wait_until("a member is removed", || cluster.printed(0, "map group remove e").ok()), "e is removed\n");
    cluster.start(5);
    let status = cluster.status(cluster.wait_until_whole());
    assert_eq!(status["members"].as_array().unwrap().len(), 5);
}

#[test]
fn a_member_that_cannot_ask_etcd_makes_no_backup() {
    // Requests to etcd time out after a third of the lease.
    let cluster = Cluster::of(2, &[("OMBAK_GROUP_LEASE_MS", "15s")]);
    cluster.wait_until_whole();
    let backup = format!("backup --to {}", cluster.dir.path().join("dump").display());
    assert!(cluster.ombak(1, &backup).stderr.is_empty());
    cluster.etcd.as_ref().unwrap().signal("STOP");
    expect_refusal(&cluster, 1, &backup, "cannot tell whether it is in sync");
}

#[test]
fn a_forced_recovery_says_what_is_lost_and_repeats_no_version() {
    let mut cluster = Cluster::of(2, &[]);
    at_primary(&cluster, "map put m k kept");
    cluster.wait_until_whole();
    expect_refusal(&cluster, 1, "map group recover --force", "no recovery is needed");
    cluster.kill_and_expire(1);
    cluster.wait_until_whole();
    let lost = at_primary(&cluster, "map put m k lost")["version"].as_u64();
    at_primary(&cluster, "map put m new lost");
    cluster.kill_and_expire(0);
    cluster.start(1);
    cluster.wait_for_problem(1, "there is no primary");
    let backup = cluster.dir.path().join("backup");
    for flag in ["--to", "--checkpoint"] {
        expect_refusal(&cluster, 1, &format!("backup {flag} {}", backup.display()), "not in sync");
        assert!(!backup.exists());
    }
    cluster.kill_and_expire(1);
    for (member, told) in [(0, "is not running"), (1, "was not in sync when it stopped")] {
        for flag in ["--to", "--checkpoint"] {
            let stopped = cluster.ombak(member, &format!("backup {flag} {}{member}{flag}", backup.display()));
            assert!(stopped.status.success() && text(&stopped.stderr).contains(told), "{stopped:?}");
        }
    }
    cluster.start(1);
    cluster.wait_for_problem(1, "there is no primary");
    expect_refusal(&cluster, 1, "map group remove a", "only a has every acknowledged write");
    let told = expect_refusal(&cluster, 1, "map group recover", "Nothing was changed. Pass --force");
    assert!(
        told.contains("Every acknowledged write was stored on a") && told.contains("discards every write that b lacks"),
        "{told}"
    );
    assert!(told.contains("was last in sync in term") && !told.contains("in term 0"), "{told}");
    assert_eq!(cluster.status(1)["role"], "learner");
    wait_until("a recovery is made", || cluster.printed(1, "map group recover --force").ok());
    cluster.start(0);
    cluster.wait_until_whole();
    cluster.kill_and_expire(1);
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "kept");
    assert_eq!(cluster.printed(0, "map keys m").unwrap(), "k\n");
    assert!(at_primary(&cluster, "map put m k next")["version"].as_u64() > lost);
    // Nor does a partition that nobody has written to since, without the group.
    let copy = cluster.dir.path().join("copy");
    assert!(Command::new("cp").arg("-a").arg(cluster.data(1)).arg(&copy).status().unwrap().success());
    fs::remove_file(copy.join("IDENTITY")).unwrap();
    let mut server = Server::start_on(&copy, &[]);
    assert_ne!(serde_json::from_str::<Json>(&server.printed(&["map", "put", "m", "foo", "v"])).unwrap()["version"], 1);
    server.warnings();

    // If etcd has lost its keys, no member guesses.
    cluster.etcdctl(&["del", "--prefix", "/ombak/"]);
    cluster.start(1);
    (0..2).for_each(|member| drop(cluster.wait_for_problem(member, "state is missing from etcd")));
    expect_refusal(&cluster, 0, "map get m k", "not the primary");
    cluster.start(2);
    cluster.wait_for_problem(2, "state is missing from etcd");
    (0..2).for_each(|member| cluster.signal(member, "TERM"));
    (0..2).for_each(|member| assert!(cluster.wait_for_end(member).success()));
    cluster.wait_for(2, "the new member is alone", |status| status["members"].as_array().unwrap().len() <= 1);
    // A member that wrongly founded a group would do so after a delay of 1.5 seconds.
    std::thread::sleep(Duration::from_secs(2));
    expect_refusal(&cluster, 2, "map get m k", "not the primary");
    (0..2).for_each(|member| cluster.start(member));
    wait_until("a recovery is made", || cluster.printed(0, "map group recover --force").ok());
    cluster.wait_until_whole();
    cluster.kill_and_expire(0);
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "next");
}

#[tokio::test]
async fn a_primary_whose_disk_is_full_hands_over() {
    // A member checks its store when it renews its lease, which it does six times per lease.
    let mut cluster = Cluster::new(&[("OMBAK_GROUP_LEASE_MS", "30s")]);
    cluster.start_etcd(&[]);
    cluster.form(2, |member, command| {
        if member == 0 {
            *command = after_shell("trap '' XFSZ; ulimit -f 20480", command);
        }
    });
    let (mut client, mut written) = (connect(cluster.grpc(0)).await, Vec::new());
    let failure = loop {
        let mut value = vec![0; 3 * 1024 * 1024];
        fastrand::fill(&mut value);
        match put(&mut client, &written.len().to_string(), &value, 0).await {
            Ok(version) => written.push((value, version)),
            Err(status) => break status,
        }
        assert!(written.len() < 100, "the disk does not fill");
    };
    cluster.primary_among(&[1]);
    wait_until("the member says why it leaves", || cluster.log(0).contains("is leaving its group"));
    cluster.wait_for_problem(0, "has left the group until it is restarted: ");
    let mut client = connect(cluster.grpc(1)).await;
    let failed = get(&mut client, &written.len().to_string()).await.unwrap();
    assert!(failed.is_none() || failure.code() == Code::Unknown, "a write was made, but got {failure}");
    assert!(!written.is_empty());
    for (key, written) in written.into_iter().enumerate() {
        assert!(get(&mut client, &key.to_string()).await.unwrap() == Some(written), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_whose_disk_stalls_gives_way() {
    let mut cluster = Cluster::new(&[("OMBAK_GROUP_LEASE_MS", "10s"), ("OMBAK_GROUP_LAG_MS_MAX", "4s")]);
    cluster.start_etcd(&[]);
    cluster.form(2, |member, command| {
        if member == 0 {
            // Each thread's syncs are counted. Only that of the log makes so many.
            let stall =
                "-Df --seccomp-bpf -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=600s:when=100+";
            *command = after_shell(&format!("exec strace {stall} \"$0\" \"$@\""), command);
        }
    });
    let mut client = connect(cluster.grpc(0)).await;
    let (acknowledged, last) = tokio::sync::watch::channel(0);
    tokio::spawn(async move {
        let mut last = 0;
        while let Ok(version) = put(&mut client, "k", "v", last).await {
            last = version;
            acknowledged.send_replace(version);
        }
    });
    cluster.primary_among(&[1]);
    let last = *last.borrow();
    assert!(last > 0 && get(&mut connect(cluster.grpc(1)).await, "k").await.unwrap().unwrap().1 >= last);
    // The stalled call would keep the process.
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.members[0].as_ref().unwrap().0.id())).unwrap();
    let tracer = status.lines().find_map(|line| line.strip_prefix("TracerPid:")?.trim().parse().ok());
    kill_process(tracer.and_then(Pid::from_raw).expect("strace is attached"), Signal::KILL).unwrap();
}

#[test]
fn a_renamed_member_counts_once() {
    let mut cluster = Cluster::of(2, &[("OMBAK_GROUP_IN_SYNC_MIN", "2")]);
    cluster.kill_and_expire(1);
    fs::rename(cluster.data(1), cluster.data(2)).unwrap();
    cluster.start(2);
    let status = cluster.status(cluster.wait_until_whole());
    assert_eq!(status["members"].as_array().unwrap().len(), 2, "{status}");
}

#[test]
fn the_script_starts_a_group_of_three() {
    run_script(&[], 3);
}

#[test]
fn the_script_starts_two_groups() {
    run_script(&["--groups", "2"], 6);
}

fn run_script(flags: &[&str], members: usize) {
    let cluster = Cluster::new(&[]);
    let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/group.sh"));
    script
        .args(flags)
        .arg(cluster.dir.path().join("group"))
        .env("OMBAK", ombak().get_program())
        .env("ADDRESS", cluster.host.to_string());
    for (name, _) in ombak().get_envs() {
        script.env_remove(name);
    }
    let log = cluster.dir.path().join("script.log");
    let mut script = Process::start(script, &log);
    wait_until("the script is ready", || fs::read_to_string(&log).unwrap().contains("Ctrl-C"));
    let ask = |member: &str, arguments: &str| {
        ombak()
            .arg("--data-dir")
            .arg(cluster.dir.path().join("group").join(member))
            .args(arguments.split(' '))
            .output()
            .unwrap()
    };
    for (member, key) in NAMES[..members].iter().zip(["k", "l", "m", "n", "o", "p"]) {
        wait_until("a put", || ask(member, &format!("map put m {key} v")).status.success());
    }
    script.signal("TERM");
    script.0.wait().unwrap();
    assert!(text(&ask("a", "map group status").stderr).contains("No Ombak server"));
    assert!(TcpStream::connect(cluster.etcd_address()).is_err());
}

/// etcd's own alerts would fire otherwise.
#[test]
fn etcd_counts_no_renewal_as_a_failed_request() {
    let cluster = Cluster::of(1, PRODUCTION_TIMEOUTS);
    let renewals = |code: &str| {
        let url = format!("http://{}/metrics", cluster.etcd_address());
        let metrics = text(&Command::new("curl").args(["-sS", "--noproxy", "*", &url]).output().unwrap().stdout);
        let name = format!(r#"grpc_server_handled_total{{grpc_code="{code}",grpc_method="LeaseKeepAlive""#);
        let line = metrics.lines().find(|line| line.starts_with(&name));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
    };
    let failed = || renewals("Unavailable") + renewals("Canceled");
    wait_until("three renewals", || renewals("OK") + failed() >= 3);
    assert_eq!(failed(), 0);
}

#[test]
fn a_primary_that_a_full_etcd_holds_up_refuses_requests_and_says_why() {
    let mut cluster = Cluster::new(&[("OMBAK_GROUP_LAG_MS_MAX", "4s")]);
    cluster.start_etcd(&["--quota-backend-bytes=1000000".to_owned()]);
    cluster.form(2, |_, _| ());
    // A put that would exceed the quota raises the alarm, and takes no space.
    let fill = format!("head -c 1200000 /dev/zero | etcdctl --endpoints={} put filler", cluster.etcd_address());
    let filled = Command::new("sh").args(["-c", &fill]).output().unwrap();
    assert!(text(&filled.stderr).contains("database space exceeded"), "{filled:?}");
    let logged = cluster.log(0).len();
    cluster.signal(1, "TERM");
    cluster.wait_for_end(1);

    cluster.wait_for_problem(0, "database space exceeded");
    expect_refusal(&cluster, 0, "map put m k v", "cannot update the group's membership");
    assert_eq!(http_get(cluster.http(0), "/readyz", &[]).0, 503);
    assert_eq!(cluster.log(0)[logged..].matches("a request to etcd failed").count(), 1);
    cluster.etcdctl(&["alarm", "disarm"]);
    at_primary(&cluster, "map put m k v");
}

#[tokio::test]
async fn a_value_from_a_time_with_higher_limits_is_replicated() {
    let low = [("OMBAK_MAP_VALUE_SIZE_BYTES_MAX", "1000"), ("OMBAK_GRPC_MESSAGE_SIZE_BYTES_MAX", "500000")];
    let (mut cluster, value) = (Cluster::new(&low), vec![7; 1_000_000]);
    let founder = Server::start_on(&cluster.data(0), &[("OMBAK_GRPC_LISTEN", &cluster.grpc(0).to_string())]);
    put(&mut connect(cluster.grpc(0)).await, "k", &value, 0).await.unwrap();
    drop(founder);
    cluster.start_etcd(&[]);
    cluster.form(2, |_, _| ());
    cluster.signal(0, "TERM");
    cluster.wait_for_end(0);
    let mut client = connect(cluster.grpc(cluster.primary_among(&[1]))).await;
    assert!(get(&mut client, "k").await.unwrap().unwrap().0 == value);
    assert_eq!(put(&mut client, "k", &value, 0).await.unwrap_err().code(), Code::ResourceExhausted);
}

#[test]
fn a_member_renews_its_lease_through_the_grpc_proxy_of_etcd() {
    let mut cluster = Cluster::new(PRODUCTION_TIMEOUTS);
    cluster.start_etcd(&[]);
    cluster.etcdctl(&["get", "k"]);
    let address = cluster.address(24_000).to_string();
    let mut command = Command::new("etcd");
    command.args(["grpc-proxy", "start", "--endpoints", &cluster.etcd_address().to_string()]);
    command.args(["--listen-addr", &address, "--advertise-client-url", &address]).current_dir(&cluster.dir);
    let _proxy = Process::start(command, &cluster.dir.path().join("proxy.log"));
    cluster.etcdctl(&["--endpoints", &address, "get", "k"]);
    cluster.env.push(("OMBAK_GROUP_ETCD_ENDPOINTS".to_owned(), format!("http://{address}")));
    cluster.form(1, |_, _| ());

    // This lease outlasts the member's first one, so the member can only stay ready by renewing.
    let granted = cluster.etcdctl(&["lease", "grant", "6"]);
    let lease = granted.split(' ').nth(1).unwrap();
    wait_until("the lease expires", || (!cluster.etcdctl(&["lease", "list"]).contains(lease)).then_some(()));
    assert!(!cluster.log(0).contains("context canceled"), "{}", cluster.log(0));
    at_primary(&cluster, "map put m k v");
}
