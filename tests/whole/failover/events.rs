//! The events that a schedule combines. An event does nothing if it is impossible in the cluster's current state.

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use fastrand::Rng;

use super::cluster::{Cluster, Failover, trace};
use super::link::Fault;
use super::node::{BACKLOG_BYTES_MAX, Node};
use crate::clients::json;
use crate::clients::pbc::Pbc;
use crate::conductor::End;
use crate::requests::{delete, put};
use crate::support::{PATIENCE, http_get, wait_until};

/// An event with its relative frequency.
type Event = (usize, fn(&mut Cluster, &mut Rng));

const FAULTS: &[Event] =
    &[(8, disturb_link), (3, end_server), (2, restart), (3, fill_disk), (1, overflow_backlog), (1, idle)];

const OPERATIONS: &[Event] = &[
    (5, planned_failover),
    (3, unplanned_failover),
    (3, concurrent_promotions),
    (2, move_directory),
    (2, lose_directory),
    (1, replace_primary_with_restore),
    (1, drill),
    (1, undo),
    (1, start_without_archive),
    (1, forget_standby_key),
    (1, start_standby_in_place_of_primary),
];

/// Runs one or two operations, with faults before, between and after them.
pub fn run_episode(cluster: &mut Cluster, random: &mut Rng) {
    let mut tables = Vec::new();
    for _ in 0..random.usize(1..=2) {
        tables.extend(vec![FAULTS; random.usize(0..=2)]);
        tables.push(OPERATIONS);
    }
    tables.extend(random.bool().then_some(FAULTS));
    for table in tables {
        let events: Vec<_> = table.iter().flat_map(|&(weight, event)| vec![event; weight]).collect();
        cluster.write_to_primary(random.u64(..14));
        random.choice(events).unwrap()(cluster, &mut random.fork());
        let episode = &mut cluster.episode;
        episode.may_have_gap |= cluster.nodes.iter().any(|node| node.is_disk_full() && node.link.was_faulty());
        // These cases need an operator.
        if episode.has_failed_promotion || episode.may_be_side_branch {
            break;
        }
    }
    cluster.write_to_primary(random.u64(..30));
}

/// Chooses the primary half of the time.
fn any_node(cluster: &Cluster, random: &mut Rng) -> usize {
    if random.bool() { cluster.primary } else { random.choice(cluster.others()).unwrap() }
}

fn any_end(random: &mut Rng) -> End {
    if random.bool() { End::Stop } else { End::Kill }
}

fn standbys(cluster: &Cluster) -> Vec<usize> {
    cluster.others().into_iter().filter(|&index| cluster.nodes[index].is_standby()).collect()
}

/// Prefers the former primary, which makes the failover a failback.
fn any_standby(cluster: &Cluster, random: &mut Rng) -> Option<usize> {
    let standbys = standbys(cluster);
    cluster.former_primary.filter(|former| standbys.contains(former) && random.bool()).or(random.choice(standbys))
}

fn has_healthy_primary(cluster: &Cluster) -> bool {
    let primary = cluster.primary();
    primary.is_running() && !primary.link.was_faulty() && !primary.is_disk_full()
}

fn disturb_link(cluster: &mut Cluster, random: &mut Rng) {
    let faults = [
        Fault::Slow(Duration::from_millis(random.u64(30..1000))),
        Fault::DelayOne("PUT"),
        Fault::DelayOne("GET"),
        Fault::Full,
        Fault::Unavailable,
        Fault::Unreachable,
        Fault::LostResponses,
    ];
    let (fault, duration) = (random.choice(faults).unwrap(), Duration::from_secs(random.u64(2..12)));
    let indexes =
        if random.u8(..6) == 0 { (0..cluster.nodes.len()).collect() } else { vec![any_node(cluster, random)] };
    trace(format!("archive fault {fault:?} for {duration:?} on nodes {indexes:?}"));
    indexes.into_iter().for_each(|index| cluster.nodes[index].link.inject(fault, duration));
}

fn end_server(cluster: &mut Cluster, random: &mut Rng) {
    cluster.end(any_node(cluster, random), any_end(random));
}

fn restart(cluster: &mut Cluster, random: &mut Rng) {
    let stopped = cluster.nodes.iter().position(|node| !node.is_running());
    let index = stopped.unwrap_or_else(|| any_node(cluster, random));
    cluster.end(index, any_end(random));
    cluster.start(index);
}

fn fill_disk(cluster: &mut Cluster, random: &mut Rng) {
    let index = any_node(cluster, random);
    trace(format!("fill the disk of node {index}"));
    cluster.nodes[index].set_disk_full(true);
}

