//! Failovers between a primary and two standbys that share an S3 archive, under a light write [`load`].
//!
//! A round starts a new cluster and runs a few episodes. In each episode, the seed selects some [`events`]. Then all
//! faults end, and the [`invariants`] are checked. Only a restore that missed a delayed segment needs `--force`.

mod cluster;
mod events;
mod invariants;
mod link;
mod load;
mod merges;
mod node;
mod proxy;
#[path = "../../server/archive/s3.rs"]
#[allow(dead_code, reason = "this test injects its faults in a proxy")]
mod s3;
mod writes;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Instant;

use fastrand::Rng;

pub use self::cluster::trace;
use self::cluster::{Cluster, Failover};
use self::link::Fault;
use self::node::Program;
use crate::conductor::End;
use crate::disk;
use crate::jobs::search;
use crate::settings::SETTINGS;
use crate::support::{PATIENCE, ombak, skip, wait_until};

/// The commands and routes that only these tests use, as [`crate::coverage`] names them.
pub const USES: &str =
    "ombak archive log, ombak archive dismiss, ombak archive merge, ombak archive leave, route writez";

const EPISODES_PER_ROUND: usize = 4;

fn tested_program() -> Program {
    Program::at(ombak().get_program())
}

fn with_cluster(program: &Program, node_count: usize, test: impl FnOnce(&mut Cluster)) {
    run_on(Cluster::new(program, node_count), test);
}

fn run_on(mut cluster: Cluster, test: impl FnOnce(&mut Cluster)) {
    let result = catch_unwind(AssertUnwindSafe(|| {
        invariants::check(&mut cluster);
        test(&mut cluster);
    }));
    if let Err(panic) = result {
        cluster.print_diagnostics();
        resume_unwind(panic);
    }
}

fn planned_failover(cluster: &mut Cluster, to: usize) {
    cluster.wait_until_archived();
    cluster.fail_over(&[to], Failover::Planned);
    invariants::check(cluster);
}

#[test]
fn random_schedules_keep_the_invariants() {
    if let Some(status) = disk::run_in_namespace("failover::random_schedules_keep_the_invariants") {
        return assert!(status.success(), "the test failed in its namespace");
    }
    let (program, began, mut failovers) = (tested_program(), Instant::now(), 0);
    let is_single_round = SETTINGS.duration.is_none() && SETTINGS.failovers == 0;
    let is_done =
        |failovers| failovers >= SETTINGS.failovers && began.elapsed() >= SETTINGS.duration.unwrap_or_default();
    for seed in SETTINGS.seed.. {
        println!("to repeat this round: {}", SETTINGS.command_for(seed, "random_schedules"));
        let mut random = Rng::with_seed(seed);
        with_cluster(&program, 3, |cluster| {
            for _ in 0..EPISODES_PER_ROUND {
                events::run_episode(cluster, &mut random.fork());
                invariants::check(cluster);
                if !is_single_round && is_done(failovers + cluster.failovers) {
                    break;
                }
            }
            failovers += cluster.failovers;
        });
        if is_done(failovers) {
            break;
        }
    }
    println!("{failovers} failovers in {} s", began.elapsed().as_secs());
}

#[test]
fn failover_and_failback_lose_nothing() {
    with_cluster(&tested_program(), 3, |cluster| {
        search::prepare(cluster.primary().place());
        search::index_words(cluster.primary().place()).unwrap();
        for to in [1, 0] {
            planned_failover(cluster, to);
            search::check_words(cluster.primary().place()).unwrap();
        }
    });
}

#[test]
fn failovers_without_conditional_writes_end_under_load() {
    let cluster = Cluster::new(&tested_program(), 2);
    cluster.archive.ignore_conditions();
    run_on(cluster, |cluster| {
        for to in [1, 0] {
            // A promotion that waits for a pause would otherwise hang the test.
            let (load, (finished, finish)) = (cluster.load.clone(), std::sync::mpsc::channel());
            let watchdog = std::thread::spawn(move || finish.recv_timeout(PATIENCE).inspect_err(|_| load.pause()));
            cluster.fail_over(&[to], Failover::Planned);
            let _ = finished.send(());
            watchdog.join().unwrap().expect("the promotion ends while clients write");
            invariants::check(cluster);
        }
    });
}

