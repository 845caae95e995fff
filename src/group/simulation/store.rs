//! The store of a simulated member.

use crate::domain::atomix::{MapEntry, MapKey, Numbers, Partition};
use crate::group::membership::Membership;

pub(super) const KEYS: usize = 8;

pub(super) fn home(key: usize) -> Partition {
    Partition::of_number(key as u32 % 2 + 1).unwrap()
}

pub(super) fn number(key: &MapKey) -> usize {
    key.key[0].into()
}

#[derive(Clone)]
pub(super) struct Store {
    /// The entry of each key, and its position.
    pub(super) entries: [Option<(MapEntry, u64)>; KEYS],
    pub(super) numbers: [Numbers; 2],
    pub(super) forgotten_to: [u64; 2],
    pub(super) membership: Membership,
    /// It tells which of two states is the later one.
    pub(super) writes: u64,
}

impl Store {
    pub(super) fn new(membership: Membership) -> Self {
        let (entries, numbers, forgotten_to) = Default::default();
        Self { entries, numbers, forgotten_to, membership, writes: 0 }
    }

    pub(super) fn entry(&self, key: usize) -> Option<MapEntry> {
        self.entries[key].as_ref().map(|(entry, _)| entry.clone())
    }

    pub(super) fn live(&self) -> Vec<Option<MapEntry>> {
        (0..KEYS).map(|key| self.entry(key).filter(|entry| entry.value.is_some())).collect()
    }

    pub(super) fn positions(&self) -> Vec<u64> {
        self.numbers.iter().map(|numbers| numbers.position).collect()
    }

    pub(super) fn write(&mut self, key: usize, numbers: Numbers, entry: MapEntry) {
        if entry.replaces(self.entry(key).as_ref()) {
            self.entries[key] = Some((entry, numbers.position));
        }
        self.numbers[home(key).index()] = numbers;
        self.writes += 1;
    }

    /// Returns whether the key was a removal that could be forgotten.
    pub(super) fn forget(&mut self, key: usize) -> bool {
        let Some((_, position)) = self.entries[key].take_if(|(entry, _)| entry.value.is_none()) else { return false };
        let to = &mut self.forgotten_to[home(key).index()];
        *to = position.max(*to);
        self.writes += 1;
        true
    }
}