/// Exceeds the backlog limit during an outage. Standbys must learn of these puts and deletes from the next base backup.
fn overflow_backlog(cluster: &mut Cluster, random: &mut Rng) {
    if !has_healthy_primary(cluster) {
        return;
    }
    trace("overflow the primary's backlog");
    cluster.episode.may_have_gap = true;
    cluster.primary().link.inject(Fault::Unavailable, PATIENCE);
    let mut client = Pbc::open(cluster.primary().place()).unwrap();
    let large: String = (0..BACKLOG_BYTES_MAX / 4).map(|_| random.alphanumeric()).collect();
    for key in (0..6).map(|number| format!("overflow-{number}")) {
        let last = if random.bool() { delete("default", &key) } else { put("default", "b", &key, &large[..8]) };
        for request in [put("default", "b", &key, &large), last] {
            client.call(&request).expect("an archive outage does not block writes");
        }
    }
    // The outage continues into the next event.
    cluster.primary().link.inject(Fault::Unavailable, Duration::from_secs(2));
}

fn idle(cluster: &mut Cluster, _: &mut Rng) {
    trace("pause the clients");
    cluster.load.pause();
}

fn planned_failover(cluster: &mut Cluster, random: &mut Rng) {
    // After a crash, `promote --lossless` takes a long time to fail, so most schedules restart the primary first.
    if cluster.has_crashed_primary() && random.u8(..4) > 0 {
        cluster.start(cluster.primary);
    }
    if let Some(standby) = any_standby(cluster, random) {
        cluster.fail_over(&[standby], Failover::Planned);
    }
}

fn unplanned_failover(cluster: &mut Cluster, random: &mut Rng) {
    let Some(standby) = any_standby(cluster, random) else { return };
    if random.bool() {
        cluster.end(cluster.primary, End::Kill);
    }
    cluster.fail_over(&[standby], Failover::Unplanned);
}

fn concurrent_promotions(cluster: &mut Cluster, random: &mut Rng) {
    let standbys = standbys(cluster);
    if standbys.is_empty() {
        return;
    }
    if random.bool() {
        cluster.end(cluster.primary, End::Kill);
    }
    let is_planned = !cluster.has_crashed_primary() && random.bool();
    cluster.fail_over(&standbys, if is_planned { Failover::Planned } else { Failover::Unplanned });
}

/// Copies the primary's directory, as a move to another disk does. Others are renamed: a copy is not a standby.
fn move_directory(cluster: &mut Cluster, random: &mut Rng) {
    let index = any_node(cluster, random);
    cluster.end(index, End::Stop);
    trace(format!("move the directory of node {index}"));
    let node = &mut cluster.nodes[index];
    node.set_disk_full(false);
    let old = node.change_path();
    if index == cluster.primary {
        assert!(Command::new("cp").arg("-a").arg(&old).arg(&node.data_dir).status().unwrap().success());
        fs::remove_dir_all(old).unwrap();
        cluster.episode.has_new_history = true;
    } else {
        fs::rename(old, &node.data_dir).unwrap();
    }
    cluster.start(index);
}

/// Whether a restore must succeed without options. That is not the case between a gap and the next base backup.
fn is_restorable(cluster: &Cluster) -> bool {
    !cluster.episode.may_have_gap
}

/// Restarts a server on an empty volume, as a supervisor does after a disk failure.
fn lose_directory(cluster: &mut Cluster, random: &mut Rng) {
    if is_restorable(cluster) {
        let index = any_node(cluster, random);
        cluster.end(index, End::Kill);
        cluster.delete_directory(index);
        cluster.start(index);
    }
}

fn replace_primary_with_restore(cluster: &mut Cluster, random: &mut Rng) {
    if !is_restorable(cluster) {
        return;
    }
    cluster.end(cluster.primary, any_end(random));
    cluster.restore_primary(random.bool());
    cluster.start(cluster.primary);
}

/// Runs a restored copy with the primary's configuration. Its write must never reach a standby or a later restore.
fn drill(cluster: &mut Cluster, random: &mut Rng) {
    if !has_healthy_primary(cluster) {
        return;
    }
    trace("drill");
    cluster.wait_until_archived();
    let mut copy = cluster.restore(&[]);
    copy.start(&[("OMBAK_ARCHIVE_URL", &cluster.archive.url)]);
    let write = || Pbc::open(copy.place())?.call(&put("default", "drill", "key", "value"));
    wait_until("the drill accepts a write", || write().map_err(|failure| failure.text));
    wait_until("the drill has archived its write", || copy.metric("lag_seconds") == Some(0.0));
    wait_until("the drill reports that it is not the primary", || copy.status().has_problem());
    assert!(!passes_writez(&copy), "a drill passes /writez");
    copy.end(any_end(random));
}

