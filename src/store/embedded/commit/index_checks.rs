//! Refuses writes that violate a unique index or the limit on a map's entries.
//!
//! The check reads the indexes, so it runs before the commit lock is taken. Under the lock, a write only makes sure that
//! no other has taken one of its terms since then.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::domain::index::{IndexRange, Order, Term};
use crate::domain::key::ObjectName;
use crate::domain::query::entries::{EntryChange, MEMBERS_MAX, has_nested_value, is_exclusive};
use crate::store::embedded::objects::index::postings;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::memtable::SequenceNumber;
use crate::support::fault;
use crate::support::receipt::{Duplicate, StoreError};

const SLOTS: usize = 1024;

/// The changes of one map's entries.
pub(super) type MapChanges<'a> = (&'a ObjectName, &'a [EntryChange]);

/// When a term of a unique index was last taken, by the hash of the term.
pub(in crate::store::embedded) struct TakenTerms(Box<[SequenceNumber; SLOTS]>);

impl Default for TakenTerms {
    fn default() -> Self {
        Self(Box::new([SequenceNumber::default(); SLOTS]))
    }
}

impl TakenTerms {
    pub(super) fn note(&mut self, changes: &[EntryChange], sequence: SequenceNumber) {
        taken(changes).for_each(|(_, term)| self.0[slot(term)] = sequence);
    }

    /// Notes a write that may have added any terms.
    pub(in crate::store::embedded) fn note_all(&mut self, sequence: SequenceNumber) {
        self.0.fill(sequence);
    }

    pub(super) fn has_any_since(&self, changes: &[EntryChange], since: SequenceNumber) -> bool {
        taken(changes).any(|(_, term)| self.0[slot(term)] > since) && !fault::is_planted("unique_check_races")
    }
}

fn slot(term: &[u8]) -> usize {
    xxh3_64(term) as usize % SLOTS
}

fn taken(changes: &[EntryChange]) -> impl Iterator<Item = (&EntryChange, &Bytes)> {
    let unique = changes.iter().filter(|change| change.index.definition.unique);
    unique.flat_map(|change| change.added.iter().filter(|term| is_exclusive(term)).map(move |term| (change, term)))
}

/// Checks the state after all these writes, so that a transaction can move a value from one map to another.
pub(super) fn check(view: &TreeView, writes: &[MapChanges<'_>]) -> Result<(), StoreError> {
    let (mut released, mut takers) = (HashSet::new(), HashMap::new());
    for (name, change) in writes.iter().flat_map(|(name, changes)| changes.iter().map(move |it| (*name, it))) {
        if change.exceeds_limit() {
            let fields = change.index.definition.fields.in_words().into();
            return Err(StoreError::ManyMembers { fields, members_max: MEMBERS_MAX });
        }
        if change.index.definition.unique {
            if change.added.iter().any(|term| has_nested_value(term)) {
                return Err(StoreError::Incomparable { fields: change.index.definition.fields.in_words().into() });
            }
            released.extend(change.removed.iter().map(|term| (&name.bucket, change.index.id, term, name.key.clone())));
        }
    }
    for (write, (name, changes)) in writes.iter().enumerate() {
        for (EntryChange { index, .. }, term) in taken(changes) {
            let [from, to] = [term, term].map(|term| Term::Binary(term.clone()));
            let range = IndexRange::Terms { index: index.stored_name(), from, to };
            let found = postings(view, &name.bucket, &range, Order::Ascending, None, 2)?;
            let owner = found
                .into_iter()
                .map(|(posting, _)| posting.key)
                .find(|owner| *owner != name.key && !released.contains(&(&name.bucket, index.id, term, owner.clone())));
            if takers.insert((&name.bucket, index.id, term), write).is_some() || owner.is_some() {
                let fields = index.definition.fields.in_words();
                return Err(StoreError::Duplicate(Box::new(Duplicate { fields, write, owner })));
            }
        }
    }
    Ok(())
}
