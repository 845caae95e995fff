//! Reads the tables of one moment: a row by its key, or a range in order.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{InternalValue, Slice, Table};

use super::changes::ChangedRow;
use super::counts::note_visit;
use super::damage::DamagedTables;
use super::pieces::{self, Head};
use super::view::Range;
use crate::support::receipt::StoreError;

/// With this number, the crate returns the last version of a row.
const LAST_VERSION: u64 = u64::MAX;

/// The tables of one moment. Their files stay until this is dropped.
#[derive(Clone)]
pub(crate) struct TableSet {
    /// The runs. If several have a row, the first of them has its last version.
    pub(super) runs: Vec<Run>,
    pub(super) damaged: Arc<DamagedTables>,
}

/// Tables in the order of their keys. Each row is in at most one of them. They may be of any age, because the crate
/// moves each table into the foremost run that its keys allow.
#[derive(Clone)]
pub(super) struct Run {
    /// New tables are in the level 0.
    pub(super) level: usize,
    pub(super) tables: Vec<Table>,
}

impl Run {
    pub(super) fn size_bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.metadata.file_size).sum()
    }

    /// The table that may have a row. No other one can have it.
    fn table_of(&self, key: &[u8]) -> Option<&Table> {
        let at = self.tables.partition_point(|table| **table.metadata.key_range.max() < *key);
        self.tables.get(at).filter(|table| **table.metadata.key_range.min() <= *key)
    }

    /// The tables that may have rows of a range.
    pub(super) fn tables_of(&self, range: &Range) -> &[Table] {
        let (start, end) = range.bounds();
        let from = self.tables.partition_point(|table| match start {
            Bound::Included(start) => **table.metadata.key_range.max() < *start,
            Bound::Excluded(start) => **table.metadata.key_range.max() <= *start,
            Bound::Unbounded => false,
        });
        let to = self.tables.partition_point(|table| match end {
            Bound::Included(end) => **table.metadata.key_range.min() <= *end,
            Bound::Excluded(end) => **table.metadata.key_range.min() < *end,
            Bound::Unbounded => true,
        });
        self.tables.get(from..to).unwrap_or_default()
    }
}

impl TableSet {
    /// The number of runs of new tables.
    pub(crate) fn new_runs(&self) -> usize {
        self.level(0).count()
    }

    pub(super) fn level(&self, level: usize) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.level == level)
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flat_map(|run| &run.tables)
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.runs.iter().map(Run::size_bytes).sum()
    }

    /// The number of rows, with old versions and deleted ones.
    pub(crate) fn versions(&self) -> u64 {
        self.tables().map(|table| table.metadata.item_count).sum()
    }

    /// The size of the upper parts of the indexes, which stay in memory, in bytes.
    pub(crate) fn pinned_index_bytes(&self) -> u64 {
        self.tables().map(|table| table.pinned_block_index_size() as u64).sum()
    }

    /// The number of marks of deleted rows.
    pub(super) fn delete_marks(&self) -> u64 {
        self.tables().map(|table| table.metadata.tombstone_count).sum()
    }

    /// The files in which a read or a merge has found damage.
    pub(crate) fn damaged_files(&self) -> Vec<String> {
        self.damaged.among(self.tables())
    }

    /// The value of a row.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.row(key)?.map(|row| self.whole(row)).transpose()
    }

    /// The value that a row stands for. If it lacks a piece, this is the row itself, which nothing decodes.
    #[inline]
    pub(super) fn whole(&self, row: Bytes) -> Result<Bytes, StoreError> {
        let Some(head) = Head::of(&row) else { return Ok(row) };
        let mut pieces = self.rows(&head.pieces(), |_| true);
        Ok(head.join(|| pieces.next())?.unwrap_or(row))
    }

    /// A row as the tables have it: a value, or the [head](Head) of a large one.
    pub(super) fn row(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let hash = Filter::get_hash(key);
        for table in self.runs.iter().filter_map(|run| run.table_of(key)) {
            let found = table.get(key, LAST_VERSION, hash).or_else(|error| {
                let error = self.damaged.note(table, error);
                // The damage may be in the filter alone, which a range does not read.
                table.range(Slice::from(key)..=Slice::from(key)).next().transpose().map_err(|_| error)
            });
            if let Some(version) = found? {
                return Ok((!version.is_tombstone()).then(|| version.value.into()));
            }
        }
        Ok(None)
    }

    /// The rows of a range in order, from the tables whose numbers `is_read` accepts. Of a large value, they have only the
    /// [head](Head).
    pub(crate) fn range(&self, range: &Range, is_read: impl Fn(u64) -> bool) -> TableRows {
        self.rows(pieces::before_pieces(range).as_ref().unwrap_or(range), is_read)
    }

    fn rows(&self, range: &Range, is_read: impl Fn(u64) -> bool) -> TableRows {
        let mut sources = Vec::new();
        for (index, run) in self.runs.iter().enumerate() {
            let tables: Vec<_> = run.tables_of(range).iter().filter(|table| is_read(table.id())).cloned().collect();
            if !tables.is_empty() {
                sources.push(Source::new(index, tables, range));
            }
        }
        TableRows { sources, last_source: 0, is_begun: false, damaged: self.damaged.clone(), old_versions: 0 }
    }
}

