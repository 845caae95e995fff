//! The encoding of Atomix maps, in the values of their rows and in the commit log.
//!
//! Each key has one row, and other rows refer to it. One of them is at the position of the key's last change. If the
//! key was removed, another one is at the time of its removal. The key's row has this position and this time, so that
//! the other rows can be found when the key changes.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use bytes::{Buf, BufMut, Bytes};

use crate::domain::atomix::{Digest, MapEntry, MapKey, MapName, Numbers, Partition, Partitions};
use crate::store::embedded::row_key::{self, RowKey};
use crate::store::embedded::row_value;
use crate::store::maps::{MapDelta, PartitionState};
use crate::support::receipt::StoreError;

/// The value of a key's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredEntry {
    pub(crate) entry: MapEntry,
    /// The position of the key's last change.
    pub(crate) position: u64,
    /// The time of that change, in milliseconds.
    pub(crate) written_ms: u64,
}

/// Marks a removed key.
const REMOVED: u8 = 1;

impl StoredEntry {
    /// The value of the row with the key `key`.
    pub(crate) fn encode(&self, key: &RowKey) -> Bytes {
        let value = self.entry.value.as_ref();
        // The position, the time, the mark and the digest take 33 bytes.
        let mut out = row_value::begin(Some(key), 33 + value.map_or(0, Bytes::len));
        out.put_u64(self.position);
        out.put_u64(self.written_ms);
        put_entry(&mut out, &self.entry);
        out.into()
    }

    /// Decodes the value of a row without its version.
    pub(crate) fn decode(value: Bytes) -> Result<Self, StoreError> {
        Self::try_decode(value).ok_or(StoreError::Damaged { what: "map entry" })
    }

    fn try_decode(mut value: Bytes) -> Option<Self> {
        let position = value.try_get_u64().ok()?;
        let written_ms = value.try_get_u64().ok()?;
        Some(Self { entry: take_entry(value)?, position, written_ms })
    }
}

/// Appends an entry: a mark, the digest, and the value. The value has no length of its own.
fn put_entry(out: &mut impl BufMut, entry: &MapEntry) {
    out.put_u8(if entry.value.is_none() { REMOVED } else { 0 });
    put_digest(out, entry.digest);
    out.put_slice(entry.value.as_deref().unwrap_or_default());
}

fn take_entry(mut bytes: Bytes) -> Option<MapEntry> {
    let mark = bytes.try_get_u8().ok()?;
    let digest = take_digest(&mut bytes)?;
    let value = match mark {
        0 => Some(bytes),
        REMOVED if bytes.is_empty() => None,
        _ => return None,
    };
    Some(MapEntry { digest, value })
}

fn put_digest(out: &mut impl BufMut, digest: Digest) {
    out.put_u64(digest.term);
    out.put_u64(digest.timestamp);
}

fn take_digest(bytes: &mut Bytes) -> Option<Digest> {
    Some(Digest { term: bytes.try_get_u64().ok()?, timestamp: bytes.try_get_u64().ok()? })
}

/// The value of a row that refers to a key. It is the whole key of that key's row.
pub(crate) fn encode_pointer(whole: &Bytes) -> Bytes {
    let mut out = row_value::begin(None, whole.len());
    out.put_slice(whole);
    out.into()
}

/// The key that a row refers to.
pub(crate) fn decode_pointer(value: Bytes) -> Result<MapKey, StoreError> {
    row_key::parse_map_entry(&row_value::content(value)?)
}

/// The value of a partition's row.
pub(crate) fn encode_state(state: &PartitionState) -> Bytes {
    // All fields together take 45 bytes.
    let mut out = row_value::begin(None, 45);
    out.put_u32(state.partitions.count());
    put_numbers(&mut out, &state.numbers);
    out.put_u64(state.keys);
    out.into()
}

/// Decodes a partition's row.
pub(crate) fn decode_state(row: &Bytes, value: Bytes) -> Result<PartitionState, StoreError> {
    let partition = row_key::parse_map_numbers(row)?;
    let (_, mut value) = row_value::open(row, value)?;
    let mut decode = || {
        let partitions = take_partitions(&mut value)?;
        let numbers = take_numbers(&mut value)?;
        let keys = value.try_get_u64().ok()?;
        value.is_empty().then_some(PartitionState { partition, partitions, numbers, keys })
    };
    decode().ok_or(StoreError::Damaged { what: "map numbers" })
}

