//! Remembers when this server last made a *compound* write of an object: one that changes more than a single value.
//!
//! A read of several pages could show such a write in part. Any other write is seen either whole or not at all, so it
//! does not disturb a read of any length. Each head has the time of its actor's last compound write.

use std::collections::HashMap;
use std::mem;

use ahash::RandomState;
use parking_lot::Mutex;

use super::lease::Leases;
use crate::domain::cell::{CellKey, Element, FieldKind};
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::floor::FloorTarget;
use crate::domain::key::ObjectName;

pub(super) struct CompoundWrites {
    times: Mutex<Times>,
    objects_max: usize,
    hasher: RandomState,
}

/// The keys are hashes of names.
#[derive(Default)]
struct Times {
    recent: HashMap<u64, Time, RandomState>,
    older: HashMap<u64, Time, RandomState>,
    /// The last write that is no longer remembered.
    forgotten: Time,
}

impl CompoundWrites {
    pub(super) fn new(objects_max: usize) -> Self {
        Self { times: Mutex::default(), objects_max, hasher: RandomState::new() }
    }

    /// Notes a write, and returns a time after which this server's actor has made no compound write of the object.
    pub(super) fn note(&self, name: &ObjectName, delta: &Delta, leases: &Leases) -> Time {
        if is_compound(delta) {
            self.note_at(name, delta.dot.time);
            return delta.dot.time;
        }
        let (object, times) = (self.hasher.hash_one(name), self.times.lock());
        let last = *times.recent.get(&object).or(times.older.get(&object)).unwrap_or(&times.forgotten);
        // An earlier holder of the actor may have made one too.
        last.max(leases.grant().map_or(delta.dot.time, |grant| grant.after))
    }

    pub(super) fn note_at(&self, name: &ObjectName, time: Time) {
        let Times { recent, older, forgotten } = &mut *self.times.lock();
        if recent.len() >= self.objects_max {
            *forgotten = older.drain().map(|(_, time)| time).fold(*forgotten, Time::max);
            mem::swap(recent, older);
        }
        recent.insert(self.hasher.hash_one(name), time);
    }
}

fn is_compound(delta: &Delta) -> bool {
    let mut floors = Vec::new();
    for floor in &delta.floors {
        let FloorTarget::Element(key) = &floor.target else { return true };
        floors.push(key);
    }
    let keys = delta.puts.iter().map(|cell| &cell.key).chain(floors);
    let mut values = keys.clone().filter(|key| key.element != Element::Presence);
    let Some(first) = values.next().or_else(|| keys.clone().last()) else { return false };
    let is_register = first.path.fields().last().is_some_and(|field| field.kind == FieldKind::Register);
    let is_same_value = |key: &CellKey| key.path == first.path && (is_register || key.element == first.element);
    !(values.all(is_same_value) && keys.into_iter().all(|key| first.path.is_within(&key.path)))
}
