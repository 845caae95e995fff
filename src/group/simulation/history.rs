//! Checks what simulated clients were told.
//!
//! Writes are numbered in the order in which any primary makes them, and a put's value is its number. Each write is made
//! on top of the one before it, so the writes that count have this order in every linearization.

use super::store::{KEYS, home};

pub(super) struct Write {
    pub(super) key: usize,
    pub(super) version: u64,
    pub(super) is_removal: bool,
    /// The put that it has replaced.
    pub(super) before: Option<usize>,
    /// Whether a client has been told of it.
    pub(super) counts: bool,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) writes: Vec<Write>,
    /// The last write of each key that counts.
    pub(super) latest: [Option<usize>; KEYS],
    fault: Option<String>,
}

impl History {
    /// Notes that a client was told of an entry, in a request that began when `floor` counted.
    pub(super) fn tell(&mut self, key: usize, floor: Option<usize>, found: Option<(usize, u64)>) {
        let is_sound = match found {
            Some((put, version)) => Some(put) >= floor && self.writes[put].version == version,
            None => {
                floor.is_none_or(|floor| self.writes[floor..].iter().any(|write| write.key == key && write.is_removal))
            }
        };
        if !is_sound {
            self.fault.get_or_insert(format!("key {key} showed {found:?} after write {floor:?}"));
        }
        found.inspect(|(put, _)| self.count(*put));
    }

    pub(super) fn count(&mut self, write: usize) {
        self.writes[write].counts = true;
        let latest = &mut self.latest[self.writes[write].key];
        *latest = Some(write).max(*latest);
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let (mut last, mut versions) = ([None; KEYS], [0; 2]);
        for (number, write) in self.writes.iter().enumerate().filter(|(_, write)| write.counts) {
            if write.before.is_some() && write.before < last[write.key] {
                return Err(format!("write {number} was made without write {:?}", last[write.key]));
            }
            let version = &mut versions[home(write.key).index()];
            if write.version <= *version {
                return Err(format!("write {number} has version {} after {version}", write.version));
            }
            (last[write.key], *version) = (Some(number), write.version);
        }
        self.fault.clone().map_or(Ok(()), Err)
    }
}
