//! The rows as of one sequence number. They are in layers: the memtables, and below them the tables.
//!
//! New rows go to the *active* memtable. From time to time it is *frozen*, and a new one replaces it. The frozen
//! memtable is written to the tables. Until it is dropped, readers use the previous tables. So the three layers
//! together have the rows of every moment since the last freeze, and nothing changes for a reader.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::Table;

use super::changes::{ChangedRow, Changes};
use super::counts::Counters;
use super::cursors::Cursors;
use super::empty_ranges::{DeletedRun, EmptyRanges, JUMP_ROWS};
use super::garbage::Garbage;
use super::kept_rows::{KeptBytes, KeptRows, Unread};
use super::memtable::{Memtable, SequenceNumber};
use super::outdated::Outdated;
use super::pieces::{Head, value_bytes};
use super::recent::Recent;
use super::resting::{Resting, RestingScan};
use super::shadowed::{self, Prefix};
use super::table_files::{ReadShare, reopen};
use super::table_set::{TableRows, TableSet};
use super::view::{Borrowed, Flow, Range, View, Visitor, bound_key};
use super::waste::{DEAD_ROWS_MIN, Waste};
use crate::store::embedded::row_key;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// A [`Page`] may step over this many tombstones for each row that it may contain.
const TOMBSTONES_PER_PAGE_ROW: usize = 64;
/// A page ends with the row that reaches this size.
const PAGE_BYTES: usize = 1024 * 1024;

/// The layers for all reads from a sequence number on.
#[derive(Clone)]
pub(crate) struct Layers {
    pub(crate) since: SequenceNumber,
    pub(crate) counters: Arc<Counters>,
    pub(crate) garbage: Arc<Garbage>,
    pub(crate) empty_ranges: Arc<EmptyRanges>,
    pub(crate) outdated: Arc<Outdated>,
    pub(crate) active: Arc<Memtable>,
    pub(crate) frozen: Option<Arc<Memtable>>,
    /// Memtables that were flushed. If one of them has a row, a look-up does not need the tables.
    pub(crate) recent: Arc<Recent>,
    /// The tables. They may already have the rows of the frozen memtable. This does no harm, since no read through
    /// these layers is for an earlier moment.
    pub(crate) stored: Arc<TableSet>,
    pub(crate) resting: Arc<Resting<TreeRows>>,
    pub(crate) kept_bytes: KeptBytes,
    /// If the tables were opened a second time, the layers with the first ones. They keep the files from being deleted,
    /// and the versions of rows in memory.
    pub(crate) _originals: Option<Arc<Layers>>,
}

impl Layers {
    /// Tables without rows in memory.
    pub(super) fn over(stored: Arc<TableSet>) -> Self {
        let (since, counters, garbage, outdated, active, recent, resting, kept_bytes) = Default::default();
        Self {
            since,
            counters,
            garbage,
            empty_ranges: Arc::default(),
            outdated,
            active,
            frozen: None,
            recent,
            stored,
            resting,
            kept_bytes,
            _originals: None,
        }
    }

    /// The memtables whose rows the tables may lack, the newer one first.
    pub(super) fn unflushed(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        [&self.active].into_iter().chain(&self.frozen)
    }

    /// Makes the resting scans that hold a memtable give up all of theirs.
    pub(super) fn detach_scans_from(&self, memtable: &Arc<Memtable>) {
        let mut groups = HashMap::<_, Vec<_>>::new();
        for scan in self.resting.all().into_iter().filter(|scan| scan.wake().holds(memtable)) {
            // It may go on meanwhile, and then needs less.
            let unread = scan.wake().unread();
            match unread {
                Some(unread) => groups.entry(unread.group()).or_default().push((scan, unread)),
                None => scan.wake().detach(None),
            }
        }
        for scans in groups.into_values() {
            let kept =
                Arc::new(KeptRows::of(scans.iter().map(|(_, unread)| unread).collect(), self.kept_bytes.clone()));
            scans.iter().for_each(|(scan, _)| scan.wake().detach(Some(kept.clone())));
        }
    }
}

