//! The rows that [resting](super::resting) scans have yet to read in the memtables that they give up. All scans of one
//! object in the same memtables share one copy, in which each sees its own moment.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::bulk::BulkBuilder;
use super::cursors::Cursors;
use super::memtable::{Memtable, SequenceNumber};
use super::view::{Range, bound_key};
use crate::store::embedded::row_key;
use crate::support::receipt::watermark::LogPosition;
use crate::support::sorting::DynSort;

/// Values of up to so many bytes are copied, and larger ones are shared with the memtable.
const COPIED_BYTES_MAX: usize = 1024;
/// While all copies have more bytes than this, a new scan gets the memory for its rows before it begins.
const UNRESERVED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// What one scan has yet to read.
pub(super) struct Unread {
    pub(super) memtables: Vec<Arc<Memtable>>,
    pub(super) range: Range,
    pub(super) sequence: SequenceNumber,
}

/// The size of all copies of a tree, in bytes. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct KeptBytes(Arc<AtomicUsize>);

/// One copy.
pub(super) struct KeptRows {
    pub(super) rows: Arc<Memtable>,
    all: KeptBytes,
}

impl Unread {
    /// Scans of the same group can share a copy.
    pub(super) fn group(&self) -> (Vec<*const Memtable>, Bound<Vec<u8>>) {
        (self.memtables.iter().map(Arc::as_ptr).collect(), self.range.end.clone())
    }

    pub(super) fn size_bytes(&self) -> usize {
        let (mut rows, mut size_bytes) = (self.rows_from(self.range.start.as_ref().map(Vec::as_slice)), 0);
        while let Some(row) = rows.first() {
            size_bytes += row.key().len() + row.value().map_or(0, |value| value.len());
            rows.advance();
        }
        size_bytes
    }

    fn rows_from(&self, start: Bound<&[u8]>) -> Cursors<'_> {
        let mut rows = Cursors::new(self.range.end.as_ref().map(Vec::as_slice), self.sequence);
        self.memtables.iter().for_each(|memtable| rows.add(memtable, start));
        rows
    }
}

impl KeptBytes {
    pub(super) fn are_many(&self) -> bool {
        self.0.load(Ordering::Relaxed) > UNRESERVED_BYTES_MAX
    }
}

impl KeptRows {
    /// The copy for the scans of one [group](Unread::group). Each adds the rows that are newer than the scan before it.
    pub(super) fn of(mut scans: Vec<&Unread>, all: KeptBytes) -> Self {
        let start = scans.iter().map(|scan| bound_key(&scan.range.start)).min().flatten();
        scans.dyn_sort_by_key(|scan| scan.sequence);
        scans.dedup_by_key(|scan| scan.sequence);
        let (kept, mut position, mut copied) = (Memtable::default(), LogPosition::default(), None);
        for scan in scans {
            let mut rows = scan.rows_from(start.map_or(Bound::Unbounded, Bound::Included));
            let mut small = BulkBuilder::default();
            while let Some(row) = rows.first() {
                position = position.max(row.position);
                match row.value() {
                    _ if Some(row.sequence) <= copied => {}
                    // The values of cut keys repeat the keys, and only a bulk stores their common beginning once.
                    Some(value) if value.len() > COPIED_BYTES_MAX && !row_key::is_cut(&row.key()) => {
                        kept.write(row.key().to_bytes(), Some(value.to_bytes()), scan.sequence, position);
                    }
                    value => small.push(&row.key(), value.as_deref()),
                }
                rows.advance();
            }
            if let Some(bulk) = Some(small.finish()).filter(|bulk| bulk.len() > 0) {
                kept.link(bulk, scan.sequence, position);
            }
            copied = Some(scan.sequence);
        }
        all.0.fetch_add(kept.size_bytes(), Ordering::Relaxed);
        Self { rows: Arc::new(kept), all }
    }
}

