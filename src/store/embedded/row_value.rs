//! The encoding of row values. Each value begins with a byte for its version, so that later releases can read it.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::row_key;
use super::row_key::{CellRow, RowId, RowKey};
use super::tree::pieces;
use super::tree::view::View;
use crate::domain::cell::Cell;
use crate::domain::cell::Path;
use crate::domain::dot::{Dot, Time};
use crate::domain::idempotency::UsedKey;
use crate::store::encoding::payload::{decode_payload, encode_payload, payload_bytes};
use crate::support::receipt::StoreError;
use crate::support::wall_clock;

/// The value follows.
const VERSION: u8 = 1;
/// The key of the row was cut. The whole key follows, and then the value.
const VERSION_WITH_KEY: u8 = 2;
/// The row is the header of an object, and a replay has left out a write to this object. The former value follows.
const VERSION_LACKING: u8 = 3;

/// Begins a value with its version, and with the whole key if it was cut.
#[inline]
pub(super) fn begin(key: Option<&RowKey>, reserve: usize) -> Vec<u8> {
    let whole = key.and_then(|key| key.whole.as_ref());
    let mut out = Vec::with_capacity(1 + reserve + whole.map_or(0, |whole| 4 + whole.len()));
    match whole {
        None => out.put_u8(VERSION),
        Some(whole) => {
            #[expect(clippy::expect_used, reason = "the log takes no entry whose keys are so long")]
            let length = u32::try_from(whole.len()).expect("a key has a length of four bytes");
            out.put_u8(VERSION_WITH_KEY);
            out.put_u32(length);
            out.put_slice(whole);
        }
    }
    out
}

/// The whole key of a row, and its value without the version.
///
/// # Errors
/// When the value is damaged, or when its object lacks a write.
pub(super) fn open(row: &Bytes, value: Bytes) -> Result<(Bytes, Bytes), StoreError> {
    let whole = split(&value)?.0.map_or_else(|| row.clone(), |whole| value.slice_ref(whole));
    Ok((whole, content(value)?))
}

/// The key with which a row was written.
pub(super) fn key_of(row: Bytes, value: &[u8]) -> Result<RowKey, StoreError> {
    Ok(RowKey { row, whole: split(value)?.0.map(Bytes::copy_from_slice) })
}

/// The value of a row without the version, for a caller that knows the key. This is cheaper, since it copies no key.
#[inline]
pub(super) fn content(mut value: Bytes) -> Result<Bytes, StoreError> {
    value.advance(value.len() - split(&value)?.1.len());
    Ok(value)
}

/// The whole key in a value, if the key of its row was cut, and the rest of the value.
#[inline(always)]
pub(super) fn split(value: &[u8]) -> Result<(Option<&[u8]>, &[u8]), StoreError> {
    const DAMAGED: StoreError = StoreError::Damaged { what: "row version" };
    match value {
        [VERSION, rest @ ..] => Ok((None, rest)),
        [VERSION_WITH_KEY, rest @ ..] => {
            let (&length, rest) = rest.split_first_chunk().ok_or(DAMAGED)?;
            let (whole, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize).ok_or(DAMAGED)?;
            Ok((Some(whole), rest))
        }
        [VERSION_LACKING, ..] => Err(StoreError::Damaged { what: LACKING }),
        [pieces::MARK, ..] => Err(StoreError::Damaged { what: "part of a large value is missing" }),
        _ => Err(DAMAGED),
    }
}

/// The text of the error for an object that lacks a write.
const LACKING: &str = "an acknowledged write could not be replayed";

/// The header of an object after a replay has left out a write to it. Every read of it fails. The former value stays
/// after the version.
pub(super) fn encode_lacking(before: Option<&Bytes>) -> Bytes {
    let before = before.map(|row| &row[..]).unwrap_or_default();
    if before.first() == Some(&VERSION_LACKING) {
        return Bytes::copy_from_slice(before);
    }
    [&[VERSION_LACKING], before].concat().into()
}

/// The former value, if this one says that a write was left out.
pub(super) fn before_lacking(value: &Bytes) -> Option<Bytes> {
    (value.first() == Some(&VERSION_LACKING)).then(|| value.slice(1..))
}

/// The value of a row that has only a time or another number.
pub(super) fn encode_time(key: &RowKey, time: Time) -> Bytes {
    let mut out = begin(Some(key), 8);
    out.put_u64(time.0);
    out.into()
}

/// The time at the beginning of a value.
pub(super) fn take_time(value: &mut Bytes) -> Result<Time, StoreError> {
    let (time, _) = split_time(value)?;
    value.advance(size_of::<u64>());
    Ok(time)
}

/// The same time, and the rest of the value.
#[inline(always)]
pub(super) fn split_time(value: &[u8]) -> Result<(Time, &[u8]), StoreError> {
    match value.split_first_chunk() {
        Some((&time, rest)) => Ok((Time(u64::from_be_bytes(time)), rest)),
        None => Err(StoreError::Damaged { what: "row time" }),
    }
}