/// Adds the rows of one write to a memtable.
pub(super) fn write_rows(
    active: &Memtable,
    counters: &Counters,
    empty_ranges: &EmptyRanges,
    changes: Changes,
    sequence: SequenceNumber,
    position: LogPosition,
) {
    let Changes { rows, last, bulks, replaced } = changes;
    for bulk in bulks {
        counters.note_bulk(&bulk.counts);
        if bulk.counts.put > 0 {
            empty_ranges.note_bulk(&bulk, sequence);
        }
        active.link(bulk, sequence, position);
    }
    if !replaced.is_empty() {
        active.hide(&replaced, sequence);
    }
    let write = |(key, value): (Bytes, Option<Bytes>)| {
        match &value {
            Some(value) => {
                counters.note_put(key.len() + value.len());
                active.large_rows.note(&key, value.len());
            }
            None => counters.note_deleted(),
        }
        if let Some(key) = active.write(key, value, sequence, position) {
            empty_ranges.note_put(key, sequence);
        }
    };
    if !rows.is_empty() {
        rows.into_iter().for_each(write);
    }
    last.into_iter().for_each(write);
}

/// The rows as of one sequence number.
#[derive(Clone)]
pub(crate) struct TreeView {
    layers: Arc<Layers>,
    sequence: SequenceNumber,
    /// The position of the latest write that this view has seen.
    seen: Cell<LogPosition>,
    /// The header key of the object whose cells are read.
    object: RefCell<Option<Bytes>>,
}

/// The rows for one step of background work.
#[derive(Default)]
pub(crate) struct Page {
    pub(crate) rows: Vec<(Bytes, Bytes)>,
    /// The tombstones that were stepped over, and not jumped over.
    pub(crate) tombstones: usize,
    /// `None` if the range has ended.
    pub(crate) resume_after: Option<Bytes>,
}

impl TreeView {
    pub(crate) fn new(layers: Arc<Layers>, sequence: SequenceNumber) -> Self {
        Self { layers, sequence, seen: Cell::default(), object: RefCell::default() }
    }

    /// The rows of tables that belong to no tree.
    pub(crate) fn of_tables(stored: TableSet) -> Self {
        Self::new(Arc::new(Layers::over(Arc::new(stored))), SequenceNumber::default())
    }

    /// Makes a write in memory. This is for the only view [of tables](Self::of_tables).
    pub(crate) fn write(&mut self, changes: Changes, position: LogPosition) {
        self.sequence.0 += 1;
        let Layers { active, counters, empty_ranges, .. } = &*self.layers;
        write_rows(active, counters, empty_ranges, changes, self.sequence, position);
        self.layers.active.let_go(self.sequence);
    }

    /// The same rows for a reader of all of them, who would otherwise fill the cache that requests need.
    pub(crate) fn with_own_cache(&self) -> (Self, ReadShare) {
        let (stored, read) = reopen(&self.layers.stored);
        let _originals = Some(self.layers.clone());
        // Its scans cannot give up the memtables, which the view itself holds.
        let layers =
            Layers { stored: Arc::new(stored), resting: Arc::default(), _originals, ..Layers::clone(&self.layers) };
        (Self::new(Arc::new(layers), self.sequence), read)
    }

    pub(crate) fn outdated(&self) -> &Outdated {
        &self.layers.outdated
    }

    pub(crate) fn garbage(&self) -> &Garbage {
        &self.layers.garbage
    }

    /// The position of the latest write that this view has seen. Rows from the tables are durable, and do not count.
    pub(crate) fn seen(&self) -> LogPosition {
        self.seen.get()
    }

    /// The sequence number of the rows in this view.
    pub(crate) fn sequence(&self) -> SequenceNumber {
        self.sequence
    }

    pub(super) fn layers(&self) -> &Layers {
        &self.layers
    }

    pub(super) fn see(&self, position: LogPosition) {
        self.seen.set(self.seen.get().max(position));
    }

