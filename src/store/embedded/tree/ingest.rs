//! Fills new tables without a memtable, a log or compactions.
//!
//! Rows that come in the order of their keys go straight into tables of the last level. The others are sorted in
//! scratch tables, and follow at the end. If both kinds share a key range, one compaction joins them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::{io, mem};

use bytes::Bytes;
use lsm_tree::{AbstractTree, AnyIngestion, AnyTree, Guard, SeqNo};

use super::damage::tables_error;
use super::merge_control::Priority;
use super::pieces;
use super::tables::Tables;
use super::writeback::WritebackAside;
use crate::store::embedded::row_key;
use crate::store::embedded::throttle::RUNS_MAX;
use crate::support::receipt::StoreError;

/// Rows that are out of order are sorted in memory up to this size.
const UNSORTED_BYTES_MAX: usize = if cfg!(test) { 16 * 1024 } else { 32 * 1024 * 1024 };
/// The memory of such a row besides its bytes.
const ROW_BYTES: usize = 160;

/// Takes rows in any order. Of two with the same key, the later one counts.
pub(crate) struct Ingest<'a> {
    tables: &'a Tables,
    tree: &'a AnyTree,
    /// By [`row_key::table`].
    streams: Vec<(Vec<u8>, Stream<'a>)>,
    writeback: WritebackAside,
    scratch: &'a Tables,
    unsorted: BTreeMap<Bytes, Bytes>,
    unsorted_bytes: usize,
    /// Tells the pieces of one large value from those of others.
    large_values: u64,
}

struct Stream<'a> {
    ingestion: AnyIngestion<'a>,
    last: Bytes,
}

impl<'a> Ingest<'a> {
    /// Both `tables` and `scratch` must be empty. `tree` is that of `tables`.
    pub(crate) fn new(tables: &'a Tables, tree: &'a AnyTree, scratch: &'a Tables) -> io::Result<Self> {
        tables.hurry();
        scratch.hurry();
        let (writeback, (streams, unsorted)) = (WritebackAside::start(&tables.control.syncs)?, Default::default());
        Ok(Self { tables, tree, streams, writeback, scratch, unsorted, unsorted_bytes: 0, large_values: 0 })
    }

    pub(crate) fn put(&mut self, key: Bytes, mut value: Bytes) -> Result<(), StoreError> {
        if pieces::is_large(&value) {
            self.large_values += 1;
            let (head, mut pieces) = pieces::cut(key.clone(), value, self.large_values);
            // Their keys begin with a hash.
            pieces.try_for_each(|(key, piece)| self.put_aside(key, piece))?;
            value = head;
        }
        if row_key::is_index_entry(&key) {
            return self.put_aside(key, value);
        }
        let table = row_key::table(&key);
        let stream = match self.streams.iter().position(|(found, _)| found == table) {
            Some(at) => &mut self.streams[at].1,
            None => {
                let ingestion = self.tree.ingestion().map_err(tables_error)?;
                &mut self.streams.push_mut((table.to_vec(), Stream { ingestion, last: Bytes::new() })).1
            }
        };
        if key <= stream.last {
            return self.put_aside(key, value);
        }
        stream.last = key.clone();
        self.writeback.note(key.len() + value.len());
        stream.ingestion.write(key, value).map_err(tables_error)
    }

    fn put_aside(&mut self, key: Bytes, value: Bytes) -> Result<(), StoreError> {
        self.unsorted_bytes += ROW_BYTES + key.len() + value.len();
        self.unsorted.insert(key, value);
        if self.unsorted_bytes < UNSORTED_BYTES_MAX { Ok(()) } else { self.flush_scratch() }
    }

    fn flush_scratch(&mut self) -> Result<(), StoreError> {
        self.unsorted_bytes = 0;
        // Under their own keys, a compaction would drop the pieces: their owners are not there.
        let rows = mem::take(&mut self.unsorted).into_iter();
        self.scratch.flush(rows.map(|(key, value)| ([&[0], &key[..]].concat().into(), Some(value))))?;
        // Nobody looks a row up there, and the one scan at the end merges the runs anyway.
        if self.scratch.current().new_runs() >= RUNS_MAX {
            while self.scratch.merge_some()? {}
        }
        Ok(())
    }

    /// Makes all rows durable.
    pub(crate) fn finish(mut self) -> Result<(), StoreError> {
        self.flush_scratch()?;
        self.writeback.finish().map_err(|error| tables_error(error.into()))?;
        for (_, stream) in self.streams {
            stream.ingestion.finish().map_err(tables_error)?;
        }
        // A table file has rows of one kind, so that it fits between the others.
        let mut late = BTreeMap::new();
        for row in self.scratch.tree().iter(SeqNo::MAX, None) {
            let (key, value) = row.into_inner().map_err(tables_error)?;
            let key = Bytes::from(key).slice(1..);
            let ingestion = match late.entry(row_key::table(&key).to_vec()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(self.tree.ingestion().map_err(tables_error)?),
            };
            ingestion.write(key, value).map_err(tables_error)?;
        }
        late.into_values().try_for_each(AnyIngestion::finish).map_err(tables_error)?;
        match self.tables.current().runs.len() {
            // This moves the run to the last level.
            ..=1 => self.tables.merge_some(),
            _ => self.tables.merge_all(Priority::Needed),
        }
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ingested(rows: &[(Bytes, Bytes)]) -> (tempfile::TempDir, Tables, u64) {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| Tables::open(&dir.path().join(name), 0).unwrap();
        let (tables, scratch) = (open("rows"), open("scratch"));
        let tree = tables.tree();
        let mut ingest = Ingest::new(&tables, &tree, &scratch).unwrap();
        rows.iter().for_each(|(key, value)| ingest.put(key.clone(), value.clone()).unwrap());
        ingest.finish().unwrap();
        let next_id = tables.next_id();
        drop((tree, tables));
        let tables = open("rows");
        assert!(tables.rows_by_crate() == Vec::from_iter(BTreeMap::from_iter(rows.to_vec())));
        assert!(matches!(tables.layout()[..], [(6, _)]), "{:?}", tables.layout());
        (dir, tables, next_id)
    }

    fn row(table: char, number: u32, size_bytes: usize) -> (Bytes, Bytes) {
        (format!("{table}{number:08}").into(), vec![number as u8 % 100; size_bytes].into())
    }

    #[test]
    fn sorted_objects_with_index_entries_and_large_values_are_written_once() {
        let object =
            |n| [row('n', n, 10), row('i', n * 7919 % 5003, 1), row('s', n, if n % 100 == 0 { 200_000 } else { 9 })];
        let (_dir, tables, next_id) = ingested(&(0..3000).flat_map(object).collect::<Vec<_>>());
        assert_eq!((tables.layout()[0].1.len(), next_id), (4, 4));
    }

    #[test]
    fn of_rows_in_any_order_the_last_one_counts_and_a_flush_replaces_it() {
        let mut random = fastrand::Rng::with_seed(1);
        let rows =
            (0..20_000).map(|_| row(random.choice(['c', 'n']).unwrap(), random.u32(..5000), random.usize(1..50)));
        let rows: Vec<_> = rows.collect();
        let (_dir, tables, _) = ingested(&rows);
        tables.flush([(rows[0].0.clone(), Some("new".into()))].into_iter()).unwrap();
        tables.merge_all(Priority::Needed).unwrap();
        assert_eq!(tables.get_by_crate(&rows[0].0).unwrap(), "new");
    }
}