/// Deletes two keys by mistake, and restores them after a client has written one of them again.
fn undo(cluster: &mut Cluster, random: &mut Rng) {
    if !has_healthy_primary(cluster) || !is_restorable(cluster) {
        return;
    }
    trace("undo a delete");
    cluster.wait_until_archived();
    let keys = ["deleted", "rewritten"].map(|name| format!("{name}-{}", random.u32(..)));
    let mut client = Pbc::open(cluster.primary().place()).unwrap();
    let mut send = |request| drop(client.call(&request).unwrap());
    let now = || humantime::format_rfc3339_micros(SystemTime::now()).to_string();
    let began = now();
    keys.iter().for_each(|key| send(put("default", "b", key, "old")));
    let before = now();
    keys.iter().for_each(|key| send(delete("default", key)));
    send(put("default", "b", &keys[1], "new"));
    cluster.wait_until_archived();

    let mut arguments = vec!["archive", "log", "default/b", "--url", &cluster.archive.url];
    if !cluster.known_gaps.is_empty() {
        // The command fails if the listed period includes a gap from an earlier episode.
        arguments.extend(["--since", &began]);
    }
    let log = cluster.primary().run(&arguments);
    let counts = |key| ["put", "delete"].map(|kind| log.matches(&format!("\t{kind}\t{key}\t")).count());
    assert_eq!(keys.each_ref().map(counts), [[1, 1], [2, 1]], "the archive log is wrong:\n{log}");
    let copy = cluster.restore(&["--at", &before]);
    let file = copy.data_dir.with_extension("jsonl");
    copy.run(&["export", "default/b", "--to", file.to_str().unwrap()]);
    cluster.primary().run(&["import", "jsonl", "--only-missing", file.to_str().unwrap()]);
    let objects = keys.map(|key| json::parse(cluster.primary().run(&["get", "default/b", &key]).as_bytes()));
    let values = objects.map(|object| object["siblings"][0]["value"].clone());
    assert_eq!(values, ["old", "new"], "the undo gave wrong values");
}

fn passes_writez(node: &Node) -> bool {
    http_get(node.place().http, "/writez", &[]).0 == 200
}

/// Whether nothing has happened in this episode that could hide the effect of a mistake.
fn is_undisturbed(cluster: &Cluster) -> bool {
    let is_healthy = |node: &Node| node.is_running() && !node.link.was_faulty() && !node.is_disk_full();
    cluster.nodes.iter().all(is_healthy) && is_restorable(cluster) && !cluster.episode.has_new_history
}

/// Restarts the primary without its archive. No standby may trust the earlier clean stop.
pub fn start_without_archive(cluster: &mut Cluster, random: &mut Rng) {
    let Some(standby) = any_standby(cluster, random).filter(|_| is_undisturbed(cluster)) else { return };
    trace("start the primary without its archive");
    cluster.wait_until_archived();
    let index = cluster.primary;
    cluster.end(index, End::Stop);
    cluster.nodes[index].start(&[]);
    cluster.episode.may_have_gap = true;
    assert!(cluster.accepts_write(index));
    assert!(!cluster.nodes[standby].try_run(&["promote", "--lossless"]).is_success, "there are two primaries");
    wait_until("all servers report the change", || cluster.nodes.iter().all(|node| !node.status().is_success));
    cluster.primary().run(&["archive", "leave"]);
    cluster.primary().run(&["status"]);
    cluster.end(index, any_end(random));
    cluster.start(index);
    cluster.wait_until_archived();
}

/// Starts a new standby without `standby_of_archive`, and then ends that second database.
pub fn forget_standby_key(cluster: &mut Cluster, _: &mut Rng) {
    if !is_undisturbed(cluster) {
        return;
    }
    trace("start a second database");
    let mut second = cluster.spare_node();
    // An empty store is refused unless it first starts while its archive is missing.
    let mount_point = second.data_dir.with_extension("mount");
    std::os::unix::fs::symlink("unmounted", &mount_point).unwrap();
    second.start(&[("OMBAK_ARCHIVE_URL", &format!("file://{}/archive", mount_point.display()))]);
    second.end(End::Kill);
    second.start(&[("OMBAK_ARCHIVE_URL", &cluster.archive.url)]);
    assert!(!passes_writez(&second), "a second database passes /writez");
    let primary = cluster.primary();
    wait_until("the primary reports the conflict", || primary.metric("conflict") == Some(1.0));
    assert!(passes_writez(primary), "a second database has taken the primary's clients away");
    second.end(End::Stop);
    let warning = primary.try_run(&["promote", "--force"]).stderr;
    primary.run(&["archive", "merge", "--history", &warning.split_once("of history ").expect(&warning).1[..16]]);
}

/// Starts a new standby with the host name and path of the stopped first primary.
pub fn start_standby_in_place_of_primary(cluster: &mut Cluster, random: &mut Rng) {
    if !is_undisturbed(cluster) || cluster.failovers > 0 {
        return;
    }
    trace("start a standby with the primary's host name and path");
    cluster.end(cluster.primary, any_end(random));
    let (mut namesake, url) = (cluster.spare_node(), &cluster.archive.url[..]);
    namesake.data_dir = cluster.primary().data_dir.clone();
    let aside = namesake.data_dir.with_extension("aside");
    fs::rename(&namesake.data_dir, &aside).unwrap();
    namesake.start(&[
        ("OMBAK_ARCHIVE_URL", url),
        ("OMBAK_STANDBY_OF_ARCHIVE", url),
        ("OMBAK_ARCHIVE_RESTORE_IF_EMPTY", "true"),
    ]);
    assert!(namesake.is_standby(), "a standby became the primary without a promotion");
    namesake.end(End::Stop);
    fs::remove_dir_all(&namesake.data_dir).unwrap();
    fs::rename(aside, &namesake.data_dir).unwrap();
    cluster.start(cluster.primary);
}