    /// Names the object to which the dead cells of later scans belong.
    pub(crate) fn attribute_waste_to(&self, header_key: &Bytes) {
        self.object.replace(Some(header_key.clone()));
    }

    /// Selects the [transient](super::transient) rows among those that a write deletes.
    pub(crate) fn transient_among(&self, keys: &mut dyn Iterator<Item = &Bytes>) -> Vec<Bytes> {
        let is_transient = |key: &&Bytes| {
            row_key::is_scanned(key) && self.layers.active.has_single_row(key) && !self.may_be_in_older_layer(key)
        };
        keys.filter(is_transient).cloned().collect()
    }

    fn may_be_in_older_layer(&self, key: &[u8]) -> bool {
        match self.layers.frozen.as_ref().and_then(|frozen| frozen.get(key, self.sequence)) {
            Some(version) => version.value.is_some(),
            None => self.layers.stored.row(key) != Ok(None),
        }
    }

    /// Reads the next rows of a range. Unlike a scan, this does a limited amount of work however many rows are deleted.
    pub(crate) fn page(&self, range: Range, after: Option<&[u8]>, rows_max: usize) -> Result<Page, StoreError> {
        let mut rows = self.iter(after.into_iter().fold(range, Range::after));
        (rows.yields_deleted, rows.object) = (true, None);
        let (mut page, mut size_bytes) = (Page::default(), 0);
        let _ended = rows.visit_uncounted(|key, value| {
            size_bytes += key.len() + value.len();
            match value.is_empty() {
                true => page.tombstones += 1,
                false => page.rows.push((key.to_bytes(), value.to_bytes())),
            }
            if page.rows.len().max(page.tombstones / TOMBSTONES_PER_PAGE_ROW) < rows_max && size_bytes < PAGE_BYTES {
                return Ok(ControlFlow::Continue(()));
            }
            page.resume_after = Some(key.to_bytes());
            Ok(ControlFlow::Break(()))
        })?;
        Ok(page)
    }

    /// The rows of a range. The result keeps them even if the view is dropped.
    pub(crate) fn iter(&self, range: Range) -> TreeRows {
        let object =
            self.object.borrow().as_ref().filter(|_| bound_key(&range.start).is_some_and(row_key::is_cell)).cloned();
        let data_type = shadowed::data_type_of(&range);
        let is_shadowed = data_type.map(|(prefix, _)| self.garbage().shadowed.of(prefix, self.sequence));
        TreeRows {
            layers: self.layers.clone(),
            sequence: self.sequence,
            stored: self.layers.stored.range(&range, |table| !is_shadowed.as_ref().is_some_and(|it| it(table))),
            whole_data_type: data_type.and_then(|(prefix, is_whole)| is_whole.then_some(prefix)),
            is_memory_newer: self.layers.frozen.is_none(),
            next_stored: None,
            is_stored_read: false,
            in_memory_from: Some(range.start),
            end: range.end,
            seen: LogPosition::default(),
            gate: Gate::OPEN,
            kept: None,
            yields_deleted: false,
            deleted_run: DeletedRun::default(),
            object,
            returned: 0,
            waste: Waste::default(),
        }
    }

    /// Does the same as [`View::scan`], but only lends the rows.
    pub(crate) fn visit(
        &self,
        range: Range,
        visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow,
    ) -> Result<(), StoreError> {
        let mut rows = self.iter(range);
        let scanned = rows.visit(visit);
        self.see(rows.seen);
        scanned.map(drop)
    }

    /// The memory that a resting scan of a prefix must have before it begins, in bytes: for the [large rows](super::large_rows)
    /// that it would keep alive, or for all while other scans keep many.
    pub(crate) fn reserved_bytes<P: AsRef<[u8]>>(&self, prefix: impl Fn() -> P) -> usize {
        if self.layers.kept_bytes.are_many() {
            let memtables = self.layers.unflushed().cloned().collect();
            return Unread { memtables, range: Range::prefix(prefix().as_ref()), sequence: self.sequence }.size_bytes();
        }
        let with_large = self.layers.unflushed().filter(|memtable| !memtable.large_rows.is_empty());
        with_large.map(|memtable| memtable.large_rows.bytes_under(prefix().as_ref())).sum()
    }

