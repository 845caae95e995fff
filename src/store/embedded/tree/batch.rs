//! A batch has rows that will change together. Reads through the batch already see these changes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::blocks::SHORT_KEY_BYTES_MAX;
use super::bulk::BulkBuilder;
use super::changes::{ChangedRow, ChangedRows, Changes, ROWS_ONE_BY_ONE_MAX};

use super::layers::TreeView;
use super::memtable::SequenceNumber;
use super::view::{Range, View, Visitor};
use crate::domain::query::entries::EntryChange;
use crate::support::receipt::StoreError;

/// The key and the value of a row of the sweep's queue.
pub(crate) type Queued = (Bytes, Bytes);

/// Rows that will change together.
pub(crate) struct Batch {
    view: TreeView,
    changed: ChangedRows,
    /// The row that changed last.
    last: Option<ChangedRow>,
    /// Rows that nobody reads again before they are written. This is used if there are very many.
    unread: Option<BulkBuilder>,
    bulk_bytes_max: usize,
    /// The sweeps that these changes need.
    queued: Vec<Queued>,
    /// What these changes do to the indexes on fields.
    pub(crate) entry_changes: Vec<EntryChange>,
}

/// The changes of a write, which was prepared from the rows at one sequence number.
pub(crate) struct Prepared {
    pub(crate) changes: Changes,
    /// The keys of the [transient](super::transient) rows that the write deletes.
    pub(crate) transient: Vec<Bytes>,
    /// The sweeps that these changes need.
    pub(crate) queued: Vec<Queued>,
    pub(crate) entry_changes: Vec<EntryChange>,
    pub(crate) seen: SequenceNumber,
    /// The serial number of the latest expiry rule that the write knew.
    pub(crate) ruled_by: u64,
}

impl View for Batch {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if let Some(changed) = self.changed.get(key) {
            return Ok(changed.clone());
        }
        self.view.get(key)
    }

    fn scan(&self, range: Range, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        let mut changed = self.changed.range::<[u8], _>(range.bounds()).peekable();
        let mut stored = self.view.iter(range.clone());
        let mut next_stored = stored.next()?;
        loop {
            let stored_first = match (changed.peek(), &next_stored) {
                (_, None) => false,
                (None, Some(_)) => true,
                (Some((changed, _)), Some((stored, _))) => stored < *changed,
            };
            let row = if stored_first {
                let row = next_stored.take();
                next_stored = stored.next()?;
                row
            } else {
                let Some((key, value)) = changed.next() else { return Ok(()) };
                if next_stored.as_ref().is_some_and(|(stored, _)| stored == key) {
                    next_stored = stored.next()?;
                }
                value.clone().map(|value| (key.clone(), value))
            };
            if let Some((key, value)) = row
                && visit(key, value)?.is_break()
            {
                return Ok(());
            }
        }
    }
}

impl Batch {
    /// An empty batch on a view.
    pub(crate) fn new(view: TreeView) -> Self {
        Self {
            view,
            changed: BTreeMap::new(),
            last: None,
            unread: None,
            bulk_bytes_max: usize::MAX,
            queued: Vec::new(),
            entry_changes: Vec::new(),
        }
    }

    pub(crate) fn view(&self) -> &TreeView {
        &self.view
    }

    /// Limits the memory for rows with long keys, which can be several times as large as their request.
    pub(crate) fn limit(&mut self, bulk_bytes_max: usize) {
        self.bulk_bytes_max = bulk_bytes_max;
    }

    /// Prepares for very many rows that nobody reads again.
    pub(crate) fn expect_many(&mut self) {
        self.unread.get_or_insert_default();
    }

    /// Puts or deletes a row. After that, the row may not be read through the batch, nor written in another way.
    ///
    /// # Errors
    /// When the rows exceed the [limit](Self::limit).
    pub(crate) fn write_unread(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), StoreError> {
        match &mut self.unread {
            None => {
                self.changed.insert(key, value);
            }
            Some(unread) => {
                self.changed.remove(&key);
                unread.push(&key, value.as_deref());
                if value.is_some() && key.len() > SHORT_KEY_BYTES_MAX && unread.size_bytes() > self.bulk_bytes_max {
                    return Err(StoreError::LongNames { bytes_max: SHORT_KEY_BYTES_MAX });
                }
            }
        }
        Ok(())
    }

    pub(crate) fn put(&mut self, key: Bytes, value: Bytes) {
        self.changed.insert(key, Some(value));
    }

    pub(crate) fn delete(&mut self, key: Bytes) {
        self.changed.insert(key, None);
    }

    /// Puts or deletes the last row. After that, nothing may be read or changed through the batch.
    pub(crate) fn finish(&mut self, key: Bytes, value: Option<Bytes>) {
        self.last = Some((key, value));
    }

    /// Puts a row of the sweep's queue.
    pub(crate) fn queue(&mut self, key: Bytes, value: Bytes) {
        self.queued.push((key.clone(), value.clone()));
        self.put(key, value);
    }

    /// The rows that this batch puts, in order, and then the last one.
    pub(crate) fn into_rows(mut self) -> impl Iterator<Item = (Bytes, Bytes)> {
        if let Some(unread) = self.unread {
            self.changed.extend(unread.finish().iter());
        }
        self.changed.into_iter().chain(self.last).filter_map(|(key, value)| Some((key, value?)))
    }

    /// The changes of this batch.
    pub(crate) fn into_prepared(self) -> Prepared {
        let mut changes = match self.unread {
            None if self.changed.len() <= ROWS_ONE_BY_ONE_MAX => self.changed.into(),
            unread => Changes::with_bulks(self.changed, unread.unwrap_or_default()),
        };
        changes.last = self.last;
        if !changes.bulks.is_empty() {
            changes.replaced = self.view.layers().active.bulks_within(&changes.bulks);
        }
        let deleted_last = changes.last.as_ref().filter(|(_, value)| value.is_none()).map(|(key, _)| key);
        let transient = if changes.rows.is_empty() && deleted_last.is_none() {
            Vec::new()
        } else {
            let deleted = changes.rows.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key);
            self.view.transient_among(&mut deleted.chain(deleted_last))
        };
        Prepared {
            changes,
            transient,
            queued: self.queued,
            entry_changes: self.entry_changes,
            seen: self.view.sequence(),
            ruled_by: 0,
        }
    }
}
