//! A bulk has very many rows that are written together. They are in one piece of memory, in the order of their keys.
//!
//! The writer builds the bulk without a lock. Then it is added to the memtable in one step. It needs less memory than
//! single rows, because rows share the common beginnings of long keys. The *base* is an earlier row that is stored
//! completely, and later rows refer to its beginning.

use std::cmp::Ordering;
use std::mem;
use std::ops::Bound;

use bytes::Bytes;
use lsm_tree::table::filter::standard_bloom::{Builder as Filter, StandardBloomFilterReader as FilterReader};

use super::blocks::pinned_bytes;

/// A row that shares fewer bytes with a base is stored completely. So a reader gets it without a copy.
const SHARED_BYTES_MIN: usize = 64;
/// Shorter rows need no base.
const WHOLE_BYTES_MIN: usize = 96;
/// Values never share their first bytes, which are the version and the length of the row's whole key.
const VALUE_HEAD_BYTES: usize = 5;
/// A larger buffer grows in fixed steps, because its unused capacity counts towards the memory limit of the process.
const DOUBLED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// This replaces the length of the value if the row is deleted.
const DELETED: u32 = u32::MAX;
/// The filter then lets about 2% of the absent keys pass.
const FILTER_BITS_PER_KEY: f32 = 8.0;

/// Rows in the order of their keys. Each key appears once.
pub(crate) struct Bulk {
    rows: Rows,
    bytes: Bytes,
    /// The first and the last key. Most look-ups are for keys outside this range.
    ends: Option<(Bytes, Bytes)>,
    /// A Bloom filter of the keys. The bulks of one map overlap, and a lookup would otherwise search each of them.
    filter: Vec<u8>,
    pub(crate) counts: Counts,
}

/// The content of a bulk in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// The number of rows with values.
    pub(crate) put: usize,
    /// The size of their keys and values, in bytes.
    pub(crate) put_bytes: usize,
    /// The number of deleted rows.
    pub(crate) deleted: usize,
    /// The size of their keys, in bytes.
    pub(crate) deleted_bytes: usize,
    /// The [index memory](pinned_bytes) of the rows with values, after a flush.
    pub(crate) pinned_bytes: usize,
}

/// Collects the rows of a bulk in any order. If a key comes several times, the last row is valid.
#[derive(Default)]
pub(crate) struct BulkBuilder {
    rows: Rows,
    bytes: Vec<u8>,
    /// The size of the rows since the last base, in bytes.
    since_base_bytes: usize,
    is_unsorted: bool,
}

#[derive(Default)]
struct Rows {
    slots: Vec<Slot>,
    bases: Vec<Base>,
}

/// The place of a row: the number of bytes that it shares with its base, and the offset of its own bytes. The bytes of
/// the key come first.
#[derive(Clone, Copy)]
struct Slot {
    at: usize,
    base: u32,
    key_shared: u32,
    key_own: u32,
    value_shared: u32,
    value_own: u32,
}

/// A row that is stored completely. Other rows may share its beginning.
#[derive(Clone, Copy)]
struct Base {
    at: usize,
    key_bytes: usize,
    value_bytes: usize,
}

impl Base {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.at..][..self.key_bytes]
    }

    fn value<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.at + self.key_bytes..][..self.value_bytes]
    }
}

impl Rows {
    /// The key of a row in two parts: the shared bytes, and its own.
    fn key<'a>(&self, slot: &Slot, bytes: &'a [u8]) -> [&'a [u8]; 2] {
        let own = &bytes[slot.at..][..slot.key_own as usize];
        match slot.key_shared as usize {
            0 => [&[], own],
            shared => [&self.bases[slot.base as usize].key(bytes)[..shared], own],
        }
    }

    fn compare(&self, a: &Slot, b: &Slot, bytes: &[u8]) -> Ordering {
        // If two rows have the same base, they also share these bytes with each other.
        let common = if a.base == b.base { a.key_shared.min(b.key_shared) as usize } else { 0 };
        let rest = |slot| {
            let [shared, own] = self.key(slot, bytes);
            [&shared[common..], own]
        };
        compare(rest(a), rest(b))
    }
}

