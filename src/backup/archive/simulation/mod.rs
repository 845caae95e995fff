//! Runs the failover roles of up to four servers in simulated time, under events and faults that a seed chooses.
//!
//! The roles, the restore planner and the retention are real. The store, shipper and startup sequence are models. Disk
//! snapshots, separate archives and 0.3.0 servers are not simulated.
//!
//! One schedule in four has only routine events, and must converge without any reported problem. One in eight
//! is about a [merge](merging). The others overlap
//! events and add faults. Once the faults end, there must be one primary or a reported conflict. The default restore
//! must then equal the primary, and each standby must equal it or report divergence.
//!
//! `OMBAK_SEEDS=0..10000 cargo test --lib one_promotion_wins -- --nocapture` runs other seeds. A single seed prints its
//! trace.

mod bucket;
mod cluster;
mod connection;
mod disk;
mod host;
mod ledger;
mod machine;
mod merging;
mod run;
mod schedule;
mod scripts;
mod shipper;
mod store;
mod verdict;
mod world;

use std::ops::Range;

use self::world::{Counts, RunOutcome};
use crate::support::fault;

fn play(seed: u64, is_traced: bool) -> RunOutcome {
    run::run(seed, None, is_traced, &|cluster| {
        Box::pin(async move {
            match seed % 8 {
                0 | 4 => schedule::ordinary(&cluster).await,
                3 => merging::schedule(&cluster).await,
                _ => schedule::chaotic(&cluster).await,
            }
        })
    })
}

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("OMBAK_SEEDS") else { return default };
    let (from, to) = text.split_once("..").expect("OMBAK_SEEDS=FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[test]
fn one_promotion_wins_and_every_loss_is_reported() {
    let (seeds, mut all, mut failed) = (seeds(0..40), Counts::new(), Vec::new());
    let schedules = seeds.end - seeds.start;
    for seed in seeds {
        let RunOutcome { counts, violation, trace } = play(seed, schedules == 1);
        print!("{}", trace.unwrap_or_default());
        counts.into_iter().for_each(|(what, count)| *all.entry(what).or_default() += count);
        if let Some(violation) = violation {
            println!("seed {seed}: {violation}");
            failed.push(seed);
        }
    }
    println!("{schedules} schedules: {all:#?}");
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    assert!(schedules < 40 || all.len() >= 16, "each common case must occur");
}

#[test]
fn a_seed_determines_its_schedule() {
    for seed in 0..4 {
        assert_eq!(play(seed, true).trace.unwrap(), play(seed, true).trace.unwrap());
    }
}

#[test]
fn each_planted_fault_is_found() {
    // The search starts at a seed that is known to expose the fault.
    for (name, expected, first_seed) in [
        ("ignore-rivals", "two promotions replaced the same primary", 209),
        ("succeed-without-ping", "a drill replaced a responsive primary", 14),
        ("lossless-gives-up", "a lossless promotion lost a write", 213),
        ("merge-trusts-incomplete-log", "a merge added two replacements", 75),
        ("prune-logs-for-merges", "retention deleted a log that a merge needs", 27),
        ("merge-mark-is-permanent", "a loss is not reported", 3),
    ] {
        fault::OF_TEST.set(name);
        let found =
            (first_seed..5000).find(|seed| play(*seed, false).violation.is_some_and(|it| it.contains(expected)));
        println!("{name}: seed {}: {expected}", found.unwrap_or_else(|| panic!("{name} is not found")));
    }
}
