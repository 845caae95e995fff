//! Remembers which writes of objects are complete. The contexts of clients show this.

use ahash::RandomState;
use quick_cache::sync::Cache;

use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;

/// Contexts with more actors are not stored, since there may be very many objects.
const ACTORS_MAX: usize = 64;

/// The complete writes of recent objects. If an object is forgotten, it must be read a second time.
pub(super) struct Known {
    // The key is a hash of the name, since names may be long. It is so unlikely that two names have the same hash that
    // this is ignored.
    contexts: Cache<u64, CausalContext>,
    hasher: RandomState,
}

impl Known {
    pub(super) fn new(objects_max: usize) -> Self {
        Self { contexts: Cache::new(objects_max), hasher: RandomState::new() }
    }

    pub(super) fn of(&self, name: &ObjectName) -> CausalContext {
        self.contexts.get(&self.hasher.hash_one(name)).unwrap_or_default()
    }

    /// Notes complete writes. If two threads do so at the same time, one of the notes may be lost.
    pub(super) fn learn(&self, name: &ObjectName, context: &CausalContext) {
        let mut known = self.of(name);
        if known.covers_all(context) {
            return;
        }
        known.join(context);
        if known.entries().len() <= ACTORS_MAX {
            self.contexts.insert(self.hasher.hash_one(name), known);
        }
    }
}