/// Compares keys that consist of two parts.
fn compare(a: [&[u8]; 2], b: [&[u8]; 2]) -> Ordering {
    let ([mut a, mut a_rest], [mut b, mut b_rest]) = (a, b);
    loop {
        if a.is_empty() {
            (a, a_rest) = (a_rest, &[]);
        }
        if b.is_empty() {
            (b, b_rest) = (b_rest, &[]);
        }
        let count = a.len().min(b.len());
        if count == 0 {
            return a.len().cmp(&b.len());
        }
        match a[..count].cmp(&b[..count]) {
            Ordering::Equal => (a, b) = (&a[count..], &b[count..]),
            different => return different,
        }
    }
}

fn common_bytes(a: &[u8], b: &[u8]) -> usize {
    const CHUNK_BYTES: usize = 256;
    let chunks = a.as_chunks::<CHUNK_BYTES>().0.iter().zip(b.as_chunks::<CHUNK_BYTES>().0);
    let equal = CHUNK_BYTES * chunks.take_while(|(a, b)| a == b).count();
    let common = equal + a[equal..].iter().zip(&b[equal..]).take_while(|(a, b)| a == b).count();
    if common < SHARED_BYTES_MIN { 0 } else { common }
}

impl BulkBuilder {
    /// Puts or deletes a row.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        let whole_bytes = key.len() + value.map_or(0, <[u8]>::len);
        let base = self.rows.bases.last().copied().filter(|_| whole_bytes >= WHOLE_BYTES_MIN);
        let head_bytes = value.map_or(0, |value| value.len().min(VALUE_HEAD_BYTES));
        let (mut key_shared, mut value_shared) = (0, 0);
        if let Some(base) = base
            && self.since_base_bytes < base.key_bytes + base.value_bytes
        {
            key_shared = common_bytes(base.key(&self.bytes), key);
            if let (Some(value), Some(like)) = (value, base.value(&self.bytes).get(VALUE_HEAD_BYTES..)) {
                value_shared = common_bytes(like, &value[head_bytes..]);
            }
        } else if whole_bytes >= WHOLE_BYTES_MIN {
            // A base costs memory. So there is a new one only after the other rows have used as much memory.
            self.rows.bases.push(Base {
                at: self.bytes.len(),
                key_bytes: key.len(),
                value_bytes: whole_bytes - key.len(),
            });
            self.since_base_bytes = 0;
        }
        let at = self.bytes.len();
        if at >= DOUBLED_BYTES_MAX && self.bytes.capacity() < at + whole_bytes {
            self.bytes.reserve_exact(whole_bytes.max(DOUBLED_BYTES_MAX / 2));
        }
        self.bytes.extend_from_slice(&key[key_shared..]);
        if let Some(value) = value {
            self.bytes.extend_from_slice(&value[..head_bytes]);
            self.bytes.extend_from_slice(&value[head_bytes + value_shared..]);
        }
        if self.rows.bases.last().is_none_or(|base| base.at != at) {
            self.since_base_bytes += self.bytes.len() - at;
        }
        // The numbers fit. Keys are cut at some thousands of bytes, and a request has less than two gigabytes.
        let slot = Slot {
            at,
            base: self.rows.bases.len().saturating_sub(1) as u32,
            key_shared: key_shared as u32,
            key_own: (key.len() - key_shared) as u32,
            value_shared: value_shared as u32,
            value_own: value.map_or(DELETED, |value| (value.len() - value_shared) as u32),
        };
        if let Some(before) = self.rows.slots.last() {
            self.is_unsorted |= self.rows.compare(before, &slot, &self.bytes).is_ge();
        }
        self.rows.slots.push(slot);
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The finished bulk.
    pub(crate) fn finish(self) -> Bulk {
        let Self { mut rows, mut bytes, is_unsorted, .. } = self;
        if is_unsorted {
            let mut slots = mem::take(&mut rows.slots);
            slots.sort_by(|a, b| rows.compare(a, b, &bytes));
            // Of several rows with the same key, the last one is valid. `dedup_by` keeps the first one, so the order is
            // reversed.
            slots.reverse();
            slots.dedup_by(|a, b| rows.compare(a, b, &bytes).is_eq());
            slots.reverse();
            rows.slots = slots;
        }
        rows.slots.shrink_to_fit();
        bytes.shrink_to_fit();
        let mut bulk = Bulk { rows, bytes: bytes.into(), ends: None, filter: Vec::new(), counts: Counts::default() };
        bulk.ends = bulk.key(0).zip(bulk.key(bulk.len().saturating_sub(1)));
        let (mut filter, mut key) = (Filter::with_bpk(bulk.len().max(1), FILTER_BITS_PER_KEY), Vec::new());
        for slot in &bulk.rows.slots {
            let [shared, own] = bulk.rows.key(slot, &bulk.bytes);
            shared.clone_into(&mut key);
            key.extend_from_slice(own);
            filter.set_with_hash(Filter::get_hash(&key));
            match slot.value_own {
                DELETED => {
                    bulk.counts.deleted += 1;
                    bulk.counts.deleted_bytes += shared.len() + own.len();
                }
                value_own => {
                    bulk.counts.put += 1;
                    bulk.counts.pinned_bytes += pinned_bytes(shared.len() + own.len());
                    bulk.counts.put_bytes += shared.len() + own.len() + (value_own + slot.value_shared) as usize;
                }
            }
        }
        bulk.filter = filter.build();
        bulk
    }
}

