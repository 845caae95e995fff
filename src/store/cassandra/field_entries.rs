//! Maintains the entries of the [indexes on fields](crate::domain::query::entries).
//!
//! Concurrent writes could merge into values that neither server has indexed, so every write to a bucket with indexes
//! claims its object. As with plain objects, new entries are written before the object, and old ones are deleted after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::check::{TOGETHER, whole_index};
use super::database::{Bookmark, Change, Mutation, Row, Slice, Table};
use super::entries::{self, Dated, EntryChanges};
use super::milestones;
use super::requests::{Effort, Queue, READ_TIME, Stream};
use super::writer::Writer;
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::expiry_rules::Rules;
use crate::domain::index::{IndexEntry, Term};
use crate::domain::key::ObjectName;
use crate::domain::query::definition::FieldIndex;
use crate::domain::query::entries::{Affected, EntryChange, MEMBERS_MAX};
use crate::store::{CellRange, FieldIndexes, StoreFuture};
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

/// The actor in the entries that no write has added.
const BUILDER: ActorId = ActorId(0);
const PAGE_ROWS: usize = 100;

fn entries_of<'a>(index: &FieldIndex, terms: &'a [Bytes]) -> impl Iterator<Item = IndexEntry> + use<'a> {
    let index = index.stored_name();
    terms.iter().map(move |term| IndexEntry { index: index.clone(), term: Term::Binary(term.clone()) })
}

fn dated(entries: impl Iterator<Item = IndexEntry>, dot: Dot) -> Dated {
    entries.map(|entry| ((entry, dot.actor), dot.time)).collect()
}

