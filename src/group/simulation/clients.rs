//! Simulated clients.

use std::rc::Rc;
use std::time::Duration;

use super::history::Write;
use super::maps::Maps;
use super::store::{KEYS, home};
use super::world::Sim;
use crate::domain::atomix::{MapEntry, Verdict};
use crate::support::fault;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    Put,
    Remove,
}

/// One of the members that take themselves for the primary.
pub(super) fn primary(sim: &Sim) -> Option<usize> {
    let willing: Vec<_> = (0..sim.nodes.len()).filter(|node| sim.node(*node).standing.refusal.is_none()).collect();
    willing.get(sim.random(0..willing.len().max(1))).copied()
}

pub(super) async fn load(sim: Rc<Sim>, until: Duration) {
    while sim.now() < until {
        sim.sleep_up_to(if sim.random(0..4) == 0 { 600 } else { 20 }).await;
        if let Some(node) = primary(&sim) {
            let kind = [Kind::Get, Kind::Put, Kind::Put, Kind::Remove][sim.random(0..4)];
            let asking = request(sim.clone(), node, sim.random(0..KEYS), kind);
            sim.spawn(Some(node), async {
                asking.await;
            });
        }
    }
}

/// Does what the engine does at a primary. Returns whether the request was answered.
pub(super) async fn request(sim: Rc<Sim>, node: usize, key: usize, kind: Kind) -> bool {
    let (floor, maps, now) = (sim.history.borrow().latest[key], Maps(&sim, node), sim.clock(node));
    let Ok(term) = sim.node(node).standing.admit(now) else { return false };
    if sim.etcd.borrow().keys.view.as_ref().is_some_and(|view| view.term > term) {
        sim.had_two_primaries.set(true);
    }
    let (mut numbers, entry) = maps.read(key);
    let number = |value: &[u8]| usize::from_be_bytes(value.try_into().unwrap());
    let found = entry.and_then(MapEntry::versioned).map(|found| (number(&found.value), found.version));
    let mut written = None;
    if kind == Kind::Put || kind == Kind::Remove && found.is_some() {
        if numbers.term < term && fault::is_planted("reset-timestamp") {
            numbers.timestamp = 0;
        }
        numbers.lead(term, 0);
        let (digest, writes) = (numbers.draw().unwrap(), &mut sim.history.borrow_mut().writes);
        let value = (kind == Kind::Put).then(|| writes.len().to_be_bytes().to_vec().into());
        let (version, is_removal, before) = (digest.timestamp, value.is_none(), found.map(|(put, _)| put));
        written = Some(writes.len());
        writes.push(Write { key, version, is_removal, before, counts: false });
        maps.write(key, numbers, MapEntry { digest, value });
    }
    sim.sync(node).await;
    let mut verdict = Verdict::Wait;
    let is_judged = || {
        let now = sim.clock(node);
        verdict = sim.node(node).standing.verdict(term, home(key), numbers.position, now);
        verdict != Verdict::Wait
    };
    sim.executor.wait(Some(node), sim.now() + Duration::from_secs(10), is_judged).await;
    let is_answered = verdict == Verdict::Answer;
    sim.count(if is_answered { "answers" } else { "unknown outcomes" }, is_answered || written.is_some());
    if is_answered {
        let history = &mut *sim.history.borrow_mut();
        history.tell(key, floor, found);
        written.inspect(|write| history.count(*write));
    }
    is_answered
}
