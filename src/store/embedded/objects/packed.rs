//! The rows of a small object. They are all inside its header, so that the whole object is a single row in the store.
//!
//! Requests rely on the checksums of the log and the tables. Unlike `ombak check`, they do not verify the row order.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::cell::OnceCell;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use prost::length_delimiter_len;

use crate::store::embedded::row_key::{self, PREFIX_BYTES, RowId};
use crate::store::embedded::tree::view::{Borrowed, Flow, Range, Visitor, bound_key, is_before};
use crate::support::receipt::StoreError;

const DAMAGED: StoreError = StoreError::Damaged { what: "packed rows" };
/// The first capacity of an index is one entry for so many bytes, up to this number of entries.
const ROW_BYTES: usize = 24;
const FIRST_ENTRIES_MAX: usize = 256;

/// Rows in the order of their keys. They stay encoded: a read borrows from them, and a change is spliced in. So damage
/// shows only when the rows are used.
///
/// The keys of rows begin with the table and an id. Packed rows leave out the id, since the header has it. They get the
/// whole keys when the object becomes spread.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedRows {
    /// The rows as they were read.
    stored: Bytes,
    /// A copy of them from the first change on.
    changed: Option<Vec<u8>>,
    /// An entry for each row, from the first look-up on.
    index: OnceCell<Vec<Entry>>,
}

/// The offset of a row, and the [head](Key::head) of its key.
#[derive(Clone, Copy, Debug)]
struct Entry {
    head: u64,
    start: usize,
}

/// The key of a packed row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    table: u8,
    /// The key after the id.
    suffix: &'a [u8],
}

impl<'a> Key<'a> {
    fn of(whole: &'a [u8]) -> Self {
        Self {
            table: whole.first().copied().unwrap_or_default(),
            suffix: whole.get(PREFIX_BYTES..).unwrap_or_default(),
        }
    }

    /// The first eight bytes as a number. If the heads of two keys differ, they decide the order.
    #[inline(always)]
    fn head(self) -> u64 {
        let suffix = match self.suffix.first_chunk() {
            Some(&first) => u64::from_be_bytes(first),
            None => self.suffix.iter().rev().fold(0, |head, &byte| head >> 8 | u64::from(byte) << 56),
        };
        u64::from(self.table) << 56 | suffix >> 8
    }
}

/// The key and the value of the first row, and the rest.
#[inline(always)]
fn take_row(packed: &[u8]) -> Option<(Key<'_>, &[u8], &[u8])> {
    let (key, rest) = take_key(packed)?;
    let (value, rest) = take_part(rest)?;
    Some((key, value, rest))
}

#[inline(always)]
fn take_key(packed: &[u8]) -> Option<(Key<'_>, &[u8])> {
    let (&table, rest) = packed.split_first()?;
    take_part(rest).map(|(suffix, rest)| (Key { table, suffix }, rest))
}

#[inline(always)]
fn take_part(packed: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&length, rest) = packed.split_first()?;
    if length < 0x80 {
        return rest.split_at_checked(length.into());
    }
    let (length, length_bytes) = long_length(packed);
    packed.get(length_bytes..)?.split_at_checked(length)
}

/// A length of several bytes, and their number. If it is damaged, no part is so long.
#[cold]
fn long_length(packed: &[u8]) -> (usize, usize) {
    let mut rest = packed;
    let length = decode_varint(&mut rest).ok().and_then(|length| usize::try_from(length).ok());
    (length.unwrap_or(usize::MAX), packed.len() - rest.len())
}

/// The result of a search: the index of a row and the offsets of its value, or else the index at which to insert it.
type Found = Result<(usize, std::ops::Range<usize>), usize>;

impl PackedRows {
    /// The rows that [`encoded`](Self::encoded) has returned.
    pub(crate) fn new(stored: Bytes) -> Self {
        Self { stored, ..Self::default() }
    }