/// The time in the value of a row.
pub(super) fn decode_time(value: Bytes) -> Result<Time, StoreError> {
    take_time(&mut content(value)?)
}

/// The time in the value of a row, if the row exists.
pub(super) fn time_at(view: &dyn View, key: &RowKey) -> Result<Option<Time>, StoreError> {
    view.get(&key.row)?.map(decode_time).transpose()
}

/// The value of a cell: its time, then its payload.
pub(super) fn encode_cell(key: Option<&RowKey>, cell: &Cell) -> Bytes {
    let mut out = begin(key, 8 + payload_bytes(&cell.payload));
    out.put_u64(cell.dot.time.0);
    encode_payload(&cell.payload, &mut out);
    out.into()
}

/// The cell in a row of a data type. `None` if the row is a floor.
pub(super) fn decode_cell(row: &[u8], value: &Bytes) -> Result<Option<Cell>, StoreError> {
    let (whole, content) = split(value)?;
    let (time, payload) = split_time(content)?;
    let CellRow::Cell(key, actor) = row_key::parse_cell(whole.unwrap_or(row))? else { return Ok(None) };
    Ok(Some(Cell { payload: decode_payload(&key.element, value.slice_ref(payload))?, key, dot: Dot { actor, time } }))
}

/// The value of an index entry. It may have a time that is not after the last write of its object.
pub(super) fn encode_posting(key: &RowKey, written: Option<Duration>) -> Bytes {
    match written.and_then(|written| u64::try_from(written.as_micros()).ok()) {
        Some(us) => encode_time(key, Time(us)),
        None => begin(Some(key), 0).into(),
    }
}

/// That time, by the value without its version.
pub(super) fn decode_posting(value: &[u8]) -> Option<Duration> {
    Some(Duration::from_micros(u64::from_be_bytes(value.try_into().ok()?)))
}

/// The value of a record.
pub(super) fn encode_record(key: &RowKey, value: &[u8]) -> Bytes {
    let mut out = begin(Some(key), value.len());
    out.put_slice(value);
    out.into()
}

/// The row of an idempotency key, and its value.
pub(super) fn encode_used_key(used: &UsedKey) -> (Bytes, Bytes) {
    let key = row_key::used_key(&used.id);
    let value = encode_record(&key, [used.fingerprint, used.time.0].map(u64::to_be_bytes).as_flattened());
    (key.row, value)
}

/// Whether the row of a key must stay. A recent jump of the clock does not count towards its age.
pub(super) fn is_kept(key: &UsedKey, retention: Duration) -> bool {
    key.is_kept(retention, Time(wall_clock::now_for(Duration::from_micros(key.time.0)).as_micros() as u64))
}

pub(super) fn decode_used_key(row: &[u8], value: &[u8]) -> Result<UsedKey, StoreError> {
    let mut value = split(value)?.1;
    match (row.last_chunk(), value.try_get_u64(), value.try_get_u64()) {
        (Some(&id), Ok(fingerprint), Ok(time)) => Ok(UsedKey { id, fingerprint, time: Time(time) }),
        _ => Err(StoreError::Damaged { what: "idempotency key" }),
    }
}

/// The key and value of the row that queues a sweep of a path.
pub(super) fn queued_sweep(data_type: RowId, path: &Path, name: &RowKey) -> (Bytes, Bytes) {
    let key = row_key::queue(data_type, path);
    let value = encode_queue(&key, name);
    (key.row, value)
}

/// The value of a row in the sweep's queue: the key of the object's header, which counts the floors.
fn encode_queue(key: &RowKey, name: &RowKey) -> Bytes {
    #[expect(clippy::expect_used, reason = "longer keys are cut")]
    let length = u32::try_from(name.row.len()).expect("a row key has a length of four bytes");
    let mut out = begin(Some(key), name.row.len());
    out.put_u32(length);
    out.put_slice(&name.row);
    out.put_slice(name.whole.as_deref().unwrap_or_default());
    out.into()
}

