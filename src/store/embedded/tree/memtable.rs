//! A memtable has rows in memory that are not on disk yet.
//!
//! There is one writer at a time. A row keeps older versions for as long as a reader may need them. So a reader sees
//! the rows as of one sequence number, while others write.
//!
//! Most look-ups are for one key, and a hash table finds it. Scans use an ordered list. Very many rows come as a
//! [bulk](super::bulk), and look-ups and scans search the bulks too.

use std::collections::VecDeque;
use std::ops::{Bound, ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, mem};

use ahash::RandomState;
use bytes::Bytes;
use crossbeam_skiplist::SkipMap;
use hashbrown::HashTable;
use parking_lot::{Mutex, RwLock};

use super::blocks::pinned_bytes;
use super::bulk::Bulk;
use super::large_rows::LargeRows;
use super::view::{Range, is_before};
use crate::store::embedded::row_key;
use crate::support::receipt::watermark::LogPosition;

/// The memory for a row without its key and value, in bytes. It includes the nodes, the handles and the overhead of the
/// allocator.
pub(super) const ROW_OVERHEAD_BYTES: usize = 256;
/// The memory for another version of a row, without its value, in bytes.
const VERSION_OVERHEAD_BYTES: usize = 96;

// Each call of `Memtable::let_go` frees the old versions of some rows: of a part of those that wait for it, but at least
// of the given number. A read of 100 ms can keep thousands of versions, and all writers would wait while one of them
// frees these at once. But if each write replaces many rows, a fixed number would not keep up.
const ROWS_LET_GO_MIN: usize = 256;
const ROWS_LET_GO_PART: usize = 16;

/// The number of parts of the hash table. Each has a lock of its own, so that readers seldom wait for each other.
const PARTS: usize = 64;

/// Rows by their keys.
pub(crate) struct Memtable {
    by_key: Box<[RwLock<HashTable<Arc<Row>>>]>,
    hasher: RandomState,
    in_order: SkipMap<Bytes, Arc<Row>>,
    /// Idempotency keys that are not in that list yet. They are random and rarely scanned, and adding them in order
    /// later costs a fraction.
    unlisted_keys: Mutex<Vec<Arc<Row>>>,
    /// Held while they are added.
    listing: Mutex<()>,
    /// Bulks in the order in which they were written. There are few, and often none. Readers clone the list, so that a
    /// write never waits for their searches.
    bulks: RwLock<Arc<Vec<Linked>>>,
    bulk_count: AtomicUsize,
    /// Rows that were written again, with the sequence number of that write. Their earlier versions can be freed later.
    /// Only the writer uses this list.
    written_over: Mutex<VecDeque<(SequenceNumber, Arc<Row>)>>,
    /// The memory of all rows, in bytes.
    size_bytes: AtomicUsize,
    /// The bytes that the rows of bulks share, and that a flush writes for each row.
    shared_bytes: AtomicUsize,
    /// The [index memory](pinned_bytes) of the rows after a flush.
    pinned_bytes: AtomicUsize,
    /// The number of deletes in all tables.
    deletes: AtomicUsize,
    pub(super) large_rows: LargeRows,
}

/// A place in the ordered list.
pub(super) type Entry<'a> = crossbeam_skiplist::map::Entry<'a, Bytes, Arc<Row>>;

/// A bulk with the numbers of its write.
#[derive(Clone)]
pub(super) struct Linked {
    pub(super) bulk: Arc<Bulk>,
    pub(super) sequence: SequenceNumber,
    pub(super) position: LogPosition,
    /// The write that has replaced all its rows.
    replaced_at: Option<SequenceNumber>,
}

impl Linked {
    fn is_visible(&self, sequence: SequenceNumber) -> bool {
        self.sequence <= sequence && self.replaced_at.is_none_or(|replaced_at| sequence < replaced_at)
    }

    fn version(&self, value: Option<Bytes>) -> Version {
        Version { sequence: self.sequence, position: self.position, value }
    }
}

/// The number of a change of the rows. All rows of one write have the same number. Steps of the sweep have such numbers
/// too, although they have no positions in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SequenceNumber(pub(crate) u64);

/// The state of a row after a change. Without a value, the row is deleted.
#[derive(Clone)]
pub(crate) struct Version {
    pub(super) sequence: SequenceNumber,
    /// The position of the write with which this version becomes durable.
    pub(crate) position: LogPosition,
    pub(crate) value: Option<Bytes>,
}