impl Drop for KeptRows {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.rows.size_bytes(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::ControlFlow;

    use bytes::Bytes;

    use super::super::Tree;
    use super::super::changes::{ChangedRows, Changes};
    use super::super::layers::{Gate, RestingRows};
    use super::super::tables::Tables;
    use super::*;

    fn tree(dir: &tempfile::TempDir, recent_bytes: usize) -> Tree {
        Tree::new(Tables::open(dir.path(), 1 << 20).unwrap(), recent_bytes, tempfile::tempfile().unwrap())
    }

    fn read(scan: &mut RestingRows, count: usize) -> Vec<(Bytes, Bytes)> {
        let (mut rows, mut gate) = (Vec::new(), Gate::OPEN);
        let flow = scan.visit(&mut gate, |key, value| {
            rows.push((key.to_bytes(), value.to_bytes()));
            Ok(if rows.len() == count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        flow.map(|_| rows).unwrap()
    }

    #[test]
    fn each_scan_keeps_its_moment_and_its_place() {
        for (seed, recent_bytes) in [(1, 0), (2, 100_000), (3, 1 << 20)] {
            let (dir, mut random) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(seed));
            let (tree, mut model, mut scans) = (tree(&dir, recent_bytes), ChangedRows::new(), Vec::new());
            let (mut active, mut frozen) = (tree.active(), None);
            for step in 0..crate::support::test_sizes::sized(700, 2000_u64) {
                let count = if step % 300 == 0 { 3000 } else { 3 };
                let mut row = |_| {
                    let value = step.to_be_bytes().repeat(if random.u8(..9) == 0 { 200 } else { 1 });
                    let key = vec![9, 9, random.u8(..2), random.u8(..3), random.u8(..)];
                    (key.into(), (random.u8(..4) > 0).then(|| value.into()))
                };
                let rows: ChangedRows = (0..count).map(&mut row).collect();
                model.extend(rows.clone());
                tree.write(&active, Changes::with_bulks(rows, BulkBuilder::default()), LogPosition(step));
                if random.u8(..4) == 0 {
                    let prefix = &[9, 9, random.u8(..2), random.u8(..3)][..random.usize(3..=4)];
                    let live = model.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
                    let expected: Vec<_> = live.filter(|(key, _)| key.starts_with(prefix)).collect();
                    let mut scan = tree.view().iter_resting(Range::prefix(prefix));
                    scans.push((read(&mut scan, random.usize(1..400)), scan, expected));
                }
                if random.u8(..50) == 0 {
                    match frozen.take() {
                        None => frozen = Some(tree.freeze(&mut active)),
                        Some(frozen) => tree.flush(&frozen, |_| BTreeMap::new(), || 0.0).unwrap(),
                    }
                    assert!(!tree.free_unread_memtables());
                }
            }
            for (first, mut scan, mut expected) in scans {
                // The key may also precede the scan's position, or its range.
                let skipped_to = [9, 9, random.u8(..2), random.u8(..3), random.u8(..)];
                if random.bool() {
                    scan.skip_to(&skipped_to).unwrap();
                    expected.retain(|row| row.0[..] >= skipped_to[..] || first.last().is_some_and(|last| row <= last));
                }
                assert!([first, read(&mut scan, usize::MAX)].concat() == expected);
            }
        }
    }

    #[test]
    fn scans_share_their_copy_and_new_ones_reserve_theirs_while_many_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let tree = tree(&dir, 0);
        let (mut active, mut scans, mut reserved) = (tree.active(), Vec::new(), Vec::new());
        for round in 0..4 {
            if round == 3 {
                scans.clear();
            }
            for part in 0..40 {
                let row = |last| (vec![9, 9, part, last].into(), Some(vec![last; 996].into()));
                tree.write(&active, (0..250).map(row).collect::<ChangedRows>(), LogPosition(1));
                scans.push(tree.view().iter_resting(Range::prefix(&[9])));
            }
            reserved.push(tree.view().reserved_bytes(|| [9]));
            tree.flush(&tree.freeze(&mut active), |_| BTreeMap::new(), || 0.0).unwrap();
        }
        assert_eq!(reserved, [0, 0, 10_000_000, 0]);
    }
}