    /// The rows of a range, for a reader who may rest for long between two of them.
    pub(crate) fn iter_resting(&self, range: Range) -> RestingRows {
        self.layers.resting.add(self.iter(range))
    }
}

impl View for TreeView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.layers.counters.note_read();
        self.layers.outdated.check(key)?;
        let written = self.layers.active.get(key, self.sequence);
        let frozen = || self.layers.frozen.as_ref().and_then(|frozen| frozen.get(key, self.sequence));
        if let Some(version) = written.or_else(frozen) {
            self.see(version.position);
            return Ok(version.value);
        }
        if let Some(value) = self.layers.recent.get(key, self.sequence) {
            return Ok(value);
        }
        self.layers.stored.get(key)
    }

    fn scan(&self, range: Range, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        self.visit(range, |key, value| visit(key.to_bytes(), value.to_bytes()))
    }
}

/// The rows of a range in order, as of one sequence number.
pub(crate) struct TreeRows {
    layers: Arc<Layers>,
    sequence: SequenceNumber,
    stored: TableRows,
    /// The data type of which the scan reads every row. It is cleared when the scan skips rows or fails.
    whole_data_type: Option<Prefix>,
    /// Whether the rows in memory are newer than those in the tables, which may already have a frozen memtable.
    is_memory_newer: bool,
    next_stored: Option<ChangedRow>,
    is_stored_read: bool,
    /// Where the scan goes on in the memtables. `None` if they have no more rows.
    in_memory_from: Option<Bound<Vec<u8>>>,
    end: Bound<Vec<u8>>,
    seen: LogPosition,
    gate: Gate,
    kept: Option<Arc<KeptRows>>,
    /// Whether deleted rows are visited too, with empty values. No stored value is empty.
    yields_deleted: bool,
    deleted_run: DeletedRun,
    /// The header key of the object that may need a cleanup if the scan meets many dead rows.
    object: Option<Bytes>,
    returned: u64,
    waste: Waste,
}

/// Makes a scan break before a large value, so that its reader can first get the memory for it.
#[derive(Clone, Copy)]
pub(crate) struct Gate {
    /// The largest value that passes, in bytes.
    pub(crate) bytes_max: usize,
    /// The size of the value at which the scan has stopped, or else zero.
    pub(crate) stopped_bytes: usize,
    /// The scan also breaks after it has stepped over this many tombstones.
    pub(crate) tombstones_left: usize,
}

impl Gate {
    pub(crate) const OPEN: Self = Self { bytes_max: usize::MAX, stopped_bytes: 0, tombstones_left: usize::MAX };
}

/// Rows whose reader may rest for long between two of them.
pub(crate) type RestingRows = RestingScan<TreeRows>;

impl RestingRows {
    /// See [`TreeRows::visit`].
    pub(crate) fn visit(&mut self, gate: &mut Gate, visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        let mut rows = self.wake();
        rows.gate = *gate;
        let flow = rows.visit(visit);
        *gate = rows.gate;
        flow
    }

    /// See [`TreeRows::skip_to`].
    pub(crate) fn skip_to(&mut self, key: &[u8]) -> Result<(), StoreError> {
        self.wake().skip_to(key)
    }
}

impl Drop for TreeRows {
    fn drop(&mut self) {
        let Some(object) = &self.object else { return };
        let repeated = self.waste.repeated + self.stored.old_versions;
        let repeated = if repeated > self.returned.max(DEAD_ROWS_MIN) { repeated } else { 0 };
        if repeated > 0 || self.waste.once > DEAD_ROWS_MIN {
            self.layers.garbage.objects.add(object, Waste { repeated, ..self.waste });
        }
    }
}

