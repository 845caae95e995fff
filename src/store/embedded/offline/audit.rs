//! Compares the rows with each other, and says how to make them agree. An object has a header, and may have rows for
//! its values, cells and index entries. An Atomix key has an entry, and rows that refer to it. Damage may take any of
//! them, or bring back older ones.

use std::collections::{BTreeMap, HashSet};
use std::mem;

use ahash::RandomState;
use bytes::Bytes;

use super::findings::{self, Observer};
use crate::domain::atomix::{Numbers, Partitions};
use crate::domain::cell::Path;
use crate::domain::key::ObjectName;
use crate::domain::query::definition::FieldIndex;
use crate::store::embedded::maps::change::pointer_rows;
use crate::store::embedded::maps::codec::{StoredEntry, decode_pointer, decode_state, encode_pointer, encode_state};
use crate::store::embedded::objects::header::Header;
use crate::store::embedded::objects::read::plain_value;
use crate::store::embedded::row_key::{self, RowId};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::view::{Range, View};
use crate::store::maps::PartitionState;
use crate::support::receipt::StoreError;

/// Puts or deletes a row.
pub(super) type Mend<'a> = dyn FnMut(Bytes, Option<Bytes>) -> Result<(), StoreError> + 'a;

/// An audit of tables whose blocks can all be read.
pub(super) struct Audit<'a> {
    view: &'a TreeView,
    /// The ranges in which rows may be lost.
    gaps: &'a [Range],
    observer: &'a dyn Observer,
    mend: &'a mut Mend<'a>,
    /// The hashes of the keys that headers and entries refer to.
    owned: HashSet<u64>,
    hasher: RandomState,
    /// The number of rows that were missing, wrong or without an owner, and follow from other rows.
    derived: u64,
    /// The audit does not compare the entries of indexes on fields with their maps. A repair deletes all of them, and
    /// the next start builds them again.
    deletes_field_entries: bool,
}

impl<'a> Audit<'a> {
    pub(super) fn new(
        view: &'a TreeView,
        gaps: &'a [Range],
        observer: &'a dyn Observer,
        mend: &'a mut Mend<'a>,
        deletes_field_entries: bool,
    ) -> Self {
        let (owned, hasher) = Default::default();
        Self { view, gaps, observer, mend, owned, hasher, derived: 0, deletes_field_entries }
    }

    /// Reads all rows. `partitions` counts if no row tells their number. Returns the number of rows that were mended
    /// without a line of their own, since they hold nothing that a client could still read.
    ///
    /// # Errors
    /// When the tables cannot be read, or when a row cannot be mended.
    pub(super) fn run(mut self, partitions: Partitions) -> Result<u64, StoreError> {
        self.each(row_key::names(), Self::object)?;
        self.maps(partitions)?;
        self.each(row_key::queues(), |audit, row, value| {
            match row_value::open(&row, value).and_then(|(key, _)| row_key::parse_queue(&key)) {
                Ok((data_type, _)) => audit.own(&row_key::subtree(data_type, &Path::root())),
                Err(_) => audit.derive(row, None)?,
            }
            Ok(())
        })?;
        row_key::DEPENDENTS.into_iter().try_for_each(|prefix| self.each(prefix, Self::dependent))?;
        Ok(self.derived)
    }

    fn each(
        &mut self,
        prefix: &[u8],
        mut visit: impl FnMut(&mut Self, Bytes, Bytes) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut rows = self.view.iter(Range::prefix(prefix));
        while let Some((row, value)) = rows.next()? {
            self.observer.advance(1);
            visit(self, row, value)?;
        }
        Ok(())
    }

    fn own(&mut self, row: &[u8]) {
        self.owned.insert(self.hasher.hash_one(row_key::owned_part(row)));
    }

    fn derive(&mut self, row: Bytes, value: Option<Bytes>) -> Result<(), StoreError> {
        self.derived += 1;
        (self.mend)(row, value)
    }

    /// Notes a row that follows from its owner, and puts it if it is missing.
    fn require(&mut self, row: Bytes, value: Bytes) -> Result<(), StoreError> {
        self.own(&row);
        if self.view.get(&row)?.is_none() { self.derive(row, Some(value)) } else { Ok(()) }
    }

    /// Tells what has become of an object or an Atomix key, and gives its row a new value.
    fn settle(&mut self, fate: &str, row: Bytes, before: &Bytes, after: Option<Bytes>) -> Result<(), StoreError> {
        self.observer.found(&format!("{fate}: {}", findings::subject(&row, before).unwrap_or_default()));
        (self.mend)(row, after)
    }