impl Version {
    fn size_bytes(&self) -> usize {
        VERSION_OVERHEAD_BYTES + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// A row. Its key is next to its versions, since whoever compares the key usually reads a version next.
pub(super) struct Row {
    key: Bytes,
    versions: RwLock<Versions>,
}

/// The versions of a row.
struct Versions {
    last: Version,
    /// The versions before the last one, the oldest first.
    earlier: Vec<Version>,
    /// Whether the row is in the ordered list. A [transient](super::transient) row leaves it.
    is_listed: bool,
}

impl Row {
    /// The version of the row as of a sequence number.
    fn at(&self, sequence: SequenceNumber) -> Option<Version> {
        self.read(sequence, Version::clone)
    }

    /// Reads that version in place. A writer of the row waits meanwhile.
    #[inline]
    pub(super) fn read<T>(&self, sequence: SequenceNumber, read: impl FnOnce(&Version) -> T) -> Option<T> {
        let Versions { last, earlier, .. } = &*self.versions.read();
        iter::once(last).chain(earlier.iter().rev()).find(|version| version.sequence <= sequence).map(read)
    }

    fn last_written(&self) -> SequenceNumber {
        self.versions.read().last.sequence
    }

    /// Returns whether the row was live, and whether it must be added to the ordered list again.
    fn write(&self, version: Version) -> (bool, bool) {
        let mut versions = self.versions.write();
        let before = mem::replace(&mut versions.last, version);
        let was_live = before.value.is_some();
        versions.earlier.push(before);
        (was_live, !mem::replace(&mut versions.is_listed, true))
    }

    /// Frees the versions that are visible only before `oldest`. Returns the freed bytes.
    fn let_go(&self, oldest: SequenceNumber) -> usize {
        let mut versions = self.versions.write();
        let Versions { last, earlier, .. } = &mut *versions;
        let seen_from = match last.sequence <= oldest {
            true => earlier.len(),
            false => earlier.iter().rposition(|version| version.sequence <= oldest).unwrap_or(0),
        };
        earlier.drain(..seen_from).map(|version| version.size_bytes()).sum()
    }
}

impl Default for Memtable {
    fn default() -> Self {
        Self {
            by_key: (0..PARTS).map(|_| RwLock::default()).collect(),
            hasher: RandomState::new(),
            in_order: SkipMap::new(),
            unlisted_keys: Mutex::default(),
            listing: Mutex::default(),
            bulks: RwLock::default(),
            large_rows: LargeRows::default(),
            bulk_count: AtomicUsize::new(0),
            written_over: Mutex::default(),
            size_bytes: AtomicUsize::new(0),
            shared_bytes: AtomicUsize::new(0),
            pinned_bytes: AtomicUsize::new(0),
            deletes: AtomicUsize::new(0),
        }
    }
}

impl Memtable {
    /// The part for rows with this hash. The hash table in the part uses other bits of it.
    fn part(&self, hash: u64) -> &RwLock<HashTable<Arc<Row>>> {
        &self.by_key[(hash >> 32) as usize % PARTS]
    }

    #[inline(always)]
    fn with_row<T>(&self, hash: u64, key: &[u8], read: impl FnOnce(&Arc<Row>) -> T) -> Option<T> {
        self.part(hash).read().find(hash, |row| row.key == key).map(read)
    }

    /// Puts or deletes a row. Sequence numbers and positions must never decrease. Returns the key if the row may have
    /// become live.
    pub(crate) fn write(
        &self,
        key: Bytes,
        value: Option<Bytes>,
        sequence: SequenceNumber,
        position: LogPosition,
    ) -> Option<Bytes> {
        let is_put = value.is_some();
        if !is_put {
            self.deletes.fetch_add(1, Ordering::Relaxed);
        }

        let version = Version { sequence, position, value };
        let version_bytes = version.size_bytes();
        let hash = self.hasher.hash_one(&key[..]);
        match self.with_row(hash, &key, Arc::clone) {
            Some(row) => {
                let (was_live, was_unlisted) = row.write(version);
                if was_unlisted {
                    self.in_order.insert(row.key.clone(), row.clone());
                }
                self.grow(version_bytes);
                self.written_over.lock().push_back((sequence, row));
                // A bulk may have deleted the row since its last version.
                (is_put && (!was_live || self.bulk_count() > 0)).then_some(key)
            }
            None => {
                self.grow(ROW_OVERHEAD_BYTES + key.len() + version_bytes);
                let versions = RwLock::new(Versions { last: version, earlier: Vec::new(), is_listed: true });
                self.pinned_bytes.store(self.pinned_bytes() + pinned_bytes(key.len()), Ordering::Relaxed);
                let row = Arc::new(Row { key: key.clone(), versions });
                let put_key = is_put.then(|| key.clone());
                if is_put && key.starts_with(row_key::used_keys()) {
                    self.unlisted_keys.lock().push(row.clone());
                } else {
                    self.in_order.insert(key, row.clone());
                }
                let mut part = self.part(hash).write();
                part.insert_unique(hash, row, |row| self.hasher.hash_one(&row.key[..]));
                put_key
            }
        }
    }

    /// Whether the memtable has a row, and none of its bulks has the same key.
    pub(super) fn has_single_row(&self, key: &[u8]) -> bool {
        let in_bulk = |linked: &Linked| linked.bulk.get(key).map_or(ControlFlow::Continue(()), ControlFlow::Break);
        self.with_row(self.hasher.hash_one(key), key, |_| ()).is_some()
            && self.visit_bulks(SequenceNumber(u64::MAX), in_bulk).is_continue()
    }

    /// Removes a [transient](super::transient) row from the ordered list, unless it was written after `deleted_at`.
    /// Returns false if the caller must try again later, because one of the snapshots may include the row.
    pub(super) fn try_unlist(
        &self,
        key: &[u8],
        deleted_at: SequenceNumber,
        snapshots: &[RangeInclusive<SequenceNumber>],
    ) -> bool {
        let Some(row) = self.with_row(self.hasher.hash_one(key), key, Arc::clone) else { return true };
        let mut versions = row.versions.write();
        if versions.last.sequence != deleted_at {
            return true;
        }
        if let Some(first) = versions.earlier.first()
            && snapshots.iter().any(|snapshot| *snapshot.start() < deleted_at && *snapshot.end() >= first.sequence)
        {
            return false;
        }
        versions.is_listed = false;
        self.in_order.remove(key);
        self.deletes.fetch_sub(1, Ordering::Relaxed);
        true
    }

    /// Adds the rows of a bulk. The time for this does not depend on their number. No other change with the same
    /// sequence number may write one of these rows.
    pub(crate) fn link(&self, bulk: Bulk, sequence: SequenceNumber, position: LogPosition) {
        self.bulk_sizes(&bulk).into_iter().for_each(|(total, part)| _ = total.fetch_add(part, Ordering::Relaxed));
        self.change_bulks(|bulks| bulks.push(Linked { bulk: Arc::new(bulk), sequence, position, replaced_at: None }));
    }

    /// What a bulk adds to the memtable's totals.
    fn bulk_sizes(&self, bulk: &Bulk) -> [(&AtomicUsize, usize); 4] {
        let shared_bytes = (bulk.counts.put_bytes + bulk.counts.deleted_bytes).saturating_sub(bulk.size_bytes());
        [
            (&self.size_bytes, bulk.size_bytes()),
            (&self.shared_bytes, shared_bytes),
            (&self.pinned_bytes, bulk.counts.pinned_bytes),
            (&self.deletes, bulk.counts.deleted),
        ]
    }

    fn change_bulks(&self, change: impl FnOnce(&mut Vec<Linked>)) {
        let mut bulks = Vec::clone(&self.bulks());
        change(&mut bulks);
        // This count changes before readers can see a new bulk.
        self.bulk_count.store(bulks.len(), Ordering::Relaxed);
        *self.bulks.write() = Arc::new(bulks);
    }

    /// The bulks whose keys are all in one of the given bulks.
    pub(crate) fn bulks_within(&self, newer: &[Bulk]) -> Vec<Arc<Bulk>> {
        let is_within = |it: &&Linked| it.replaced_at.is_none() && newer.iter().any(|new| new.has_keys_of(&it.bulk));
        self.bulks().iter().filter(is_within).map(|linked| linked.bulk.clone()).collect()
    }

    /// Hides bulks from the readers of a write that replaces all their rows, so that scans need not step over them.
    pub(super) fn hide(&self, replaced: &[Arc<Bulk>], sequence: SequenceNumber) {
        let is_replaced = |linked: &&mut Linked| replaced.iter().any(|bulk| Arc::ptr_eq(bulk, &linked.bulk));
        self.change_bulks(|bulks| {
            bulks.iter_mut().filter(is_replaced).for_each(|it| _ = it.replaced_at.get_or_insert(sequence))
        });
    }

    fn bulks(&self) -> Arc<Vec<Linked>> {
        self.bulks.read().clone()
    }

    /// The number of bulks. Each of them makes reads a little slower.
    pub(crate) fn bulk_count(&self) -> usize {
        self.bulk_count.load(Ordering::Relaxed)
    }

    /// Visits the bulks that are visible as of a sequence number, the newest first.
    pub(super) fn visit_bulks<T>(
        &self,
        sequence: SequenceNumber,
        mut visit: impl FnMut(&Linked) -> ControlFlow<T>,
    ) -> ControlFlow<T> {
        if self.bulk_count() == 0 {
            return ControlFlow::Continue(());
        }
        self.bulks().iter().rev().filter(|linked| linked.is_visible(sequence)).try_for_each(&mut visit)
    }

    /// Adds to the number of bytes. Only the writer changes it.
    fn grow(&self, size_bytes: usize) {
        self.size_bytes.store(self.size_bytes() + size_bytes, Ordering::Relaxed);
    }

    /// Frees some of the versions that nobody can read any more. All current and future reads must be as of `oldest` or
    /// later.
    pub(crate) fn let_go(&self, oldest: SequenceNumber) {
        let mut written_over = self.written_over.lock();
        let mut freed_bytes = 0;
        for _ in 0..ROWS_LET_GO_MIN.max(written_over.len() / ROWS_LET_GO_PART) {
            let Some((_, row)) = written_over.pop_front_if(|(sequence, _)| *sequence <= oldest) else { break };
            freed_bytes += row.let_go(oldest);
        }
        self.size_bytes.store(self.size_bytes() - freed_bytes, Ordering::Relaxed);
        let is_unused = |linked: &Linked| linked.replaced_at.is_some_and(|replaced_at| replaced_at <= oldest);
        if self.bulk_count() > 0 && self.bulks().iter().any(is_unused) {
            self.change_bulks(|bulks| {
                let sizes = bulks.extract_if(.., |it| is_unused(it)).flat_map(|linked| self.bulk_sizes(&linked.bulk));
                sizes.for_each(|(total, part)| _ = total.fetch_sub(part, Ordering::Relaxed));
            });
        }
    }

    /// The version of a row as of a sequence number, if this memtable has one.
    pub(crate) fn get(&self, key: &[u8], sequence: SequenceNumber) -> Option<Version> {
        let version = self.with_row(self.hasher.hash_one(key), key, |row| row.at(sequence)).flatten();
        let newer = self.visit_bulks(sequence, |linked| {
            if version.as_ref().is_some_and(|version| version.sequence >= linked.sequence) {
                return ControlFlow::Break(None);
            }
            match linked.bulk.get(key) {
                Some(value) => ControlFlow::Break(Some(linked.version(value))),
                None => ControlFlow::Continue(()),
            }
        });
        newer.break_value().flatten().or(version)
    }

    /// Whether a row was written after a sequence number.
    pub(crate) fn is_written_since(&self, key: &[u8], sequence: SequenceNumber) -> bool {
        if self.with_row(self.hasher.hash_one(key), key, |row| row.last_written()) > Some(sequence) {
            return true;
        }
        let in_bulk = self.visit_bulks(SequenceNumber(u64::MAX), |linked| match linked.sequence > sequence {
            true if linked.bulk.get(key).is_some() => ControlFlow::Break(true),
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(false),
        });
        in_bulk.break_value().unwrap_or(false)
    }

    /// The ordered list, with all rows of a range.
    fn listed(&self, (start, end): (Bound<&[u8]>, Bound<&[u8]>)) -> &SkipMap<Bytes, Arc<Row>> {
        let keys = row_key::used_keys();
        let begins_later =
            matches!(start, Bound::Included(start) | Bound::Excluded(start) if start.get(..1) > Some(keys));
        if !begins_later && is_before(keys, end) {
            let _listing = self.listing.lock();
            let mut rows = mem::take(&mut *self.unlisted_keys.lock());
            rows.sort_by_cached_key(|row| row.key.first_chunk::<16>().map(|start| u128::from_be_bytes(*start)));
            rows.into_iter().for_each(|row| _ = self.in_order.insert(row.key.clone(), row));
        }
        &self.in_order
    }

    /// The first row of the ordered list from `start` on. The caller reads no row beyond `end`.
    pub(super) fn first_listed(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Option<Entry<'_>> {
        self.listed((start, end)).lower_bound::<[u8]>(start)
    }

    /// The rows of a range as of a sequence number, in reverse order: those of the ordered list, and of each bulk.
    pub(super) fn backward<'a>(
        &'a self,
        range: &'a Range,
        sequence: SequenceNumber,
    ) -> Vec<Box<dyn Iterator<Item = (Bytes, Version)> + 'a>> {
        let listed = self.listed(range.bounds()).range::<[u8], _>(range.bounds()).rev();
        let mut all: Vec<Box<dyn Iterator<Item = _>>> =
            vec![Box::new(listed.filter_map(move |row| Some((row.key().clone(), row.value().at(sequence)?))))];
        for linked in self.bulks().iter().filter(|linked| linked.is_visible(sequence)).cloned() {
            let end = match range.bounds().1 {
                Bound::Included(key) => linked.bulk.position(Bound::Excluded(key)),
                Bound::Excluded(key) => linked.bulk.position(Bound::Included(key)),
                Bound::Unbounded => linked.bulk.len(),
            };
            let places = (linked.bulk.position(range.bounds().0)..end).rev();
            all.push(Box::new(
                places.filter_map(move |at| Some((linked.bulk.key(at)?, linked.version(linked.bulk.value(at))))),
            ));
        }
        all
    }

