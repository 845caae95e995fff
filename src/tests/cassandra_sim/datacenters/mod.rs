//! Tests two datacenters that both accept writes, with whole servers in virtual time.
//!
//! `OMBAK_SEEDS=from..to` plays other histories. With a single seed, a failure prints every request. The seed does
//! not control the order of hash maps or `select!` branches in the servers, so a failure may need several runs.

mod buckets;
mod catch_up;
mod clients;
mod deadlines;
mod failover;
mod histories;
mod link;
mod locks;
mod model;
mod network;
mod scenarios;
mod server;

use std::collections::{BTreeMap, BTreeSet};

use self::histories::{WORKLOADS, play};
use self::model::Violation;

#[test]
fn random_histories_keep_the_guarantees() {
    let seeds = super::seeds_or(0..4);
    let (mut failures, mut acknowledged) = (BTreeMap::new(), BTreeMap::<_, usize>::new());
    for seed in seeds.clone() {
        let report = play(seed, true);
        for (bucket, count) in WORKLOADS[seed as usize % WORKLOADS.len()].into_iter().zip(report.acknowledged) {
            *acknowledged.entry(bucket).or_default() += count;
        }
        if seeds.end - seeds.start == 1 {
            println!("{}", report.trace);
        }
        failures.extend((!report.violations.is_empty()).then_some((seed, report.violations)));
    }
    println!("acknowledged writes: {acknowledged:?}");
    assert!(failures.is_empty(), "violations by seed: {failures:#?}");
    assert!(acknowledged.values().all(|count| *count > 0));
}

#[test]
fn the_same_histories_find_the_faults_of_servers_without_a_topology() {
    let mut missing =
        BTreeSet::from([Violation::EarlyExpiry, Violation::LostWrite, Violation::WrongMirror, Violation::FailedStart]);
    // The first seeds suffice, unless a change to the store has shifted the random choices.
    for seed in [0, 1, 9].into_iter().chain(0..200) {
        let violations = play(seed, false).violations;
        println!("seed {seed}: {violations:#?}");
        missing.retain(|violation| !violations.contains_key(violation));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no history found {missing:?}");
}