impl Bulk {
    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows.slots.len()
    }

    /// The memory of the bulk, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>()
            + self.bytes.len()
            + self.filter.capacity()
            + self.rows.slots.capacity() * size_of::<Slot>()
            + self.rows.bases.capacity() * size_of::<Base>()
    }

    /// Whether the bulk has no rows in a range.
    pub(crate) fn is_apart(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
        let Some((first, last)) = &self.ends else { return true };
        let ends_before = match start {
            Bound::Unbounded => false,
            Bound::Included(start) => last[..] < *start,
            Bound::Excluded(start) => last[..] <= *start,
        };
        let begins_behind = match end {
            Bound::Unbounded => false,
            Bound::Included(end) => first[..] > *end,
            Bound::Excluded(end) => first[..] >= *end,
        };
        ends_before || begins_behind
    }

    /// Whether this bulk has every key of another. The time for this depends only on the size of this bulk.
    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        let mut own = self.rows.slots.iter().map(|slot| self.rows.key(slot, &self.bytes));
        let mut is_next =
            |key| own.by_ref().map(|own| compare(own, key)).find(|order| order.is_ge()) == Some(Ordering::Equal);
        let is_inside =
            matches!((&self.ends, &other.ends), (Some(own), Some(other)) if own.0 <= other.0 && other.1 <= own.1);
        is_inside && other.rows.slots.iter().all(|slot| is_next(other.rows.key(slot, &other.bytes)))
    }

    /// The value of a row in this bulk. The inner `None` means that the row is deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        if self.is_apart(Bound::Included(key), Bound::Included(key))
            || FilterReader::new(&self.filter).is_ok_and(|filter| !filter.contains_hash(Filter::get_hash(key)))
        {
            return None;
        }
        let compare = |slot: &Slot| compare(self.rows.key(slot, &self.bytes), [key, &[]]);
        self.rows.slots.binary_search_by(compare).ok().map(|at| self.value(at))
    }

    /// The index of the first row in a range.
    pub(crate) fn position(&self, start: Bound<&[u8]>) -> usize {
        self.rows.slots.partition_point(|slot| {
            let compare = |start| compare(self.rows.key(slot, &self.bytes), [start, &[]]);
            match start {
                Bound::Unbounded => false,
                Bound::Included(start) => compare(start).is_lt(),
                Bound::Excluded(start) => compare(start).is_le(),
            }
        })
    }

    /// The key of the row at an index.
    pub(crate) fn key(&self, at: usize) -> Option<Bytes> {
        Some(match self.key_parts(at)? {
            [[], own] => self.bytes.slice_ref(own),
            parts => parts.concat().into(),
        })
    }

    /// The same key in two parts.
    pub(super) fn key_parts(&self, at: usize) -> Option<[&[u8]; 2]> {
        self.rows.slots.get(at).map(|slot| self.rows.key(slot, &self.bytes))
    }

    /// The value of the row at an index, unless the row is deleted.
    pub(crate) fn value(&self, at: usize) -> Option<Bytes> {
        let slot = self.rows.slots.get(at).filter(|slot| slot.value_own != DELETED)?;
        let own = &self.bytes[slot.at + slot.key_own as usize..][..slot.value_own as usize];
        Some(match slot.value_shared as usize {
            0 => self.bytes.slice_ref(own),
            shared => {
                let (head, rest) = own.split_at(VALUE_HEAD_BYTES);
                let like = self.rows.bases[slot.base as usize].value(&self.bytes);
                [head, &like[VALUE_HEAD_BYTES..][..shared], rest].concat().into()
            }
        })
    }

    /// All rows.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        (0..self.len()).filter_map(|at| Some((self.key(at)?, self.value(at))))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::RangeBounds;

    use proptest::prelude::*;

    use super::*;

    /// Keys and values. Many have the same beginning, and some keys appear twice.
    fn rows() -> impl Strategy<Value = Vec<(Vec<u8>, Option<Vec<u8>>)>> {
        let bytes = |lengths: std::ops::Range<usize>| {
            let tail = proptest::collection::vec(0..3_u8, 0..4);
            (lengths, 0..3_u8, tail).prop_map(|(length, fill, tail)| [vec![fill; length], tail].concat())
        };
        let key = prop_oneof![bytes(0..4), bytes(60..70), bytes(200..203)];
        let value = proptest::option::of(prop_oneof![bytes(0..8), bytes(66..72), bytes(200..203)]);
        proptest::collection::vec((key, value), 0..60)
    }

    fn bulk(rows: &[(Vec<u8>, Option<Vec<u8>>)]) -> Bulk {
        let mut builder = BulkBuilder::default();
        rows.iter().for_each(|(key, value)| builder.push(key, value.as_deref()));
        builder.finish()
    }

    proptest! {
        #[test]
        fn rows_come_back_in_order_and_the_last_of_each_key(rows in rows(), asked in rows()) {
            let bulk = bulk(&rows);
            let expected: BTreeMap<_, _> = rows.into_iter().collect();
            let whole = |(key, value): (&Vec<u8>, &Option<Vec<u8>>)| {
                (Bytes::from(key.clone()), value.clone().map(Bytes::from))
            };
            prop_assert!(bulk.iter().eq(expected.iter().map(whole)));
            for (key, _) in asked.iter().map(|(key, value)| (key, value)).chain(&expected) {
                let value = expected.get(key).map(|value| value.clone().map(Bytes::from));
                prop_assert_eq!(bulk.get(key), value);
                let first = |start: Bound<&[u8]>| bulk.key(bulk.position(start));
                let expected_first = |start: Bound<&[u8]>| {
                    expected.range::<[u8], _>((start, Bound::Unbounded)).next().map(|(key, _)| Bytes::from(key.clone()))
                };
                for end in [Bound::Included(&key[..]), Bound::Excluded(&key[..]), Bound::Unbounded] {
                    for start in [Bound::Included(&[][..]), Bound::Excluded(&[1, 1][..]), Bound::Unbounded] {
                        let is_inside = |key: &Bytes| RangeBounds::<[u8]>::contains(&(start, end), &key[..]);
                        prop_assert!(!(bulk.is_apart(start, end) && bulk.iter().any(|(key, _)| is_inside(&key))));
                    }
                }
                for start in [Bound::Included(&key[..]), Bound::Excluded(&key[..]), Bound::Unbounded] {
                    prop_assert_eq!(first(start), expected_first(start));
                }
            }
            let put = expected.iter().filter_map(|(key, value)| Some(key.len() + value.as_ref()?.len()));
            prop_assert_eq!(bulk.counts.put, put.clone().count());
            prop_assert_eq!(bulk.counts.put_bytes, put.sum::<usize>());
            prop_assert_eq!(bulk.counts.deleted, expected.len() - bulk.counts.put);
        }
    }

    #[test]
    fn what_long_rows_have_in_common_is_held_once() {
        let rows = (0..1000_u32).map(|number| {
            let key = [&[b'c'; 8000][..], &number.to_be_bytes()].concat();
            let value = [&[2][..], &number.to_be_bytes(), &[b'n'; 60_000], &number.to_be_bytes()].concat();
            (key, Some(value))
        });
        let bulk = bulk(&rows.collect::<Vec<(Vec<u8>, _)>>());
        assert!(bulk.size_bytes() < 68_000 + 1000 * 100, "{}", bulk.size_bytes());
        assert_eq!(bulk.counts.put_bytes, 1000 * 68_013);
    }
}