fn put_numbers(out: &mut impl BufMut, numbers: &Numbers) {
    let Numbers { term, timestamp, follows, fence, position } = *numbers;
    [term, timestamp, fence, position].into_iter().for_each(|number| out.put_u64(number));
    out.put_u8(u8::from(follows));
}

fn take_numbers(bytes: &mut Bytes) -> Option<Numbers> {
    let mut number = || bytes.try_get_u64().ok();
    let (term, timestamp, fence, position) = (number()?, number()?, number()?, number()?);
    let follows = match bytes.try_get_u8().ok()? {
        0 => false,
        1 => true,
        _ => return None,
    };
    Some(Numbers { term, timestamp, follows, fence, position })
}

fn take_partitions(bytes: &mut Bytes) -> Option<Partitions> {
    bytes.try_get_u32().ok()?.try_into().ok().map(Partitions::new)
}

/// Appends a delta to an entry of the commit log. Each part of variable length follows its length in four bytes.
///
/// # Errors
/// When a part is too long.
pub(crate) fn encode_delta(delta: &MapDelta, out: &mut impl BufMut) -> Result<(), StoreError> {
    out.put_u32(delta.partition.number());
    out.put_u32(delta.partitions.count());
    put_numbers(out, &delta.numbers);
    out.put_u64(delta.written_ms);
    put_length(out, delta.entries.len())?;
    for (key, entry) in &delta.entries {
        put_key(out, key)?;
        // The mark and the digest take 17 bytes.
        put_length(out, 17 + entry.value.as_ref().map_or(0, Bytes::len))?;
        put_entry(out, entry);
    }
    put_length(out, delta.forgotten.len())?;
    for (key, digest) in &delta.forgotten {
        put_key(out, key)?;
        put_digest(out, *digest);
    }
    Ok(())
}

/// Decodes what [`encode_delta`] wrote.
pub(crate) fn decode_delta(bytes: Bytes) -> Result<MapDelta, StoreError> {
    try_decode_delta(bytes).ok_or(StoreError::Damaged { what: "map delta" })
}

fn try_decode_delta(mut bytes: Bytes) -> Option<MapDelta> {
    let partition = Partition::of_number(bytes.try_get_u32().ok()?)?;
    let partitions = take_partitions(&mut bytes)?;
    let numbers = take_numbers(&mut bytes)?;
    let written_ms = bytes.try_get_u64().ok()?;
    let (mut entries, mut forgotten) = (Vec::new(), Vec::new());
    // The vectors grow with the bytes that exist. So a damaged count cannot use much memory.
    for _ in 0..bytes.try_get_u32().ok()? {
        let key = take_key(&mut bytes)?;
        entries.push((key, take_entry(take_bytes(&mut bytes)?)?));
    }
    for _ in 0..bytes.try_get_u32().ok()? {
        let key = take_key(&mut bytes)?;
        forgotten.push((key, take_digest(&mut bytes)?));
    }
    bytes.is_empty().then_some(MapDelta { partition, partitions, numbers, written_ms, entries, forgotten })
}

fn put_key(out: &mut impl BufMut, key: &MapKey) -> Result<(), StoreError> {
    for part in key.map.parts().into_iter().chain([&key.key]) {
        put_length(out, part.len())?;
        out.put_slice(part);
    }
    Ok(())
}

fn take_key(bytes: &mut Bytes) -> Option<MapKey> {
    let map = MapName {
        protocol_namespace: take_bytes(bytes)?,
        protocol_name: take_bytes(bytes)?,
        primitive_namespace: take_bytes(bytes)?,
        primitive_name: take_bytes(bytes)?,
    };
    Some(MapKey { map, key: take_bytes(bytes)? })
}