    /// Checks that the rows decode and are in order, and that `id_of` has an id for the table of each.
    ///
    /// # Errors
    /// When they are damaged.
    pub(crate) fn check(&self, id_of: impl Fn(u8) -> Option<RowId>) -> Result<(), StoreError> {
        let (mut rest, mut before) = (self.bytes(), None);
        while !rest.is_empty() {
            let row = take_row(rest).filter(|(key, ..)| before < Some(*key) && id_of(key.table).is_some());
            let (key, _, after) = row.ok_or(DAMAGED)?;
            (rest, before) = (after, Some(key));
        }
        Ok(())
    }

    /// The rows as they are inside a header.
    pub(crate) fn encoded(&self) -> Borrowed<'_> {
        Borrowed::from(&self.stored).part(self.bytes())
    }

    #[inline]
    pub(crate) fn count(&self) -> Result<usize, StoreError> {
        self.index().map(<[_]>::len)
    }

    #[inline]
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Borrowed<'_>>, StoreError> {
        let Ok((_, value)) = self.find(Key::of(key))? else { return Ok(None) };
        Ok(self.bytes().get(value).map(|value| self.encoded().part(value)))
    }

    /// Puts a row with a value of this size. The caller writes the value into the result.
    #[inline(always)]
    pub(crate) fn put(&mut self, key: &[u8], value_bytes: usize) -> Result<&mut [u8], StoreError> {
        let key = Key::of(key);
        let end = match self.find(key)? {
            // Most cells are written again with nothing but another time.
            Ok((_, stored)) if stored.len() == value_bytes => stored.end,
            Ok((at, _)) => self.splice(at..at + 1, Some((key, value_bytes))),
            Err(at) => self.splice(at..at, Some((key, value_bytes))),
        };
        let changed = self.changed.get_or_insert_with(|| self.stored.to_vec());
        changed.get_mut(end - value_bytes..end).ok_or(DAMAGED)
    }

    pub(crate) fn delete(&mut self, key: &[u8]) -> Result<(), StoreError> {
        if let Ok((at, _)) = self.find(Key::of(key))? {
            self.splice(at..at + 1, None);
        }
        Ok(())
    }

    /// Visits the rows of a range, with their whole keys.
    ///
    /// # Errors
    /// When a row is damaged or has no id, or when the visitor returns an error.
    pub(crate) fn scan(
        &self,
        range: &Range,
        id_of: impl Fn(u8) -> Option<RowId>,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        let (Ok((first, _)) | Err(first)) = self.find(Key::of(bound_key(&range.start).unwrap_or_default()))?;
        let mut rest = self.bytes().get(self.start(first)..).unwrap_or_default();
        while let Some((Key { table, suffix }, value, after)) = take_row(rest) {
            rest = after;
            let key = [&row_key::table_of(table, id_of(table).ok_or(DAMAGED)?), suffix].concat();
            if matches!(&range.start, Bound::Excluded(start) if *start == key) {
                continue;
            }
            if !is_before(&key, range.bounds().1)
                || visit(key.into(), self.encoded().part(value).to_bytes())?.is_break()
            {
                break;
            }
        }
        Ok(())
    }

    #[inline]
    fn bytes(&self) -> &[u8] {
        self.changed.as_deref().unwrap_or(&self.stored)
    }

    #[inline]
    fn index(&self) -> Result<&[Entry], StoreError> {
        match self.index.get() {
            Some(index) => Ok(index),
            None => self.make_index(),
        }
    }

    #[inline(never)]
    fn make_index(&self) -> Result<&[Entry], StoreError> {
        let bytes = self.bytes();
        let mut index = Vec::with_capacity(FIRST_ENTRIES_MAX.min(1 + bytes.len() / ROW_BYTES));
        let mut rest = bytes;
        while !rest.is_empty() {
            let Some((key, _, after)) = take_row(rest) else { return Err(DAMAGED) };
            index.push(Entry { head: key.head(), start: bytes.len() - rest.len() });
            rest = after;
        }
        Ok(self.index.get_or_init(|| index))
    }

    /// The offset of the row at an index, or else the end.
    #[inline]
    fn start(&self, at: usize) -> usize {
        self.index.get().and_then(|index| index.get(at)).map_or_else(|| self.bytes().len(), |entry| entry.start)
    }

    #[inline(always)]
    fn find(&self, key: Key<'_>) -> Result<Found, StoreError> {
        let (index, bytes, head) = (self.index()?, self.bytes(), key.head());
        let (mut from, mut candidates) = (0, index);
        while let (before, [entry, after @ ..]) = candidates.split_at(candidates.len() / 2) {
            let mut is_after = entry.head < head;
            if entry.head == head {
                let Some((other, rest)) = bytes.get(entry.start..).and_then(take_key) else { return Err(DAMAGED) };
                let order = other.suffix.cmp(key.suffix);
                if order.is_eq() {
                    let Some((value, rest)) = take_part(rest) else { return Err(DAMAGED) };
                    let end = bytes.len() - rest.len();
                    return Ok(Ok((from + before.len(), end - value.len()..end)));
                }
                is_after = order.is_lt();
            }
            (from, candidates) = if is_after { (from + before.len() + 1, after) } else { (from, before) };
        }
        Ok(Err(from))
    }

    /// Replaces the rows at some indexes by at most one other, with a value of so many zeros. Returns the offset of the
    /// next row.
    #[expect(clippy::indexing_slicing, reason = "the offsets are those of the rows")]
    #[inline(never)]
    fn splice(&mut self, replaced: std::ops::Range<usize>, row: Option<(Key<'_>, usize)>) -> usize {
        let part_bytes = |length: usize| length_delimiter_len(length) + length;
        let (start, end) = (self.start(replaced.start), self.start(replaced.end));
        let new_end = start + row.map_or(0, |(key, length)| 1 + part_bytes(key.suffix.len()) + part_bytes(length));
        let before = self.bytes();
        let mut bytes = Vec::with_capacity(new_end + before.len() - end);
        bytes.extend_from_slice(&before[..start]);
        if let Some((key, value_bytes)) = row {
            bytes.push(key.table);
            encode_varint(key.suffix.len() as u64, &mut bytes);
            bytes.extend_from_slice(key.suffix);
            encode_varint(value_bytes as u64, &mut bytes);
            bytes.resize(new_end, 0);
        }
        bytes.extend_from_slice(&before[end..]);
        self.changed = Some(bytes);
        if let Some(index) = self.index.get_mut() {
            index[replaced.end..].iter_mut().for_each(|entry| entry.start = entry.start - end + new_end);
            index.splice(replaced, row.map(|(key, _)| Entry { head: key.head(), start }));
        }
        new_end
    }
}

