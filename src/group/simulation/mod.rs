//! Runs the state machines and the links of two to five members in simulated time, under faults that a seed chooses.
//! `OMBAK_SEEDS=FROM..TO` names other seeds.

mod clients;
mod etcd;
mod executor;
mod history;
mod maps;
mod member;
mod network;
mod store;
mod world;

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use self::world::{Counts, Sim};
use crate::support::fault;

const FAULTS_END: Duration = Duration::from_secs(25);
/// After the faults, the group has so long to become whole.
const RECOVERY: Duration = Duration::from_secs(40);

/// Makes one fault after another, and mends each after a while.
async fn disturb(sim: Rc<Sim>) {
    let mut may_wipe = true;
    while sim.now() < FAULTS_END {
        sim.sleep_up_to(2500).await;
        let (node, other) = (sim.random(0..sim.nodes.len()), sim.random(0..sim.nodes.len()));
        let (now, longest_ms) = (sim.now(), [300, 5000, 8000][sim.random(0..3)]);
        let until = now + sim.duration(longest_ms);
        match sim.random(0..13) {
            0..3 => sim.crash(node, until),
            3 => (0..sim.nodes.len()).for_each(|node| sim.crash(node, now + sim.duration(2000))),
            4 => sim.spawn(Some(node), member::hand_over(sim.clone(), node, until)),
            5 | 6 => sim.executor.pause(node, until),
            7 => sim.node(node).cut_until[other] = until,
            8 => sim.node(node).cut_until.fill(until),
            9 => sim.node(node).etcd_cut_until = until,
            10 => (0..sim.nodes.len()).for_each(|node| sim.node(node).etcd_cut_until = until),
            11 => {
                let raft_term = &mut sim.etcd.borrow_mut().keys.raft_term;
                sim.node(node).deposed_etcd = (*raft_term, until);
                *raft_term += 1;
            }
            // With fewer members, one may have the only copy.
            _ if may_wipe && sim.etcd.borrow().keys.view.as_ref().is_some_and(|view| view.members.len() > 2) => {
                may_wipe = false;
                sim.crash(node, until);
                sim.wipe(node);
            }
            _ => {}
        }
    }
    sim.is_calm.set(true);
}

/// Forgets removals, much sooner than a real server.
async fn forget(sim: Rc<Sim>) {
    while sim.now() < FAULTS_END {
        sim.sleep_up_to(1000).await;
        let node = &mut *sim.node(sim.random(0..sim.nodes.len()));
        if Arc::strong_count(&node.keepers) == 1 {
            for _ in 0..4 {
                sim.count("removals that were forgotten", node.store.forget(sim.random(0..store::KEYS)));
            }
        }
    }
}

/// Waits until all members are in sync and every key was read, and compares them.
async fn judge(sim: Rc<Sim>) -> Result<(), String> {
    let is_whole = || {
        let view = sim.etcd.borrow().keys.view.clone();
        let is_in_sync =
            |node| view.as_ref().is_some_and(|view| view.is_in_sync(sim.node(node).store.membership.incarnation));
        sim.is_calm.get() && (0..sim.nodes.len()).all(|node| is_in_sync(node) && sim.node(node).machine.is_some())
    };
    sim.sleep(FAULTS_END).await;
    let mut key = 0;
    while key < store::KEYS {
        if sim.now() > FAULTS_END + RECOVERY {
            return Err("the group does not become whole".to_owned());
        }
        match clients::primary(&sim).filter(|_| is_whole()) {
            Some(node) if clients::request(sim.clone(), node, key, clients::Kind::Get).await => key += 1,
            _ => {
                key = 0;
                sim.sleep(Duration::from_millis(500)).await;
            }
        }
    }
    let first = sim.node(0).store.live();
    match (1..sim.nodes.len()).map(|node| sim.node(node).store.live()).find(|live| *live != first) {
        Some(live) => Err(format!("members in sync differ: {first:?} and {live:?}")),
        None if sim.had_two_primaries.get() => Err("there were two primaries".to_owned()),
        None => sim.history.borrow().check(),
    }
}

fn play(seed: u64) -> Result<Counts, String> {
    let sim = Rc::new(Sim::new(seed));
    (0..sim.nodes.len()).for_each(|node| sim.spawn(None, member::supervise(sim.clone(), node)));
    sim.spawn(None, disturb(sim.clone()));
    sim.spawn(None, clients::load(sim.clone(), FAULTS_END));
    if seed.is_multiple_of(2) {
        sim.spawn(None, forget(sim.clone()));
    }
    let verdict = sim.executor.run(judge(sim.clone()));
    verdict.map(|()| sim.counts.take())
}

fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("OMBAK_SEEDS") else { return default };
    let (from, to) = text.split_once("..").expect("OMBAK_SEEDS=FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[test]
fn nothing_acknowledged_is_lost_and_the_group_becomes_whole() {
    let (seeds, mut all) = (seeds(0..200), Counts::new());
    for seed in seeds.clone() {
        for (what, count) in play(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}")) {
            *all.entry(what).or_default() += count;
        }
    }
    println!("{} histories: {all:?}", seeds.end - seeds.start);
    if seeds.end - seeds.start >= 200 {
        assert_eq!(all.values().filter(|count| **count > 0).count(), 12, "each case must occur");
    }
}

#[test]
fn each_planted_fault_is_found() {
    // The search starts at a seed that is known to expose the fault.
    for (name, first_seed) in [
        ("ack-before-backups", 3),
        ("skip-fencing", 299),
        ("reset-timestamp", 0),
        ("merge-by-digest", 1),
        ("ack-before-disk", 1),
        ("trust-renewals", 107),
    ] {
        fault::OF_TEST.set(name);
        let found = (first_seed..2000).find_map(|seed| Some((seed, play(seed).err()?)));
        println!("{name}: {:.100}", format!("{:?}", found.unwrap_or_else(|| panic!("{name} is not found"))));
    }
}