    fn object(&mut self, row: Bytes, value: Bytes) -> Result<(), StoreError> {
        let former = row_value::before_lacking(&value);
        let opened = row_value::open(&row, former.clone().unwrap_or_else(|| value.clone()));
        let decoded = opened.and_then(|(key, value)| Ok((row_key::parse_name(&key)?, Header::decode(value)?)));
        let Ok((name, mut header)) = decoded else { return self.settle("lost", row, &value, None) };
        let has_values = self.values(&name, &mut header)?;
        let has_cells = match header.spread_data_type() {
            Some(data_type) => self.cells(data_type, &mut header)?,
            None => true,
        };
        let fate = match () {
            () if header.is_empty() => return self.settle("lost", row, &value, None),
            () if !has_values => "lacks siblings",
            () if !has_cells => "may be incomplete or older",
            () if former.is_some() => "older",
            () => return Ok(()),
        };
        header.upgrade()?;
        self.settle(fate, row, &value, Some(header.encode(&row_key::name(&name))))
    }

    /// Takes the values that cannot be read out of a header. Returns whether all are there.
    fn values(&mut self, name: &ObjectName, header: &mut Header) -> Result<bool, StoreError> {
        let listed = mem::take(&mut header.siblings);
        for sibling in &listed {
            let content = match plain_value(self.view, header, sibling) {
                Err(StoreError::Damaged { .. }) => continue,
                content => content?,
            };
            header.siblings.push(*sibling);
            if header.is_spread() {
                self.own(&row_key::sibling(header.id, sibling.slot));
            }
            for entry in content.index_entries().filter(|_| sibling.indexed) {
                let key = row_key::posting(name, &entry.index, &entry.term);
                self.require(key.row.clone(), row_value::encode_posting(&key, None))?;
            }
        }
        Ok(header.siblings.len() == listed.len())
    }

    /// Deletes the cells that do not decode, and counts the floors. Returns whether all cells are known to be there.
    fn cells(&mut self, data_type: RowId, header: &mut Header) -> Result<bool, StoreError> {
        let prefix = row_key::subtree(data_type, &Path::root());
        self.own(&prefix);
        let (mut floors, mut is_whole) = (0, !self.gaps.iter().any(|gap| gap.meets(&prefix)));
        let mut rows = self.view.iter(Range::prefix(&prefix));
        while let Some((row, value)) = rows.next()? {
            match row_value::decode_cell(&row, &value) {
                Ok(cell) => floors += u32::from(cell.is_none()),
                Err(_) => {
                    is_whole = false;
                    (self.mend)(row, None)?;
                }
            }
        }
        // A count that is too high only costs look-ups.
        is_whole &= floors <= header.floors;
        header.floors = floors;
        Ok(is_whole)
    }

    fn maps(&mut self, partitions: Partitions) -> Result<(), StoreError> {
        let mut states = BTreeMap::new();
        self.each(row_key::all_map_numbers(), |audit, row, value| {
            let Ok(state) = decode_state(&row, value) else { return audit.derive(row, None) };
            states.insert(row, PartitionState { keys: 0, ..state });
            Ok(())
        })?;
        let partitions = states.values().next().map_or(partitions, |state| state.partitions);
        self.each(row_key::all_map_entries(), |audit, row, value| {
            let opened = row_value::open(&row, value.clone());
            let decoded = opened.and_then(|(key, value)| Ok((key, StoredEntry::decode(value)?)));
            let (Ok((key, stored)), Ok(partition)) = (decoded, row_key::parse_map_partition(&row)) else {
                return audit.settle("lost", row, &value, None);
            };
            let new = PartitionState { partition, partitions, numbers: Numbers::default(), keys: 0 };
            let PartitionState { numbers, keys, .. } = states.entry(row_key::map_numbers(partition)).or_insert(new);
            *keys += 1;
            numbers.term = numbers.term.max(stored.entry.digest.term);
            numbers.timestamp = numbers.timestamp.max(stored.entry.digest.timestamp);
            numbers.position = numbers.position.max(stored.position);
            pointer_rows(&stored, partition).try_for_each(|row| audit.require(row, encode_pointer(&key)))
        })?;
        for (row, state) in states {
            let value = Some(encode_state(&state));
            if self.view.get(&row)? != value {
                self.derive(row, value)?;
            }
        }
        Ok(())
    }

    /// Deletes a row that nothing refers to.
    fn dependent(&mut self, row: Bytes, value: Bytes) -> Result<(), StoreError> {
        if self.owned.contains(&self.hasher.hash_one(row_key::owned_part(&row))) {
            return Ok(());
        }
        if is_field_entry(&row, &value) {
            return if self.deletes_field_entries { (self.mend)(row, None) } else { Ok(()) };
        }
        // The row of a change still has the name of an Atomix key that is lost.
        if let (Ok(partition), Ok(key)) = (row_key::parse_map_partition(&row), decode_pointer(value))
            && row.starts_with(&row_key::map_order(partition))
        {
            let key = row_key::map_entry(partition, &key);
            if self.view.get(&key.row)?.is_none() {
                self.observer.found(&format!("lost: Atomix key {}", findings::name(&key.whole.unwrap_or(key.row))));
            }
        }
        self.derive(row, None)
    }
}

fn is_field_entry(row: &Bytes, value: &Bytes) -> bool {
    let index = row_value::open(row, value.clone()).ok().and_then(|(key, _)| row_key::parse_index(&key));
    index.is_some_and(|(_, name)| FieldIndex::id_in(&name).is_some())
}