impl PartialEq for PackedRows {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for PackedRows {}

/// The rows of the cells among packed rows, which come first.
pub(crate) struct PackedCells {
    encoded: Bytes,
    /// The offset of the next row.
    start: usize,
}

impl PackedCells {
    pub(crate) fn new(rows: &PackedRows) -> Self {
        Self { encoded: rows.encoded().to_bytes(), start: 0 }
    }

    /// Lends the next rows to a visitor, until it breaks. It gets the keys without their tables and ids.
    #[inline]
    pub(crate) fn visit(&mut self, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        let encoded = Borrowed::from(&self.encoded);
        while let Some(rest @ [row_key::CELLS, ..]) = encoded.bytes().get(self.start..) {
            let Some((key, value, after)) = take_row(rest) else { return Err(DAMAGED) };
            self.start = encoded.len() - after.len();
            if visit(encoded.part(key.suffix), encoded.part(value))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use proptest::test_runner::FileFailurePersistence::Direct;

    use super::*;

    const ID: RowId = RowId([7; 16]);

    fn key(suffix: &[u8]) -> Bytes {
        [b"c", &ID.0[..], suffix].concat().into()
    }

    fn rows() -> PackedRows {
        let mut rows = PackedRows::default();
        for (suffix, value) in [(&b"b"[..], "2"), (b"", ""), (b"a", "1"), (&[0xff; 200], "3"), (b"b", "4")] {
            rows.put(&key(suffix), value.len()).unwrap().copy_from_slice(value.as_bytes());
        }
        rows
    }

    fn encoded() -> Bytes {
        rows().encoded().to_bytes()
    }

    fn checked(encoded: Bytes, id: Option<RowId>) -> Result<PackedRows, StoreError> {
        let rows = PackedRows::new(encoded);
        rows.check(|_| id).map(|()| rows)
    }

    fn scanned(rows: &PackedRows, range: Range) -> Vec<(Bytes, Bytes)> {
        let mut seen = Vec::new();
        let mut visit = |key, value| {
            seen.push((key, value));
            Ok(ControlFlow::Continue(()))
        };
        rows.scan(&range, |_| Some(ID), &mut visit).unwrap();
        seen
    }

    fn keys(rows: &PackedRows, range: Range) -> Vec<Bytes> {
        scanned(rows, range).into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn rows_come_back_in_the_order_of_their_keys() {
        let decoded = checked(encoded(), Some(ID)).unwrap();
        assert_eq!(decoded, rows());
        assert_eq!(decoded.get(&key(b"b")).unwrap().as_deref(), Some(&b"4"[..]));
        assert!(decoded.get(&key(b"c")).unwrap().is_none());
        assert_eq!(keys(&decoded, Range::all()), [key(b""), key(b"a"), key(b"b"), key(&[0xff; 200])]);
    }

    #[test]
    fn a_cut_or_strange_encoding_is_damage_and_no_panic() {
        for end in 1..encoded().len() {
            let cut = PackedRows::new(encoded().slice(..end));
            let visited = PackedCells::new(&cut).visit(|_, _| Ok(ControlFlow::Continue(())));
            assert_eq!((visited.is_ok(), cut.check(|_| Some(ID)).is_ok()), (cut.count().is_ok(), cut.count().is_ok()));
            if let Ok(fewer) = cut.count() {
                // If the cut is between two rows, only the length in the header shows it.
                assert!(fewer < rows().count().unwrap());
            }
        }
        assert!(checked(encoded(), None).is_err());
        let twice = [&encoded()[..], &encoded()[..]].concat();
        assert!(checked(twice.into(), Some(ID)).is_err());
    }

    #[test]
    fn scans_keep_to_their_range() {
        assert_eq!(keys(&rows(), Range::prefix(&key(b"b"))), [key(b"b")]);
        assert_eq!(keys(&rows(), Range::prefix(&key(b"")).after(&key(b"a"))), [key(b"b"), key(&[0xff; 200])]);
    }

    /// Keys that are short or long, and differ early or late.
    fn suffix() -> impl Strategy<Value = Vec<u8>> {
        (prop_oneof![Just(0), Just(6), Just(126)], vec(0..2_u8, 0..3))
            .prop_map(|(same, end)| [vec![0; same], end].concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_failure_persistence(Direct("tests/vectors/packed_rows.proptest")))]

        /// Values grow and shrink across the sizes at which their lengths take another byte.
        #[test]
        fn spliced_rows_are_those_of_a_map(steps in vec((suffix(), option::of(0..300_usize), any::<bool>()), 0..40)) {
            let (mut rows, mut model) = (PackedRows::default(), BTreeMap::new());
            for (number, (suffix, length, is_stored)) in steps.into_iter().enumerate() {
                if let Some(length) = length {
                    rows.put(&key(&suffix), length).unwrap().fill(number as u8);
                    model.insert(key(&suffix), Bytes::from(vec![number as u8; length]));
                } else {
                    rows.delete(&key(&suffix)).unwrap();
                    model.remove(&key(&suffix));
                }
                if is_stored {
                    rows = checked(rows.encoded().to_bytes(), Some(ID)).unwrap();
                }
                prop_assert_eq!(rows.count().unwrap(), model.len());
                prop_assert_eq!(scanned(&rows, Range::all()), Vec::from_iter(model.clone()));
                for (key, value) in &model {
                    prop_assert_eq!(&rows.get(key).unwrap().unwrap().to_bytes(), value);
                }
            }
        }
    }
}