impl Writer {
    /// Adds the members of indexed sets to the selected cells.
    async fn add_members(
        &self,
        name: &ObjectName,
        affected: &Affected<'_>,
        cells: &mut Vec<Cell>,
        effort: Effort,
    ) -> Result<(), StoreError> {
        for set in affected.sets(cells) {
            let range = CellRange { keys_max: MEMBERS_MAX + 2, ..CellRange::under(set) };
            let mut pages = self.reader.open(name, (&range, None), None, (effort, READ_TIME)).await?.pages;
            let mut take = affected.member_reader(cells);
            loop {
                let page = pages.next().await?;
                if page.is_empty() || page.into_iter().try_for_each(&mut take).is_break() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// The changes of the indexes by a write that has claimed its object. `cells` has the selections of all indexes.
    pub(super) async fn field_changes(
        &self,
        name: &ObjectName,
        indexes: &[FieldIndex],
        (mut cells, delta): (Vec<Cell>, &Delta),
        effort: Effort,
    ) -> Result<EntryChanges, StoreError> {
        let (mut changes, shards) = (EntryChanges::default(), self.options.entry_shards);
        let exists = cells.iter().any(|cell| cell.key.is_root_presence());
        let Some(affected) = Affected::by(delta, indexes, exists) else { return Ok(changes) };
        self.add_members(name, &affected, &mut cells, effort).await?;
        for change in affected.changes(cells, |_| true) {
            let EntryChange { index, added, removed } = &change;
            if change.exceeds_limit() {
                let fields = index.definition.fields.in_words().into();
                return Err(StoreError::ManyMembers { fields, members_max: MEMBERS_MAX });
            }
            changes.added.extend(entries::puts(name, shards, dated(entries_of(index, added), delta.dot)));
            if !has_foreign_cells(delta) {
                changes.removed.extend(self.removal(name, index, removed, effort).await?);
            }
        }
        Ok(changes)
    }

    /// Each row is deleted at its own time, so that the entry of a later write stays.
    async fn removal(
        &self,
        name: &ObjectName,
        index: &FieldIndex,
        terms: &[Bytes],
        effort: Effort,
    ) -> Result<Option<Mutation>, StoreError> {
        let partition = entries::partition_of_key(name, &index.stored_name(), self.options.entry_shards);
        let mut changes = Vec::new();
        for together in terms.chunks(TOGETHER) {
            let rows_of = |term| Stream::new(partition.clone(), entries::rows_of_entry(term, &name.key), PAGE_ROWS);
            let found =
                try_join_all(together.iter().map(|term| self.reader.requests.rows(rows_of(term), effort))).await?;
            let delete = |Row { key, columns }| Some(milestones::delete_row(key, columns[0].as_ref()?.time));
            changes.extend(found.into_iter().flatten().filter_map(delete));
        }
        Ok((!changes.is_empty()).then_some(Mutation { partition, changes }))
    }

    /// The entries that a map should have now.
    async fn current_entries(
        &self,
        name: &ObjectName,
        indexes: &[FieldIndex],
        effort: Effort,
    ) -> Result<BTreeSet<IndexEntry>, StoreError> {
        let affected = Affected::all(indexes);
        let mut cells = self.reader.find(name, &affected.selections(), false, effort).await?.cells;
        self.add_members(name, &affected, &mut cells, effort).await?;
        let changes = affected.changes(cells, |_| true);
        Ok(changes.iter().flat_map(|change| entries_of(&change.index, &change.added)).collect())
    }

    /// Writes all entries of a map without claiming it.
    pub(super) async fn add_field_entries(
        &self,
        name: &ObjectName,
        indexes: &[FieldIndex],
        effort: Effort,
    ) -> Result<(), StoreError> {
        if indexes.is_empty() {
            return Ok(());
        }
        let (requests, shards) = (&self.reader.requests, self.options.entry_shards);
        let written = self.current_entries(name, indexes, effort).await?;
        let dot = Dot { actor: BUILDER, time: requests.clock.wall() };
        requests.write_all(&entries::puts(name, shards, dated(written.iter().cloned(), dot)), effort).await?;
        // A write in between has not found these entries, and so has not deleted the outdated ones.
        let current = self.current_entries(name, indexes, effort).await?;
        let outdated = dated(written.difference(&current).cloned(), dot);
        requests.write_all(&entries::deletions(name, shards, outdated), effort).await
    }

    /// The rows of the entries that a map should have.
    pub(super) async fn wanted_rows(&self, name: &ObjectName, rules: &Rules) -> Result<Vec<Mutation>, StoreError> {
        let indexes = rules.indexes_of(&name.bucket);
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        let wanted = self.current_entries(name, indexes, self.effort_to_check()).await?;
        let dot = Dot { actor: BUILDER, time: self.reader.requests.clock.wall() };
        Ok(entries::puts(name, self.options.entry_shards, dated(wanted.into_iter(), dot)))
    }

    /// Whether an old entry has no value, and no unfinished write can give it one.
    pub(super) async fn is_left_over(
        &self,
        name: &ObjectName,
        (id, row): (u64, &Row),
        rules: &Rules,
    ) -> Result<bool, StoreError> {
        let Some(index) = rules.indexes_of(&name.bucket).iter().find(|index| index.id == id) else { return Ok(false) };
        let effort = self.effort_to_check();
        if self.has_markers(name, effort).await? {
            return Ok(false);
        }
        let entry = IndexEntry { index: index.stored_name(), term: Term::Binary(entries::term_of(row)?) };
        Ok(!self.current_entries(name, std::slice::from_ref(index), effort).await?.contains(&entry))
    }
}

/// Whether a write merges cells of other requests. A tombstone may hide them, so the values after it are unknown.
pub(super) fn has_foreign_cells(delta: &Delta) -> bool {
    delta.puts.iter().any(|cell| cell.dot != delta.dot)
}

impl FieldIndexes for Writer {
    fn add_entries<'a>(&'a self, names: Vec<ObjectName>, indexes: &'a [FieldIndex]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            for together in names.chunks(TOGETHER) {
                let effort = Effort { queue: Queue::Listings, ..self.effort_to_check() };
                try_join_all(together.iter().map(|name| self.add_field_entries(name, indexes, effort))).await?;
            }
            Ok(())
        })
    }

    fn remove_dropped(&self, rules: Arc<Rules>, from: Bytes) -> StoreFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let (partitions, next) =
                self.partitions(Table::Terms, (!from.is_empty()).then_some(Bookmark(from))).await?;
            let requests = &self.reader.requests;
            for partition in partitions {
                if whole_index(&partition).is_some_and(|(bucket, index)| rules.has_dropped(&bucket, index)) {
                    let time = requests.clock.wall();
                    let changes = vec![Change::Delete { rows: Slice::of(Vec::new()), time }];
                    requests.write(&Mutation { partition, changes }, self.effort_to_check()).await?;
                }
            }
            Ok(next.map(|bookmark| bookmark.0))
        })
    }
}
