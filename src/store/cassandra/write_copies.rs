//! Keeps the mutations of local writes, so that a request can send them to all replicas after it releases its lock.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::database::Mutation;
use crate::domain::key::ObjectName;

/// Mutations in the order of their steps: chunks, new index entries, the object, and old index entries.
pub(super) type Copies = [Vec<Mutation>; 4];

/// For each object with subscriptions, their number and the mutations that none of them has taken.
#[derive(Default)]
pub(super) struct WriteCopies(Mutex<HashMap<ObjectName, (usize, Copies)>>);

impl WriteCopies {
    pub(super) fn subscribe<'a>(&'a self, name: &'a ObjectName) -> Subscription<'a> {
        self.0.lock().entry(name.detached()).or_default().0 += 1;
        Subscription { copies: self, name }
    }

    pub(super) fn are_wanted(&self, name: &ObjectName) -> bool {
        self.0.lock().contains_key(name)
    }

    pub(super) fn add(&self, name: &ObjectName, copies: Copies) {
        if let Some((_, kept)) = self.0.lock().get_mut(name) {
            kept.iter_mut().zip(copies).for_each(|(kept, mutations)| kept.extend(mutations));
        }
    }
}

pub(super) struct Subscription<'a> {
    copies: &'a WriteCopies,
    name: &'a ObjectName,
}

impl Subscription<'_> {
    /// The caller must still hold the object's lock, or another request could take its mutations.
    pub(super) fn into_copies(self) -> Copies {
        let mut objects = self.copies.0.lock();
        objects.get_mut(self.name).map(|(_, kept)| std::mem::take(kept)).unwrap_or_default()
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let mut objects = self.copies.0.lock();
        match objects.get_mut(self.name) {
            Some((count, _)) if *count > 1 => *count -= 1,
            _ => _ = objects.remove(self.name),
        }
    }
}
