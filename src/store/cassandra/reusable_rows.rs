//! Remembers the rows of plain values that this server has written last.
//!
//! A put can reuse the row of a value that it or another server has replaced. So overwrites leave one row for each server.
//! This is allowed only if the row cannot have another value. After a put with an unknown outcome, it may have a value
//! that other servers have read and this one has not.

use ahash::RandomState;
use bytes::Bytes;
use quick_cache::sync::Cache;

use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;

/// A row, and the dot of its value.
pub(super) type Place = (Bytes, Dot);

/// The rows of this server's last values of recent objects. If an object is forgotten, its next value gets a new row.
pub(super) struct Places {
    // The key is a hash of the name, since names may be long.
    last: Cache<u64, Place>,
    hasher: RandomState,
}

impl Places {
    pub(super) fn new(objects_max: usize) -> Self {
        Self { last: Cache::new(objects_max), hasher: RandomState::new() }
    }

    /// Removes and returns the row of the last value, before the next one is written.
    pub(super) fn take(&self, name: &ObjectName) -> Option<Place> {
        self.last.remove(&self.hasher.hash_one(name)).map(|(_, place)| place)
    }

    /// Notes a value that has certainly been written.
    pub(super) fn put(&self, name: &ObjectName, place: Place) {
        self.last.insert(self.hasher.hash_one(name), place);
    }
}