/// The rows of a range in order, each in its last version. This holds the tables that it has not read completely.
pub(crate) struct TableRows {
    sources: Vec<Source>,
    /// The source of the last row that was returned.
    last_source: usize,
    is_begun: bool,
    damaged: Arc<DamagedTables>,
    /// The number of replaced versions of live rows that were stepped over.
    pub(super) old_versions: u64,
}

type Versions = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// The part of a range in one run.
struct Source {
    range: (Bound<Slice>, Bound<Slice>),
    /// The tables that are not read completely, the last one first.
    tables: Vec<Table>,
    /// The rest of the table that is being read.
    versions: Option<Versions>,
    next: Option<InternalValue>,
    /// Rows that cannot be read, and come next.
    gap: Option<Gap>,
    /// The index of the run, until one of its rows [is needed](TableRows::note_needed).
    unneeded_run: Option<usize>,
}

/// A part of a table that cannot be read.
struct Gap {
    /// The error, until it is returned.
    error: Option<StoreError>,
    /// The last key of the table.
    last: Slice,
}

impl Source {
    fn new(run: usize, mut tables: Vec<Table>, range: &Range) -> Self {
        tables.reverse();
        let (start, end) = range.bounds();
        let range = (start.map(Slice::from), end.map(Slice::from));
        Self { range, tables, versions: None, next: None, gap: None, unneeded_run: Some(run) }
    }

    /// Reads the next row, or finds a gap.
    fn advance(&mut self, damaged: &DamagedTables) {
        note_visit();
        self.next = None;
        while let Some(table) = self.tables.last() {
            match self.versions.get_or_insert_with(|| Box::new(table.range(self.range.clone()))).next() {
                Some(Ok(version)) => return self.next = Some(version),
                Some(Err(error)) => {
                    let last = table.metadata.key_range.max().clone();
                    return self.gap = Some(Gap { error: Some(damaged.note(table, error)), last });
                }
                None => {
                    self.versions = None;
                    self.tables.pop();
                }
            }
        }
    }

    /// Searches the tables again, from `key` on.
    fn seek(&mut self, key: &[u8], damaged: &DamagedTables) {
        self.range.0 = Bound::Included(key.into());
        self.versions = None;
        self.gap = None;
        while self.tables.pop_if(|table| **table.metadata.key_range.max() < *key).is_some() {}
        self.advance(damaged);
    }

    fn skip_while(&mut self, damaged: &DamagedTables, is_skipped: impl Fn(&Slice) -> bool) {
        while self.next.as_ref().is_some_and(|next| is_skipped(&next.key.user_key)) {
            self.advance(damaged);
        }
    }
}

