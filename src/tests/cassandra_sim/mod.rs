//! Tests the store over Cassandra with a simulated database. It plays random histories, each from its seed, and
//! schedules step by step.
//!
//! `OMBAK_SEEDS=from..to` plays other histories, and `OMBAK_WITHOUT=rule` plays them without a rule.

mod answers;
mod check;
pub mod cluster;
mod conditions;
mod costs;
pub mod data;
mod datacenters;
pub(crate) mod front;
mod histories;
mod hopping;
mod idempotency;
mod leases;
mod limits;
mod local_records;
mod overwrites;
mod promises;
mod races;
mod records;
mod recovery;
mod schedules;
mod world;

use crate::store::cassandra::{Precaution, Precautions};
use histories::{Outcome, Rules, play, play_all};

/// The seeds of the histories.
const SEEDS: std::ops::Range<u64> = 0..150;

/// The seeds in `OMBAK_SEEDS`, if it is set.
fn seeds_or(default: std::ops::Range<u64>) -> std::ops::Range<u64> {
    let given = std::env::var("OMBAK_SEEDS").ok();
    let given = given.as_deref().and_then(|seeds| seeds.split_once(".."));
    given.map_or(default, |(from, to)| from.parse().unwrap()..to.parse().unwrap())
}

/// All rules but one.
fn without(rule: &str) -> Rules {
    let mut rules = Rules::default();
    match rule {
        "repairs" => rules.weather.repairs = false,
        "read_quorum" => rules.weather.read_quorum = 1,
        "write_quorum" => rules.weather.write_quorum = 1,
        "all_attempts" => rules.weather.counts_all_attempts = false,
        "draws_in_turn" => rules.draws_in_turn = false,
        _ => {
            let precaution = Precaution::ALL.into_iter().find(|precaution| format!("{precaution:?}") == rule);
            rules.precautions = Precautions::without(precaution.unwrap_or_else(|| panic!("there is no rule {rule}")));
        }
    }
    rules
}

#[test]
fn nothing_acknowledged_is_lost_and_nobody_is_told_of_what_was_not_shown() {
    let seeds = seeds_or(SEEDS);
    let rules = std::env::var("OMBAK_WITHOUT").map_or_else(|_| Rules::default(), |rule| without(&rule));
    let Outcome { seeds, writes, acknowledged, reads, broken } = play_all(seeds, rules);
    println!("{seeds} histories with {writes} writes, {acknowledged} of them acknowledged, and {reads} reads");
    if let Some((seed, broken)) = broken {
        panic!("seed {seed}: {broken:#?}");
    }
}

#[test]
fn the_last_error_of_the_driver_alone_refuses_writes_that_are_made() {
    let is_found =
        |seed| play(seed, without("all_attempts")).broken.is_some_and(|(_, broken)| broken.contains_key(&'U'));
    assert!((0..100).any(is_found));
}

#[test]
fn each_rule_is_needed() {
    // Some failures are rare, so each search begins near one. The store's own rules have schedules instead.
    for (rule, first) in [("draws_in_turn", 1411), ("repairs", 36), ("read_quorum", 1), ("write_quorum", 8)] {
        let is_broken = |seed| play(seed, without(rule)).broken.is_some();
        assert!((first..first + 2000).any(is_broken), "nothing is broken without {rule}");
    }
}