fn put_length(out: &mut impl BufMut, length: usize) -> Result<(), StoreError> {
    let too_large = StoreError::TooLarge { size_bytes_max: u32::MAX as usize };
    out.put_u32(u32::try_from(length).map_err(|_| too_large)?);
    Ok(())
}

fn take_bytes(bytes: &mut Bytes) -> Option<Bytes> {
    let length = bytes.try_get_u32().ok()? as usize;
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(any::<u8>(), 0..5).prop_map(Bytes::from)
    }

    fn digest() -> impl Strategy<Value = Digest> {
        any::<(u64, u64)>().prop_map(|(term, timestamp)| Digest { term, timestamp })
    }

    fn key() -> impl Strategy<Value = MapKey> {
        (bytes(), bytes(), bytes(), bytes(), bytes()).prop_map(|(a, b, c, d, key)| MapKey {
            map: MapName { protocol_namespace: a, protocol_name: b, primitive_namespace: c, primitive_name: d },
            key,
        })
    }

    fn entry() -> impl Strategy<Value = MapEntry> {
        (digest(), proptest::option::of(bytes())).prop_map(|(digest, value)| MapEntry { digest, value })
    }

    fn numbers() -> impl Strategy<Value = Numbers> {
        any::<(u64, u64, bool, u64, u64)>().prop_map(|(term, timestamp, follows, fence, position)| Numbers {
            term,
            timestamp,
            follows,
            fence,
            position,
        })
    }

    fn delta() -> impl Strategy<Value = MapDelta> {
        let entries = proptest::collection::vec((key(), entry()), 0..4);
        let forgotten = proptest::collection::vec((key(), digest()), 0..4);
        (1_u32.., 1_u32.., numbers(), any::<u64>(), entries, forgotten).prop_map(
            |(partition, partitions, numbers, written_ms, entries, forgotten)| MapDelta {
                partition: Partition::of_number(partition).unwrap(),
                partitions: Partitions::new(partitions.try_into().unwrap()),
                numbers,
                written_ms,
                entries,
                forgotten,
            },
        )
    }

    proptest! {
        #[test]
        fn stored_entries_come_back(entry in entry(), key in key(), position: u64, written_ms: u64) {
            let row = row_key::map_entry(Partition::of_number(1).unwrap(), &key);
            let stored = StoredEntry { entry, position, written_ms };
            let (_, value) = row_value::open(&row.row, stored.encode(&row)).unwrap();
            prop_assert!((0..33).all(|end| StoredEntry::decode(value.slice(..end)).is_err()));
            prop_assert_eq!(StoredEntry::decode(value).unwrap(), stored);
        }

        #[test]
        fn partition_states_come_back(numbers in numbers(), partitions in 1_u32.., keys: u64) {
            let partition = Partition::of_number(9).unwrap();
            let partitions = Partitions::new(partitions.try_into().unwrap());
            let state = PartitionState { partition, partitions, numbers, keys };
            let (row, value) = (row_key::map_numbers(partition), encode_state(&state));
            prop_assert!((0..value.len()).all(|end| decode_state(&row, value.slice(..end)).is_err()));
            prop_assert_eq!(decode_state(&row, value).unwrap(), state);
        }

        #[test]
        fn deltas_come_back_and_cut_short_they_are_damage(delta in delta()) {
            let mut out = BytesMut::new();
            encode_delta(&delta, &mut out).unwrap();
            let bytes = out.freeze();
            prop_assert!((0..bytes.len()).all(|end| decode_delta(bytes.slice(..end)).is_err()));
            prop_assert_eq!(decode_delta(bytes).unwrap(), delta);
        }

        #[test]
        fn garbage_is_no_delta(garbage in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert_eq!(decode_delta(garbage.into()), Err(StoreError::Damaged { what: "map delta" }));
        }
    }

    #[test]
    fn a_length_that_does_not_fit_is_refused() {
        let mut out = BytesMut::new();
        put_length(&mut out, u32::MAX as usize).unwrap();
        let too_large = StoreError::TooLarge { size_bytes_max: u32::MAX as usize };
        assert_eq!(put_length(&mut out, u32::MAX as usize + 1), Err(too_large));
        assert_eq!(out.len(), 4);
    }
}