/// Decodes a value that [`encode_queue`] wrote, without its version.
pub(super) fn decode_queue(mut value: Bytes) -> Result<RowKey, StoreError> {
    let damaged = StoreError::Damaged { what: "queue row" };
    let length = value.try_get_u32().map_err(|_| damaged.clone())? as usize;
    if value.len() < length {
        return Err(damaged);
    }
    let row = value.split_to(length);
    Ok(RowKey { row, whole: (!value.is_empty()).then_some(value) })
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::super::row_key;
    use super::*;
    use crate::domain::cell::{CellKey, CounterShare, Element, Path, Payload, RegisterValue};
    use crate::domain::dot::{ActorId, Dot};
    use crate::domain::hll::Sketch;
    use crate::domain::key::{BucketName, ObjectName};
    use crate::store::encoding::content_record::tests::{bytes, content};
    use crate::store::encoding::payload::decode_payload;

    pub(in super::super) fn dot() -> impl Strategy<Value = Dot> {
        (any::<u64>(), any::<u64>()).prop_map(|(actor, time)| Dot { actor: ActorId(actor), time: Time(time) })
    }

    fn payload() -> impl Strategy<Value = (Element, Payload)> {
        let share = (any::<u128>(), any::<u128>());
        let share = share.prop_map(|(incremented, decremented)| CounterShare { incremented, decremented });
        let register = (0..1_u64 << 56, option::of(bytes()));
        let register = register.prop_map(|(assigned, value)| RegisterValue { assigned: Time(assigned), value });
        prop_oneof![
            Just((Element::Presence, Payload::Mark)),
            Just((Element::Flag, Payload::Mark)),
            bytes().prop_map(|member| (Element::Member(member), Payload::Mark)),
            share.prop_map(|share| (Element::Counter, Payload::Counter(share))),
            register.prop_map(|register| (Element::Register, Payload::Register(register))),
            content().prop_map(|content| (Element::Sibling(Time(1)), Payload::Content(Box::new(content)))),
        ]
    }

    /// The key of a row. It may be cut.
    pub(in super::super) fn name() -> impl Strategy<Value = RowKey> {
        let key = prop_oneof![bytes(), vec(any::<u8>(), 9_000..9_010).prop_map(Bytes::from)];
        let bucket = BucketName::new(None, Bytes::from_static(b"b"));
        key.prop_map(move |key| row_key::name(&ObjectName { bucket: bucket.clone(), key }))
    }

    fn open_cell(row: &Bytes, element: &Element, value: Bytes) -> Result<(Bytes, Time, Payload), StoreError> {
        let (key, mut value) = open(row, value)?;
        let time = take_time(&mut value)?;
        Ok((key, time, decode_payload(element, value)?))
    }

    proptest! {
        #[test]
        fn cells_come_back((element, payload) in payload(), dot in dot(), name in name()) {
            let key = CellKey { path: Path::root(), element: element.clone() };
            let cell = Cell { key, dot, payload: payload.clone() };
            let value = encode_cell(Some(&name), &cell);
            let whole = name.whole.clone().unwrap_or(name.row.clone());
            prop_assert_eq!(open_cell(&name.row, &element, value.clone()).unwrap(), (whole, dot.time, payload.clone()));
            for end in 0..value.len() {
                match open_cell(&name.row, &element, value.slice(..end)) {
                    Err(error) => assert!(matches!(error, StoreError::Damaged { .. })),
                    // Some payloads have no length of their own, and end with the value.
                    Ok((_, _, cut)) => prop_assert_ne!(cut, payload.clone()),
                }
            }
        }

        #[test]
        fn queue_rows_come_back(row in name(), name in name()) {
            let value = encode_queue(&row, &name);
            let (key, value) = open(&row.row, value).unwrap();
            prop_assert_eq!(&key, row.whole.as_ref().unwrap_or(&row.row));
            prop_assert_eq!(decode_queue(value.clone()).unwrap(), name.clone());
            for end in 0..4 + name.row.len() {
                prop_assert!(decode_queue(value.slice(..end)).is_err());
            }
        }

        #[test]
        fn strange_values_are_damage_and_no_panic(value in vec(any::<u8>(), 0..60), (element, _) in payload()) {
            let value = Bytes::from(value);
            let _ = decode_queue(value.clone());
            let _ = decode_payload(&element, value.clone());
            let _ = open_cell(&Bytes::from_static(b"row"), &element, value);
        }
    }

    #[test]
    fn registers_come_back_in_both_forms_and_damage_is_told() {
        let mut sketch = Sketch::new(4);
        for elements in [0_u8..2, 0..64] {
            elements.for_each(|n| sketch.add(&[n]));
            let cell = Cell {
                key: CellKey { path: Path::root(), element: Element::Hll },
                dot: Dot { actor: ActorId(1), time: Time(2) },
                payload: Payload::Hll(sketch.pack()),
            };
            let (_, mut value) = open(&Bytes::new(), encode_cell(None, &cell)).unwrap();
            assert_eq!(take_time(&mut value), Ok(cell.dot.time));
            assert_eq!(decode_payload(&Element::Hll, value.clone()), Ok(cell.payload));
            // The first two bytes are the form and the precision. If a sparse list is cut between two entries, the
            // result is a valid shorter list.
            for end in (0..value.len()).filter(|&end| end < 2 || (end - 2) % 3 != 0) {
                let damaged = Err(StoreError::Damaged { what: "cell payload" });
                assert_eq!(decode_payload(&Element::Hll, value.slice(..end)), damaged, "cut at {end}");
            }
        }
    }
}