impl TreeRows {
    /// The next row. `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        Ok(self.next_uncounted()?.inspect(|_| {
            self.layers.counters.note_scanned(1);
            self.returned += 1;
        }))
    }

    /// The next row of a scan that serves no request.
    pub(crate) fn next_uncounted(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let mut row = None;
        let visited = self.visit_uncounted(|key, value| {
            row = Some((key.to_bytes(), value.to_bytes()));
            Ok(ControlFlow::Break(()))
        });
        visited.map(|_| row)
    }

    /// Lends the next rows to a visitor, until it breaks. Each call searches the memtables once, so this is much faster
    /// than [`next`](Self::next). After a break or an error, the next call goes on with the following row.
    pub(crate) fn visit(&mut self, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        let mut count = 0;
        let visited = self.visit_uncounted(
            #[inline(always)]
            |key, value| {
                count += 1;
                visit(key, value)
            },
        );
        self.layers.counters.note_scanned(count);
        self.returned += count;
        visited
    }

    /// Skips the unread rows before `key`. The scan never moves backwards, because a [detached](Self::detach) scan no
    /// longer has the earlier rows.
    fn skip_to(&mut self, key: &[u8]) -> Result<(), StoreError> {
        if self.next_stored.is_none() && !self.is_stored_read {
            self.next_stored = self.stored.next_with_deleted()?;
            self.is_stored_read = self.next_stored.is_none();
        }
        self.deleted_run.rows = 0;
        self.jump_to(key);
        Ok(())
    }

    /// Does the same if `key` is after the last row that was read from the tables, or the next one is known.
    fn jump_to(&mut self, key: &[u8]) {
        self.whole_data_type = None;
        if let Some(from) = self.in_memory_from.as_mut().filter(|from| bound_key(from) < Some(key)) {
            *from = Bound::Included(key.to_vec());
        }
        if self.next_stored.as_ref().is_none_or(|(next, _)| **next < *key) {
            self.next_stored = None;
            self.stored.jump_to(key);
        }
    }

    fn holds(&self, memtable: &Arc<Memtable>) -> bool {
        self.layers.unflushed().chain(self.layers.recent.iter()).any(|held| Arc::ptr_eq(held, memtable))
    }

    fn unread(&self) -> Option<Unread> {
        let range = Range { start: self.in_memory_from.clone()?, end: self.end.clone() };
        Some(Unread { memtables: self.layers.unflushed().cloned().collect(), range, sequence: self.sequence })
    }

    /// Gives up all memtables for a copy of what is [unread](Self::unread).
    fn detach(&mut self, kept: Option<Arc<KeptRows>>) {
        self.kept = kept;
        let active = self.kept.as_ref().map(|kept| kept.rows.clone()).unwrap_or_default();
        let Layers { counters, garbage, outdated, stored, .. } = Layers::clone(&self.layers);
        self.layers = Arc::new(Layers { counters, garbage, outdated, active, ..Layers::over(stored) });
    }

    fn visit_uncounted(&mut self, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        loop {
            let mut target = None;
            let flow = self.visit_until_jump(&mut target, &mut visit);
            if flow.is_err() {
                // The rows that cannot be read may be live.
                self.deleted_run.rows = 0;
                self.whole_data_type = None;
            }
            let Some(target) = target else {
                if let Ok(ControlFlow::Continue(())) = flow {
                    self.note_shadowed_tables();
                }
                return flow;
            };
            self.waste.repeated += JUMP_ROWS;
            self.jump_to(&target);
            if !matches!(flow, Ok(ControlFlow::Continue(()))) {
                return flow;
            }
        }
    }

    /// At the end of the scan, notes the tables that later scans can skip.
    fn note_shadowed_tables(&mut self) {
        let Some(prefix) = self.whole_data_type.take() else { return };
        let of_run = |run: usize| self.layers.stored.runs[run].tables_of(&Range::prefix(&prefix));
        let tables: Vec<_> = self.stored.unneeded_runs().flat_map(of_run).map(Table::id).collect();
        if !tables.is_empty() {
            self.layers.garbage.shadowed.add(prefix, &tables, self.sequence);
            // The next scan shows whether the object still needs a cleanup.
            self.stored.old_versions = 0;
        }
    }

    /// Visits rows until the visitor breaks, or until the scan reaches an empty range, whose end it stores in `target`.
    #[inline(always)]
    fn visit_until_jump(
        &mut self,
        target: &mut Option<Vec<u8>>,
        visit: &mut impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow,
    ) -> Flow {
        let layers = &*self.layers;
        let mut in_memory = Cursors::new(self.end.as_ref().map(Vec::as_slice), self.sequence);
        let visited = loop {
            if self.next_stored.is_none() && !self.is_stored_read {
                match self.stored.next_with_deleted() {
                    Ok(next) => (self.is_stored_read, self.next_stored) = (next.is_none(), next),
                    Err(error) => break Err(error),
                }
            }
            let stored_key = self.next_stored.as_ref().map(|(key, _)| &key[..]);
            // The memtables are not searched while the tables have earlier rows.
            let is_reached = |from: &mut Bound<_>| stored_key.is_none_or(|key| bound_key(from) <= Some(key));
            if let Some(from) = self.in_memory_from.take_if(is_reached) {
                for memtable in layers.unflushed() {
                    in_memory.add(memtable, from.as_ref().map(Vec::as_slice));
                }
            }
            let written = in_memory.first().filter(|first| stored_key.is_none_or(|key| *first.key() <= *key));
            let size_bytes = match (written, &self.next_stored) {
                (Some(first), _) => first.value().map_or(0, |value| value.len()),
                (None, Some((_, Some(row)))) => value_bytes(row),
                (None, _) => 0,
            };
            if size_bytes > self.gate.bytes_max {
                self.gate.stopped_bytes = size_bytes;
                break Ok(ControlFlow::Break(()));
            }
            // If the tables have the same row, theirs is older.
            let mut stored = self.next_stored.take_if(|(key, _)| written.is_none_or(|first| *first.key() == **key));
            // A tombstone stays needed, because a flush writes no second one for the same row.
            if stored.as_ref().is_some_and(|(_, value)| written.is_none() || value.is_none() || !self.is_memory_newer) {
                self.stored.note_needed();
            }
            if let (None, Some((_, Some(row)))) = (written, &mut stored)
                && Head::of(row).is_some()
            {
                match layers.stored.whole(row.clone()) {
                    Ok(value) => *row = value,
                    Err(error) => break Err(error),
                }
            }
            let (key, value) = match (written, &stored) {
                (Some(first), _) => {
                    self.seen = self.seen.max(first.position);
                    (first.key(), first.value())
                }
                (None, Some((key, value))) => (key.into(), value.as_ref().map(Borrowed::from)),
                (None, None) => break Ok(ControlFlow::Continue(())),
            };
            let flow = match (layers.outdated.check(&key), value) {
                (Ok(()), Some(value)) => {
                    self.deleted_run.rows = 0;
                    visit(key, value)
                }
                (Ok(()), None) => {
                    *target = self.deleted_run.add(&key, &layers.empty_ranges, self.sequence, &mut self.seen);
                    let is_long = self.deleted_run.rows > JUMP_ROWS;
                    *(if is_long { &mut self.waste.once } else { &mut self.waste.repeated }) += 1;
                    self.gate.tombstones_left = self.gate.tombstones_left.saturating_sub(1);
                    match (self.yields_deleted, self.gate.tombstones_left) {
                        (true, _) => visit(key, key.part(&[])),
                        (false, 0) => Ok(ControlFlow::Break(())),
                        (false, _) => Ok(ControlFlow::Continue(())),
                    }
                }
                (Err(error), _) => Err(error),
            };
            if written.is_some() {
                in_memory.advance();
            }
            if target.is_some() || !matches!(flow, Ok(ControlFlow::Continue(()))) {
                break flow;
            }
        };
        if let Some(first) = in_memory.first() {
            self.in_memory_from = Some(Bound::Included(first.key().to_vec()));
        }
        visited
    }
}