impl TableRows {
    /// The next row.
    ///
    /// # Errors
    /// When rows cannot be read. The next call goes on behind them, and never returns older versions in their place.
    pub(crate) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        while let Some((key, value)) = self.next_with_deleted()? {
            if let Some(value) = value {
                return Ok(Some((key, value)));
            }
        }
        Ok(None)
    }

    /// Does the same, but also returns deleted rows.
    pub(super) fn next_with_deleted(&mut self) -> Result<Option<ChangedRow>, StoreError> {
        if !self.is_begun {
            self.is_begun = true;
            self.sources.iter_mut().for_each(|source| source.advance(&self.damaged));
        }
        let row = |version: InternalValue| {
            let value = (!version.is_tombstone()).then(|| version.value.into());
            (version.key.user_key.into(), value)
        };
        // Most rows of one object are in one run, and there is nothing to merge.
        if let [only] = &mut self.sources[..]
            && let Some(version) = only.next.take()
        {
            only.advance(&self.damaged);
            only.skip_while(&self.damaged, |key| *key == version.key.user_key);
            return Ok(Some(row(version)));
        }
        if self.sources.iter().any(|source| source.gap.is_some()) {
            self.pass_gaps()?;
        }
        // There are few runs. So it is faster to compare all of them than to keep them sorted.
        let nexts = self.sources.iter().enumerate().filter_map(|(at, source)| Some((at, &source.next.as_ref()?.key)));
        let Some((first, _)) = nexts.min_by(|(_, a), (_, b)| a.cmp(b)) else { return Ok(None) };
        let Some(version) = self.sources[first].next.take() else { return Ok(None) };
        self.last_source = first;
        self.sources[first].advance(&self.damaged);
        // Other runs may have older versions of the same row.
        for source in &mut self.sources {
            while source.next.as_ref().is_some_and(|next| next.key.user_key == version.key.user_key) {
                source.advance(&self.damaged);
                self.old_versions += u64::from(!version.is_tombstone());
            }
        }
        Ok(Some(row(version)))
    }

    /// Notes that the last row that was returned may be the latest version.
    #[inline]
    pub(super) fn note_needed(&mut self) {
        self.sources[self.last_source].unneeded_run = None;
    }

    /// The indexes of the runs that were read, but from which no row was needed.
    pub(super) fn unneeded_runs(&self) -> impl Iterator<Item = usize> {
        self.sources.iter().filter_map(|source| source.unneeded_run)
    }

    /// Continues at `key`, which must be after all rows that were returned.
    pub(super) fn jump_to(&mut self, key: &[u8]) {
        for source in &mut self.sources {
            if source.gap.is_some() || source.next.as_ref().is_some_and(|next| *next.key.user_key < *key) {
                source.seek(key, &self.damaged);
            }
        }
    }

    /// Returns the error of a gap. The next call moves all runs behind the gap, and behind those that it meets there.
    fn pass_gaps(&mut self) -> Result<(), StoreError> {
        if let Some(error) = self.sources.iter_mut().find_map(|source| source.gap.as_mut()?.error.take()) {
            return Err(error);
        }
        // The first key that is in no gap.
        let mut behind = Vec::new();
        while let Some((gap, source)) = self.sources.iter_mut().find_map(|source| Some((source.gap.take()?, source))) {
            source.advance(&self.damaged);
            if source.gap.is_none() {
                let next = source.next.as_ref().map(|next| &next.key.user_key).filter(|next| **next <= gap.last);
                behind = behind.max(next.map_or_else(|| [&gap.last[..], &[0]].concat(), |next| next.to_vec()));
                self.sources.iter_mut().for_each(|source| source.skip_while(&self.damaged, |key| **key < *behind));
            }
        }
        Ok(())
    }
}

/// Whether a table may have a row in a part that cannot be read. Its filter rules out most rows.
pub(super) fn may_hide(table: &Table, key: &[u8]) -> bool {
    table.get(key, LAST_VERSION, Filter::get_hash(key)).is_err()
}