    /// The last version of every row, in the order of keys.
    pub(crate) fn last_versions(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        let last = SequenceNumber(u64::MAX);
        let mut rows = self
            .listed((Bound::Unbounded, Bound::Unbounded))
            .iter()
            .filter_map(move |row| Some((row.key().clone(), row.value().at(last)?)));
        let first_row = |linked: &Linked| linked.is_visible(last).then(|| (linked.bulk.key(0), 0, linked.clone()));
        let mut bulks: Vec<_> = self.bulks().iter().filter_map(first_row).collect();
        let mut next_row = rows.next();
        iter::from_fn(move || {
            let of_bulks = bulks.iter().filter_map(|(key, ..)| key.as_ref());
            let first = next_row.iter().map(|(key, _)| key).chain(of_bulks).min()?.clone();
            let mut newest = next_row.take_if(|(key, _)| *key == first).map(|(_, version)| version);
            if newest.is_some() {
                next_row = rows.next();
            }
            for (key, at, linked) in bulks.iter_mut().filter(|(key, ..)| key.as_ref() == Some(&first)) {
                if newest.as_ref().is_none_or(|version| version.sequence < linked.sequence) {
                    newest = Some(linked.version(linked.bulk.value(*at)));
                }
                *at += 1;
                *key = linked.bulk.key(*at);
            }
            newest.map(|version| (first, version.value))
        })
    }