#[test]
fn failovers_move_pooled_connections_behind_haproxy() {
    with_cluster(&tested_program(), 2, |cluster| {
        // Afterwards, both servers can become standbys without a restart, which would change their ports.
        planned_failover(cluster, 1);
        let Some(mut pool) = proxy::Pool::start(cluster) else { return skip("haproxy is not installed") };
        for to in [0, 1] {
            cluster.fail_over(&[to], Failover::Planned);
            wait_until("all pooled connections reach the new primary", || pool.write());
            pool.check_reads();
            invariants::check(cluster);
        }
    });
}

#[test]
fn merges_after_unplanned_failovers_equal_the_reference_model() {
    println!("to repeat this test: {}", SETTINGS.command_for(SETTINGS.seed, "merges_after"));
    let (failovers, mut random) = (SETTINGS.failovers.max(1), Rng::with_seed(SETTINGS.seed));
    with_cluster(&tested_program(), 2, |cluster| merges::fail_over_and_merge(cluster, failovers, &mut random));
    println!("{failovers} failovers with a merge");
}

fn check_mistake(mistake: fn(&mut Cluster, &mut Rng)) {
    with_cluster(&tested_program(), 2, |cluster| {
        mistake(cluster, &mut Rng::with_seed(SETTINGS.seed));
        invariants::check(cluster);
    });
}

#[test]
fn a_mistaken_start_without_the_archive_allows_no_second_primary() {
    check_mistake(events::start_without_archive);
}

#[test]
fn a_mistaken_second_database_gets_no_clients() {
    check_mistake(events::forget_standby_key);
}

#[test]
fn a_mistaken_name_does_not_make_a_standby_the_primary() {
    check_mistake(events::start_standby_in_place_of_primary);
}

fn restore_before_a_segment_arrives(cluster: &mut Cluster, changes_path: bool) {
    let primary = cluster.primary();
    wait_until("a segment is delayed", || {
        // The fault may hit another upload first, so it is injected repeatedly.
        primary.link.inject(Fault::DelayOne("PUT"), PATIENCE);
        primary.metric("lag_seconds") > Some(2.0) && primary.link.has_segment_in_flight()
    });
    cluster.end(cluster.primary, End::Kill);
    cluster.restore_primary(changes_path);
    cluster.primary().link.heal();
    wait_until("the segment has arrived", || !cluster.primary().link.has_segment_in_flight());
    cluster.start(cluster.primary);
}

#[test]
fn a_restore_that_misses_a_delayed_segment_is_reported_as_a_side_branch() {
    with_cluster(&tested_program(), 3, |cluster| {
        restore_before_a_segment_arrives(cluster, true);
        wait_until("the side branch is reported", || cluster.primary().status().has_side_branch());
        invariants::check(cluster);
    });
}

#[test]
fn a_restore_that_misses_a_delayed_segment_on_the_same_path_reports_stranded_writes() {
    with_cluster(&tested_program(), 3, |cluster| {
        restore_before_a_segment_arrives(cluster, false);
        wait_until("the missed writes are reported", || cluster.primary().metric("stranded_writes") > Some(0.0));
        invariants::check(cluster);
    });
}

#[test]
fn a_restore_that_misses_the_writes_after_a_dump_reports_stranded_writes() {
    with_cluster(&tested_program(), 3, |cluster| {
        cluster.replace_primary_with_dump();
        invariants::check(cluster);
        planned_failover(cluster, 1);
    });
}

#[test]
fn servers_of_an_earlier_release_are_upgraded_one_at_a_time() {
    let Some(earlier) = std::env::var_os("OMBAK_EARLIER_PROGRAM").map(Program::at) else {
        return skip("OMBAK_EARLIER_PROGRAM is not set");
    };
    let upgrade = |cluster: &mut Cluster, index: usize| {
        trace(format!("upgrade node {index}"));
        cluster.end(index, End::Stop);
        cluster.nodes[index].program = tested_program();
        invariants::check(cluster);
    };
    for (first, has_mixed_failover) in [(1, false), (0, false), (1, true), (0, true)] {
        println!("node {first} is upgraded first; failover between the releases: {has_mixed_failover}");
        with_cluster(&earlier, 2, |cluster| {
            upgrade(cluster, first);
            if has_mixed_failover {
                planned_failover(cluster, 1);
            }
            upgrade(cluster, 1 - first);
            planned_failover(cluster, 1 - cluster.primary);
        });
    }
}