    /// The approximate memory of the rows, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes.load(Ordering::Relaxed)
    }

    /// The number of times that a row was deleted, without the rows that have left the ordered list.
    pub(crate) fn deletes(&self) -> usize {
        self.deletes.load(Ordering::Relaxed)
    }

    /// The size of the rows as a flush sees them, in bytes.
    pub(crate) fn expanded_bytes(&self) -> usize {
        self.size_bytes() + self.shared_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn pinned_bytes(&self) -> usize {
        self.pinned_bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::bulk::BulkBuilder;
    use super::super::cursors::Cursors;
    use super::*;

    impl Memtable {
        fn first(&self, start: Bound<&[u8]>, end: Bound<&[u8]>, sequence: SequenceNumber) -> Option<(Bytes, Version)> {
            let mut cursors = Cursors::new(end, sequence);
            cursors.add(self, start);
            let first = cursors.first()?;
            let value = first.value().map(|value| value.to_bytes());
            Some((first.key().to_bytes(), Version { sequence, position: first.position, value }))
        }
    }

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn value(text: &'static str) -> Option<Bytes> {
        Some(bytes(text))
    }

    #[test]
    fn a_reader_sees_the_rows_of_its_moment() {
        let memtable = Memtable::default();
        memtable.write(bytes("b"), value("1"), SequenceNumber(1), LogPosition(0));
        memtable.write(bytes("a"), value("2"), SequenceNumber(2), LogPosition(0));
        memtable.write(bytes("b"), None, SequenceNumber(3), LogPosition(0));
        memtable.write(bytes("b"), value("4"), SequenceNumber(4), LogPosition(0));
        let at =
            |key: &str, sequence| memtable.get(key.as_bytes(), SequenceNumber(sequence)).map(|version| version.value);
        assert_eq!(at("a", 1), None);
        assert_eq!(at("a", 2), Some(Some(bytes("2"))));
        let of_b: Vec<_> = (0..6).map(|sequence| at("b", sequence)).collect();
        let one = Some(Some(bytes("1")));
        let four = Some(Some(bytes("4")));
        assert_eq!(of_b, [None, one.clone(), one, Some(None), four.clone(), four]);
        let first = |start: Bound<&[u8]>, sequence| {
            memtable.first(start, Bound::Unbounded, SequenceNumber(sequence)).map(|(key, _)| key)
        };
        assert_eq!(first(Bound::Unbounded, 1), Some(bytes("b")));
        assert_eq!(first(Bound::Unbounded, 2), Some(bytes("a")));
        assert_eq!(first(Bound::Excluded(b"a"), 9), Some(bytes("b")));
        assert_eq!(first(Bound::Excluded(b"b"), 9), None);
        let last: Vec<_> = memtable.last_versions().collect();
        assert_eq!(last, [(bytes("a"), Some(bytes("2"))), (bytes("b"), Some(bytes("4")))]);
    }

    fn bulk(rows: &[(&'static str, Option<&'static str>)]) -> Bulk {
        let mut builder = BulkBuilder::default();
        rows.iter().for_each(|(key, value)| builder.push(key.as_bytes(), value.map(str::as_bytes)));
        builder.finish()
    }

    #[test]
    fn rows_of_bulks_are_seen_among_the_others_each_from_its_moment_on() {
        let memtable = Memtable::default();
        let empty_bytes = memtable.size_bytes();
        memtable.write(bytes("b"), value("1"), SequenceNumber(1), LogPosition(1));
        memtable.link(
            bulk(&[("a", Some("2")), ("b", Some("2")), ("c1", Some("2"))]),
            SequenceNumber(2),
            LogPosition(2),
        );
        memtable.write(bytes("a"), value("3"), SequenceNumber(3), LogPosition(3));
        memtable.link(bulk(&[("b", None), ("c1", None), ("d", Some("4"))]), SequenceNumber(4), LogPosition(4));
        memtable.write(bytes("d"), value("5"), SequenceNumber(5), LogPosition(5));
        let at = |key: &str, sequence| {
            let version = memtable.get(key.as_bytes(), SequenceNumber(sequence))?;
            Some((version.position.0, version.value.map(|value| value[0] - b'0')))
        };
        for sequence in 0..=6 {
            let written = |versions: &[(u64, Option<u8>)]| versions.iter().rfind(|(at, _)| *at <= sequence).copied();
            let rows = [
                ("a", written(&[(2, Some(2)), (3, Some(3))])),
                ("b", written(&[(1, Some(1)), (2, Some(2)), (4, None)])),
                ("c1", written(&[(2, Some(2)), (4, None)])),
                ("d", written(&[(4, Some(4)), (5, Some(5))])),
            ];
            let mut start = Bound::Unbounded;
            let mut scanned = Vec::new();
            while let Some((key, version)) = memtable.first(
                start.as_ref().map(|key: &Bytes| &key[..]),
                Bound::Excluded(b"e"),
                SequenceNumber(sequence),
            ) {
                scanned.push((key.clone(), (version.position.0, version.value.map(|value| value[0] - b'0'))));
                start = Bound::Excluded(key);
            }
            let there = rows.iter().filter_map(|(key, version)| Some((bytes(key), (*version)?)));
            assert_eq!(scanned, there.collect::<Vec<_>>(), "at {sequence}");
            rows.iter().for_each(|(key, version)| assert_eq!(at(key, sequence), *version, "{key} at {sequence}"));
        }
        let until =
            |end| memtable.first(Bound::Excluded(b"b"), Bound::Excluded(end), SequenceNumber(2)).map(|(key, _)| key);
        assert_eq!((until(b"c"), until(b"c2")), (None, Some(bytes("c1"))));
        assert!(
            memtable.is_written_since(b"b", SequenceNumber(3)) && !memtable.is_written_since(b"b", SequenceNumber(4))
        );
        let last: Vec<_> = memtable.last_versions().collect();
        let expected = [("a", value("3")), ("b", None), ("c1", None), ("d", value("5"))];
        assert_eq!(last, expected.map(|(key, value)| (bytes(key), value)));
        assert_eq!(memtable.bulk_count(), 2);
        assert!(memtable.size_bytes() > empty_bytes + 6 * size_of::<usize>());
    }

    #[test]
    fn versions_that_nobody_sees_are_let_go() {
        let memtable = Memtable::default();
        memtable.write(bytes("a"), value("1"), SequenceNumber(1), LogPosition(0));
        let size_bytes = memtable.size_bytes();
        for sequence in 2..100 {
            memtable.write(bytes("a"), value("2"), SequenceNumber(sequence), LogPosition(0));
        }
        let at = |sequence| memtable.get(b"a", SequenceNumber(sequence)).and_then(|version| version.value);
        memtable.let_go(SequenceNumber(89));
        assert_eq!((at(88), at(89)), (None, Some(bytes("2"))), "who looks at 89 sees its version");
        assert_eq!(memtable.size_bytes(), size_bytes + 10 * (VERSION_OVERHEAD_BYTES + 1));
        memtable.write(bytes("a"), value("3"), SequenceNumber(100), LogPosition(0));
        memtable.let_go(SequenceNumber(99));
        assert_eq!((at(98), at(99), at(100)), (None, Some(bytes("2")), Some(bytes("3"))));
        memtable.let_go(SequenceNumber(200));
        assert_eq!((at(99), at(100), memtable.size_bytes()), (None, Some(bytes("3")), size_bytes));
    }

    /// Before, the first write after a long read freed them all, while all other writers waited for the lock.
    #[test]
    fn many_versions_are_let_go_in_several_steps() {
        let memtable = Memtable::default();
        let write = |sequence: u64| {
            for number in 0..2 * ROWS_LET_GO_MIN {
                memtable.write(number.to_be_bytes().to_vec().into(), None, SequenceNumber(sequence), LogPosition(0));
            }
            memtable.size_bytes()
        };
        let (once, twice) = (write(1), write(2));
        let sizes = [2, 2, 2].map(|oldest| {
            memtable.let_go(SequenceNumber(oldest));
            memtable.size_bytes()
        });
        assert_eq!(sizes, [(once + twice) / 2, once, once]);
    }

    /// Updates of large maps replace many rows each.
    #[test]
    fn old_versions_do_not_pile_up_if_writes_replace_many_rows() {
        let memtable = Memtable::default();
        let waiting = [1..200, 200..400].map(|sequences| {
            for sequence in sequences {
                for number in 0..1024_u32 {
                    let key = number.to_be_bytes().to_vec().into();
                    memtable.write(key, None, SequenceNumber(sequence), LogPosition(0));
                }
                memtable.let_go(SequenceNumber(sequence));
            }
            memtable.written_over.lock().len()
        });
        assert!(waiting[1] < waiting[0] * 11 / 10, "{waiting:?}");
    }

    #[test]
    fn a_transient_row_stays_listed_only_for_snapshots_that_include_it() {
        let memtable = Memtable::default();
        let write = |value, sequence| memtable.write(bytes("c"), value, SequenceNumber(sequence), LogPosition(0));
        let listed_beside = |from, to| {
            memtable.try_unlist(b"c", SequenceNumber(5), &[SequenceNumber(from)..=SequenceNumber(to)]);
            memtable.last_versions().count()
        };
        write(value("1"), 3);
        write(None, 5);
        assert_eq!([listed_beside(0, 3), listed_beside(4, 9), listed_beside(0, 2)], [1, 1, 0]);
        write(value("2"), 6);
        assert_eq!(listed_beside(0, 2), 1, "the row was written again");
    }
}
