//! Entries of the commit log. An entry has the write itself, and not the rows that result from it.
//!
//! An entry begins with a byte for its kind. If the encoding of a kind changes, it gets a new byte. So later releases
//! can read the entries of this one. Numbers and lengths are varints. Texts follow their length.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::iter::successors;

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint};

use super::maps::codec;
use crate::domain::cell::{Cell, CellKey, Element, FieldName, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::feed::{BucketId, Event, InFeeds, take_name};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::encoding::payload::{decode_payload, encode_payload, payload_bytes};
use crate::store::encoding::place::{kind_byte, kind_of};
use crate::store::maps::MapDelta;
use crate::store::records;
use crate::support::receipt::StoreError;

/// A write.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LogEntry {
    /// The delta of a request, for an object.
    Delta(ObjectName, Delta),
    /// A new record, or the removal of one.
    Record(Bytes, Option<Bytes>),
    /// A higher bound of the clock.
    ClockBound(Time),
    /// A delta of the maps.
    Map(MapDelta),
    /// The delta of a request with its idempotency key.
    Keyed(UsedKey, ObjectName, Delta),
    /// Idempotency keys without deltas.
    UsedKeys(Vec<UsedKey>),
    /// The removal of idempotency keys.
    ForgottenKeys(Vec<KeyId>),
    TrimmedChanges(Trim),
    /// The deltas of distinct objects, of which the first may be keyed. A [filler](FILLER) precedes the entry for each
    /// delta but the last, so that each has a position for its feed.
    Transaction(Vec<LogEntry>),
}

/// The deletion of the oldest chunks of a change feed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Trim {
    pub(super) id: BucketId,
    /// The position of their last entry.
    pub(super) through: u64,
    /// The position at which each begins.
    pub(super) chunks: Vec<u64>,
}

/// A delta of earlier releases, in which every path and every context is complete.
const DELTA_V1: u8 = 1;
const RECORD: u8 = 2;
const RECORD_REMOVED: u8 = 3;
const CLOCK_BOUND: u8 = 4;
const MAP: u8 = 5;
/// A delta. A path leaves out the fields that it shares with the beginning of the previous path. A context is left out
/// if it equals the previous one. So even if many cells and floors have the same path or context, it is written once.
const DELTA: u8 = 6;
/// A delta with cells of several writers. Each cell has its own dot.
const MERGED_DELTA: u8 = 7;
/// Any other entry, compressed with LZ4. The size of the entry comes first, in 4 little-endian bytes.
const COMPRESSED: u8 = 8;
/// An idempotency key, and the entry of a delta.
const KEYED: u8 = 9;
const USED_KEYS: u8 = 10;
const FORGOTTEN_KEYS: u8 = 11;
const TRIMMED_CHANGES: u8 = 12;
/// A byte for the number of entries, and then each entry after its length as a u32. These entries may be compressed, and
/// have their own bits for feeds.
const TRANSACTION: u8 = 13;
/// An entry without any effect.
pub(super) const FILLER: &[u8] = &[FORGOTTEN_KEYS, 0];
/// This bit in the first byte of a write to an object says that its change feed has an entry for it.
const IN_FEED: u8 = 0x80;
/// The same for the search feed.
const IN_SEARCH_FEED: u8 = 0x40;
const KIND: u8 = !(IN_FEED | IN_SEARCH_FEED);

/// Entries from this size on are compressed, in bytes. All other writes wait while the log writes an entry of some
/// megabytes.
const COMPRESSED_BYTES_MIN: usize = 256 * 1024;
const SAMPLED_ONE_IN: usize = 16;
/// LZ4 does not compress anything to less than one part in this number.
const COMPRESSION_TIMES_MAX: usize = 255;

const SUBTREE: u8 = 1;
const ELEMENT: u8 = 2;
const SIBLINGS: u8 = 3;

const PRESENCE: u8 = 1;
const COUNTER: u8 = 2;
const REGISTER: u8 = 3;
const FLAG: u8 = 4;
const HLL: u8 = 5;
const SIBLING: u8 = 6;
const MEMBER: u8 = 7;

impl LogEntry {
    /// The object that it changes, if any.
    pub(super) fn object(&self) -> Option<&ObjectName> {
        if let Self::Delta(name, _) | Self::Keyed(_, name, _) = self { Some(name) } else { None }
    }

    /// The idempotency key and the deltas, if the entry changes objects.
    pub(crate) fn into_deltas(self) -> (Option<UsedKey>, Vec<(ObjectName, Delta)>) {
        let mut found = None;
        let delta = |entry| match entry {
            Self::Delta(name, delta) => Some((name, delta)),
            Self::Keyed(key, name, delta) => {
                found = Some(key);
                Some((name, delta))
            }
            _ => None,
        };
        let deltas = self.into_parts().into_iter().filter_map(delta).collect();
        (found, deltas)
    }

    /// The entries of a transaction, or else this entry.
    pub(super) fn into_parts(self) -> Vec<Self> {
        if let Self::Transaction(parts) = self { parts } else { vec![self] }
    }

    /// The time of the write if `actor` has made it, or else zero.
    pub(super) fn time_of(&self, actor: ActorId) -> Time {
        match self {
            Self::Delta(_, delta) | Self::Keyed(_, _, delta) if delta.dot.actor == actor => delta.dot.time,
            _ => Time(0),
        }
    }

    pub(super) fn event(&self) -> Event {
        match self {
            Self::Delta(_, delta) | Self::Keyed(_, _, delta) => Event::of(delta),
            _ => Event::Other,
        }
    }

    /// The approximate size of the large parts of the entry, in bytes.
    pub(super) fn payload_bytes(&self) -> usize {
        let payload_bytes = |cell: &Cell| match &cell.payload {
            Payload::Content(content) => content.value.len(),
            Payload::Register(register) => register.value.as_ref().map_or(0, Bytes::len),
            Payload::Hll(registers) => registers.packed().len(),
            Payload::Counter(_) | Payload::Mark => 0,
        };
        match self {
            Self::Delta(_, delta) | Self::Keyed(_, _, delta) => delta.puts.iter().map(payload_bytes).sum(),
            Self::Record(_, value) => value.as_ref().map_or(0, Bytes::len),
            Self::Transaction(_)
            | Self::Map(_)
            | Self::ClockBound(_)
            | Self::UsedKeys(_)
            | Self::ForgottenKeys(_)
            | Self::TrimmedChanges(_) => 0,
        }
    }

    /// Appends the entry.
    ///
    /// # Errors
    /// When a part of it is too long.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StoreError> {
        match self {
            Self::Delta(name, delta) => put_delta(out, name, delta),
            Self::Keyed(key, name, delta) => {
                out.put_u8(KEYED);
                put_used_key(out, key);
                put_delta(out, name, delta);
            }
            Self::UsedKeys(keys) => {
                out.put_u8(USED_KEYS);
                put_count(out, keys.len());
                keys.iter().for_each(|key| put_used_key(out, key));
            }
            Self::ForgottenKeys(ids) => {
                out.put_u8(FORGOTTEN_KEYS);
                put_count(out, ids.len());
                out.put_slice(ids.as_flattened());
            }
            Self::TrimmedChanges(Trim { id, through, chunks }) => {
                out.put_u8(TRIMMED_CHANGES);
                out.put_slice(id);
                out.put_u64(*through);
                put_count(out, chunks.len());
                chunks.iter().for_each(|first| out.put_u64(*first));
            }
            Self::Record(name, Some(value)) => {
                out.put_u8(RECORD);
                put_text(out, name);
                put_text(out, value);
            }
            Self::Record(name, None) => {
                out.put_u8(RECORD_REMOVED);
                put_text(out, name);
            }
            Self::ClockBound(bound) => {
                out.put_u8(CLOCK_BOUND);
                out.put_u64(bound.0);
            }
            Self::Map(delta) => {
                out.put_u8(MAP);
                codec::encode_delta(delta, out)?;
            }
            Self::Transaction(parts) => {
                let mut encoded = vec![Vec::new(); parts.len()];
                parts.iter().zip(&mut encoded).try_for_each(|(part, out)| part.encode(out))?;
                out.extend(joined(encoded));
            }
        }
        Ok(())
    }

    /// Decodes what [`encode`](Self::encode) wrote. It may be [compressed].
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, StoreError> {
        let damaged = StoreError::Damaged { what: "log entry" };
        let mut bytes = match bytes.first() {
            Some(&TRANSACTION) => return Self::decode_transaction(bytes).ok_or(damaged),
            Some(kind) if kind & KIND == COMPRESSED => decompressed(&bytes).ok_or(damaged.clone())?,
            _ => bytes,
        };
        let entry = Self::take(&mut bytes).ok_or(damaged.clone())?;
        if bytes.is_empty() { Ok(entry) } else { Err(damaged) }
    }

    fn decode_transaction(mut bytes: Bytes) -> Option<Self> {
        let [_, count] = bytes.try_get_u16().ok()?.to_be_bytes();
        let parts = take_so_many(&mut bytes, count.into(), |bytes| {
            let part = take_name(bytes).filter(|part| part.first() != Some(&TRANSACTION))?;
            Self::decode(part).ok()
        })?;
        bytes.is_empty().then_some(Self::Transaction(parts))
    }

    fn take(bytes: &mut Bytes) -> Option<Self> {
        Some(match bytes.try_get_u8().ok()? & KIND {
            kind @ (DELTA | DELTA_V1 | MERGED_DELTA) => {
                let bucket = BucketName { bucket_type: take_text(bytes)?, bucket: take_text(bytes)? };
                let name = ObjectName { bucket, key: take_text(bytes)? };
                let dot = take_dot(bytes)?;
                let mut before = (kind != DELTA_V1).then(Before::default);
                let floors = take_many(bytes, |bytes| take_floor(bytes, before.as_mut()))?;
                let puts = take_many(bytes, |bytes| {
                    let dot = if kind == MERGED_DELTA { take_dot(bytes)? } else { dot };
                    take_cell(bytes, dot, before.as_mut())
                })?;
                Self::Delta(name, Delta { dot, puts, floors })
            }
            KEYED => {
                let key = take_used_key(bytes).filter(|_| matches!(bytes.first(), Some(&(DELTA | MERGED_DELTA))))?;
                let Self::Delta(name, delta) = Self::take(bytes)? else { return None };
                Self::Keyed(key, name, delta)
            }
            USED_KEYS => Self::UsedKeys(take_many(bytes, take_used_key)?),
            FORGOTTEN_KEYS => Self::ForgottenKeys(take_many(bytes, take_id)?),
            TRIMMED_CHANGES => Self::TrimmedChanges(Trim {
                id: take_id(bytes)?,
                through: bytes.try_get_u64().ok()?,
                chunks: take_many(bytes, |bytes| bytes.try_get_u64().ok())?,
            }),
            RECORD => Self::Record(take_text(bytes)?, Some(take_text(bytes)?)),
            RECORD_REMOVED => Self::Record(take_text(bytes)?, None),
            CLOCK_BOUND => Self::ClockBound(Time(bytes.try_get_u64().ok()?)),
            MAP => Self::Map(codec::decode_delta(bytes.split_off(0)).ok()?),
            _ => return None,
        })
    }
}

/// Joins encoded entries to a transaction. A single entry stays as it is, so that earlier releases can read it.
pub(super) fn joined(mut parts: Vec<Vec<u8>>) -> Vec<u8> {
    if parts.len() == 1 {
        return parts.swap_remove(0);
    }
    let mut out = Vec::with_capacity(parts.iter().fold(2, |bytes, part| bytes + 4 + part.len()));
    out.extend([TRANSACTION, parts.len() as u8]);
    for part in parts {
        out.put_u32(part.len() as u32);
        out.put_slice(&part);
    }
    out
}

/// Where the part of an encoded entry begins that follows the part at `previous`.
fn next_part(entry: &[u8], previous: Option<usize>) -> Option<usize> {
    let Some(at) = previous else { return Some(if *entry.first()? == TRANSACTION { 6 } else { 0 }) };
    Some(at + entry.get(at.checked_sub(4)?..)?.try_get_u32().ok()? as usize + 4)
}

/// Notes in an encoded entry which feeds have an entry for each of its parts.
pub(super) fn mark_in_feeds(entry: &mut [u8], of_parts: impl Iterator<Item = InFeeds>) {
    let mut at = None;
    for feeds in of_parts {
        at = next_part(entry, at);
        if let Some(kind) = at.and_then(|at| entry.get_mut(at)) {
            *kind |= (u8::from(feeds.bucket) * IN_FEED) | (u8::from(feeds.search) * IN_SEARCH_FEED);
        }
    }
}

pub(super) fn in_feeds(entry: &[u8]) -> impl Iterator<Item = InFeeds> {
    let kinds = successors(next_part(entry, None), |at| next_part(entry, Some(*at))).map_while(|at| entry.get(at));
    kinds.map(|kind| InFeeds { bucket: kind & IN_FEED != 0, search: kind & IN_SEARCH_FEED != 0 })
}

/// Whether a restore from an archive needs an encoded entry. Some tell only of the store that has written them.
pub(super) fn is_data(entry: &[u8]) -> bool {
    match entry.split_first() {
        Some((&(CLOCK_BOUND | FORGOTTEN_KEYS | TRIMMED_CHANGES), _)) => false,
        Some((&(RECORD | RECORD_REMOVED), mut rest)) => {
            let length = decode_varint(&mut rest).ok().and_then(|length| usize::try_from(length).ok());
            length.and_then(|length| rest.get(..length)).is_none_or(records::is_replayed)
        }
        _ => true,
    }
}

/// Compresses an encoded entry if it is large, and if this makes it clearly smaller.
pub(super) fn compressed(encoded: Vec<u8>) -> Vec<u8> {
    if encoded.len() < COMPRESSED_BYTES_MIN {
        return encoded;
    }
    let gains =
        |plain: &[u8]| Some(lz4_flex::block::compress_prepend_size(plain)).filter(|it| it.len() <= plain.len() / 8 * 7);
    // The attempt takes as much memory again. So for a very large entry, samples decide whether to make it.
    let mut samples = encoded.chunks(COMPRESSED_BYTES_MIN).step_by(SAMPLED_ONE_IN);
    let is_promising = encoded.len() < SAMPLED_ONE_IN * COMPRESSED_BYTES_MIN || samples.any(|it| gains(it).is_some());
    let Some(mut compressed) = is_promising.then(|| gains(&encoded)).flatten() else { return encoded };
    compressed.insert(0, COMPRESSED);
    compressed.shrink_to_fit();
    compressed
}

fn decompressed(bytes: &[u8]) -> Option<Bytes> {
    let (size_bytes, compressed) = lz4_flex::block::uncompressed_size(bytes.get(1..)?).ok()?;
    // A damaged size must not take memory.
    if size_bytes > compressed.len().saturating_mul(COMPRESSION_TIMES_MAX) {
        return None;
    }
    let entry = lz4_flex::block::decompress(compressed, size_bytes).ok()?;
    (entry.len() == size_bytes).then(|| entry.into())
}

fn put_delta(out: &mut Vec<u8>, name: &ObjectName, delta: &Delta) {
    let is_merged = delta.puts.iter().any(|cell| cell.dot != delta.dot);
    out.put_u8(if is_merged { MERGED_DELTA } else { DELTA });
    for part in [&name.bucket.bucket_type, &name.bucket.bucket, &name.key] {
        put_text(out, part);
    }
    put_dot(out, delta.dot);
    let mut before = Written::default();
    put_count(out, delta.floors.len());
    delta.floors.iter().for_each(|floor| put_floor(out, floor, &mut before));
    put_count(out, delta.puts.len());
    for cell in &delta.puts {
        if is_merged {
            put_dot(out, cell.dot);
        }
        put_cell(out, cell, &mut before);
    }
}

fn put_used_key(out: &mut Vec<u8>, key: &UsedKey) {
    out.put_slice(&key.id);
    out.put_u64(key.fingerprint);
    out.put_u64(key.time.0);
}

fn take_id(bytes: &mut Bytes) -> Option<[u8; 16]> {
    bytes.try_get_u128().ok().map(u128::to_be_bytes)
}

fn take_used_key(bytes: &mut Bytes) -> Option<UsedKey> {
    Some(UsedKey { id: take_id(bytes)?, fingerprint: bytes.try_get_u64().ok()?, time: Time(bytes.try_get_u64().ok()?) })
}

#[inline(always)]
fn put_count(out: &mut Vec<u8>, count: usize) {
    match u8::try_from(count) {
        Ok(small @ ..0x80) => out.push(small),
        _ => put_large_count(out, count),
    }
}

#[inline(always)]
fn put_counts(out: &mut Vec<u8>, counts @ [first, second]: [usize; 2]) {
    if first | second < 0x80 {
        out.extend_from_slice(&[first as u8, second as u8]);
    } else {
        counts.into_iter().for_each(|count| put_large_count(out, count));
    }
}

#[inline(never)]
fn put_large_count(out: &mut Vec<u8>, count: usize) {
    encode_varint(count as u64, out);
}

fn take_count(bytes: &mut Bytes) -> Option<usize> {
    usize::try_from(decode_varint(bytes).ok()?).ok()
}

fn take_many<T>(bytes: &mut Bytes, take: impl FnMut(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    let count = take_count(bytes)?;
    take_so_many(bytes, count, take)
}

fn take_so_many<T>(bytes: &mut Bytes, count: usize, mut take: impl FnMut(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    // Each item takes at least one byte. This check keeps a damaged count from using much memory.
    if count > bytes.len() {
        return None;
    }
    (0..count).map(|_| take(bytes)).collect()
}

#[inline]
fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    put_count(out, text.len());
    out.extend_from_slice(text);
}

fn take_text(bytes: &mut Bytes) -> Option<Bytes> {
    let length = take_count(bytes)?;
    (bytes.len() >= length).then(|| bytes.split_to(length))
}

fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    out.put_u64(dot.actor.0);
    out.put_u64(dot.time.0);
}

fn take_dot(bytes: &mut Bytes) -> Option<Dot> {
    Some(Dot { actor: ActorId(bytes.try_get_u64().ok()?), time: Time(bytes.try_get_u64().ok()?) })
}

/// The previous path and context.
#[derive(Default)]
struct Before {
    path: Path,
    context: CausalContext,
}

/// The same while an entry is encoded.
#[derive(Default)]
struct Written<'a> {
    path: Option<&'a Path>,
    context: CausalContext,
}

fn put_floor<'a>(out: &mut Vec<u8>, floor: &'a Floor, before: &mut Written<'a>) {
    match &floor.target {
        FloorTarget::Subtree(path) => {
            out.put_u8(SUBTREE);
            put_path(out, path, before);
        }
        FloorTarget::Element(key) => {
            out.put_u8(ELEMENT);
            put_key(out, key, before);
        }
        FloorTarget::Siblings => out.put_u8(SIBLINGS),
    }
    if floor.context == before.context {
        return put_count(out, 0);
    }
    put_count(out, 1 + floor.context.entries().len());
    for &(actor, time) in floor.context.entries() {
        put_dot(out, Dot { actor, time });
    }
    before.context = floor.context.clone();
}

fn take_floor(bytes: &mut Bytes, mut before: Option<&mut Before>) -> Option<Floor> {
    let target = match bytes.try_get_u8().ok()? {
        SUBTREE => FloorTarget::Subtree(take_path(bytes, before.as_deref_mut())?),
        ELEMENT => FloorTarget::Element(take_key(bytes, before.as_deref_mut())?),
        SIBLINGS => FloorTarget::Siblings,
        _ => return None,
    };
    let context = match before {
        None => CausalContext::from_iter(take_many(bytes, take_dot)?),
        Some(before) => {
            if let Some(count) = take_count(bytes)?.checked_sub(1) {
                before.context = CausalContext::from_iter(take_so_many(bytes, count, take_dot)?);
            }
            before.context.clone()
        }
    };
    Some(Floor { target, context })
}

#[inline(always)]
fn put_path<'a>(out: &mut Vec<u8>, path: &'a Path, before: &mut Written<'a>) {
    let fields = path.fields();
    let last = before.path.replace(path);
    if last.is_some_and(|last| last.is_clone_of(path)) {
        return put_counts(out, [fields.len(), 0]);
    }
    let last = last.map(Path::fields).unwrap_or_default();
    let shared = fields.iter().zip(last).take_while(|(a, b)| a.kind == b.kind && a.name == b.name).count();
    put_counts(out, [shared, fields.len() - shared]);
    for field in fields.get(shared..).unwrap_or_default() {
        put_counts(out, [kind_byte(field.kind).into(), field.name.len()]);
        out.extend_from_slice(&field.name);
    }
}

fn take_path(bytes: &mut Bytes, before: Option<&mut Before>) -> Option<Path> {
    let Some(before) = before else { return take_many(bytes, take_field).map(Path::from) };
    let shared = before.path.fields().get(..take_count(bytes)?)?;
    let own = take_many(bytes, take_field)?;
    if shared.len() < before.path.fields().len() || !own.is_empty() {
        before.path = Path::from([shared, &own].concat());
    }
    Some(before.path.clone())
}

fn take_field(bytes: &mut Bytes) -> Option<FieldName> {
    let kind = kind_of(bytes.try_get_u8().ok()?)?;
    Some(FieldName { name: take_text(bytes)?, kind })
}

#[inline(always)]
fn put_key<'a>(out: &mut Vec<u8>, key: &'a CellKey, before: &mut Written<'a>) {
    put_path(out, &key.path, before);
    match &key.element {
        Element::Presence => out.put_u8(PRESENCE),
        Element::Counter => out.put_u8(COUNTER),
        Element::Register => out.put_u8(REGISTER),
        Element::Flag => out.put_u8(FLAG),
        Element::Hll => out.put_u8(HLL),
        Element::Sibling(time) => {
            out.put_u8(SIBLING);
            out.put_u64(time.0);
        }
        Element::Member(member) => {
            out.put_u8(MEMBER);
            put_text(out, member);
        }
    }
}

fn take_key(bytes: &mut Bytes, before: Option<&mut Before>) -> Option<CellKey> {
    let path = take_path(bytes, before)?;
    let element = match bytes.try_get_u8().ok()? {
        PRESENCE => Element::Presence,
        COUNTER => Element::Counter,
        REGISTER => Element::Register,
        FLAG => Element::Flag,
        HLL => Element::Hll,
        SIBLING => Element::Sibling(Time(bytes.try_get_u64().ok()?)),
        MEMBER => Element::Member(take_text(bytes)?),
        _ => return None,
    };
    Some(CellKey { path, element })
}

/// Appends a cell without its dot. Most cells have the dot of their delta.
fn put_cell<'a>(out: &mut Vec<u8>, cell: &'a Cell, before: &mut Written<'a>) {
    put_key(out, &cell.key, before);
    put_count(out, payload_bytes(&cell.payload));
    encode_payload(&cell.payload, out);
}

fn take_cell(bytes: &mut Bytes, dot: Dot, before: Option<&mut Before>) -> Option<Cell> {
    let key = take_key(bytes, before)?;
    let payload = decode_payload(&key.element, take_text(bytes)?).ok()?;
    Some(Cell { key, dot, payload })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::atomix::{Numbers, Partition, Partitions};
    use crate::domain::cell::{CounterShare, FieldKind, RegisterValue};
    use crate::domain::content::Content;
    use crate::domain::hll::Sketch;

    fn text(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn entries() -> Vec<LogEntry> {
        let dot = Dot { actor: ActorId(7), time: Time(u64::MAX) };
        let kinds = [FieldKind::Counter, FieldKind::Register, FieldKind::Map, FieldKind::Flag, FieldKind::Set];
        let fields: Vec<_> = kinds.into_iter().map(|kind| FieldName { name: text("\0f"), kind }).collect();
        let path = Path::from(fields);
        let mut sketch = Sketch::new(14);
        sketch.add(b"x");
        let payloads = [
            (Element::Presence, Payload::Mark),
            (Element::Flag, Payload::Mark),
            (Element::Member(text("")), Payload::Mark),
            (Element::Counter, Payload::Counter(CounterShare { incremented: u128::MAX, decremented: 1 })),
            (Element::Register, Payload::Register(RegisterValue { assigned: Time(3), value: Some(text("r")) })),
            (Element::Hll, Payload::Hll(sketch.pack())),
            (Element::Sibling(Time(9)), Payload::Content(Box::new(Content { value: text("v"), ..Content::default() }))),
        ];
        let key = |element| CellKey { path: path.clone(), element };
        let puts: Vec<_> =
            payloads.into_iter().map(|(element, payload)| Cell { key: key(element), dot, payload }).collect();
        let context = CausalContext::from_iter([dot, Dot { actor: ActorId(8), time: Time(1) }]);
        let targets = [
            FloorTarget::Subtree(Path::root()),
            FloorTarget::Subtree(path.clone()),
            FloorTarget::Element(key(Element::Member(text("m")))),
            FloorTarget::Siblings,
        ];
        let floors = targets.into_iter().map(|target| Floor { target, context: context.clone() }).collect();
        let bucket = BucketName { bucket_type: text("t"), bucket: text("") };
        let name = ObjectName { bucket, key: Bytes::from_static(b"\xff\0") };
        let others = |cell: &Cell| Cell { dot: Dot { actor: ActorId(9), time: Time(1) }, ..cell.clone() };
        let merged = puts.iter().map(others).collect::<Vec<_>>();
        vec![
            LogEntry::Delta(name.clone(), Delta { dot, puts: merged, floors: vec![] }),
            LogEntry::Delta(name.clone(), Delta { dot, puts, floors }),
            LogEntry::Keyed(
                UsedKey { id: [1; 16], fingerprint: 2, time: Time(3) },
                name.clone(),
                Delta { dot, puts: vec![], floors: vec![] },
            ),
            LogEntry::Transaction(vec![LogEntry::Delta(name.clone(), Delta { dot, puts: vec![], floors: vec![] }); 3]),
            LogEntry::UsedKeys(vec![UsedKey { id: [4; 16], fingerprint: 5, time: Time(6) }; 2]),
            LogEntry::ForgottenKeys(vec![[7; 16], [8; 16]]),
            LogEntry::Delta(name, Delta { dot, puts: vec![], floors: vec![] }),
            LogEntry::Record(text("r"), Some(text("v"))),
            LogEntry::Record(text("r"), None),
            LogEntry::ClockBound(Time(5)),
            LogEntry::Map(MapDelta {
                partition: Partition::of_number(3).unwrap(),
                partitions: Partitions::new(8.try_into().unwrap()),
                numbers: Numbers::default(),
                written_ms: 7,
                entries: vec![],
                forgotten: vec![],
            }),
        ]
    }

    #[test]
    fn entries_come_back_as_they_were() {
        for entry in entries() {
            let mut bytes = Vec::new();
            entry.encode(&mut bytes).unwrap();
            assert_eq!(LogEntry::decode(bytes.into()), Ok(entry));
        }
    }

    #[test]
    fn a_large_entry_is_compressed_if_that_is_worth_it() {
        let value = |bytes: Vec<u8>| {
            let entry = LogEntry::Record(text("r"), Some(bytes.into()));
            let mut encoded = Vec::new();
            entry.encode(&mut encoded).unwrap();
            (entry, encoded)
        };
        let members =
            (0..COMPRESSED_BYTES_MIN).flat_map(|number| format!("member-{number:012}").into_bytes()).collect();
        let mut random = fastrand::Rng::with_seed(1);
        let noise = (0..COMPRESSED_BYTES_MIN).map(|_| random.u8(..)).collect();
        for (bytes, is_smaller) in [(members, true), (noise, false), (vec![7; COMPRESSED_BYTES_MIN / 2], false)] {
            let (entry, encoded) = value(bytes);
            let written = compressed(encoded.clone());
            assert_eq!(written.len() < encoded.len() / 2, is_smaller);
            assert_eq!(is_smaller, written != encoded);
            assert_eq!(LogEntry::decode(written.into()), Ok(entry));
        }
    }

    #[test]
    fn a_damaged_compressed_entry_is_damage_and_takes_no_memory() {
        let mut encoded = Vec::new();
        LogEntry::Record(text("r"), Some(vec![7; COMPRESSED_BYTES_MIN].into())).encode(&mut encoded).unwrap();
        let written = compressed(encoded);
        assert_eq!(written[0], COMPRESSED);
        for end in 0..written.len() {
            assert!(LogEntry::decode(Bytes::copy_from_slice(&written[..end])).is_err(), "cut at {end}");
        }
        for size in [0, 1, u32::MAX] {
            let mut changed = written.clone();
            changed[1..5].copy_from_slice(&size.to_le_bytes());
            assert!(LogEntry::decode(changed.into()).is_err(), "a size of {size}");
        }
        let nested = [&[COMPRESSED][..], &lz4_flex::block::compress_prepend_size(&written)].concat();
        assert!(LogEntry::decode(nested.into()).is_err());
    }

    #[test]
    fn a_delta_that_names_every_path_and_context_whole_is_read() {
        let mut bytes = vec![DELTA_V1, 1, b't', 0, 1, b'k'];
        let dot = Dot { actor: ActorId(7), time: Time(9) };
        let seen = Dot { actor: ActorId(8), time: Time(1) };
        put_dot(&mut bytes, dot);
        bytes.extend([2, ELEMENT, 1, 5, 1, b's', MEMBER, 1, b'm', 1]);
        put_dot(&mut bytes, seen);
        bytes.extend([SUBTREE, 0, 1]);
        put_dot(&mut bytes, seen);
        bytes.extend([1, 1, 5, 1, b's', MEMBER, 1, b'n', 0]);
        let path = Path::from(vec![FieldName { name: text("s"), kind: FieldKind::Set }]);
        let member = |name| CellKey { path: path.clone(), element: Element::Member(text(name)) };
        let context = CausalContext::from_iter([seen]);
        let targets = [FloorTarget::Element(member("m")), FloorTarget::Subtree(Path::root())];
        let floors = targets.map(|target| Floor { target, context: context.clone() }).to_vec();
        let puts = vec![Cell { key: member("n"), dot, payload: Payload::Mark }];
        let name = ObjectName { bucket: BucketName { bucket_type: text("t"), bucket: text("") }, key: text("k") };
        assert_eq!(LogEntry::decode(bytes.into()), Ok(LogEntry::Delta(name, Delta { dot, puts, floors })));
    }

    #[test]
    fn what_many_cells_and_floors_have_in_common_is_written_once() {
        let dot = Dot { actor: ActorId(7), time: Time(9) };
        let context: CausalContext = (0..1000).map(|actor| Dot { actor: ActorId(actor), time: Time(1) }).collect();
        let name = |fill: u8| FieldName { name: vec![fill; 1000].into(), kind: FieldKind::Map };
        let path = Path::from(vec![name(1), name(2), name(3)]);
        let keys = || (0..1000_u32).map(|number| Element::Member(number.to_be_bytes().to_vec().into()));
        let key = |element| CellKey { path: path.clone(), element };
        let puts = keys().map(|element| Cell { key: key(element), dot, payload: Payload::Mark }).collect();
        let floor = |element| Floor { target: FloorTarget::Element(key(element)), context: context.clone() };
        let bucket = BucketName { bucket_type: text("t"), bucket: text("") };
        let delta = Delta { dot, puts, floors: keys().map(floor).collect() };
        let entry = LogEntry::Delta(ObjectName { bucket, key: text("k") }, delta);
        let mut bytes = Vec::new();
        entry.encode(&mut bytes).unwrap();
        assert!(bytes.len() < 3 * 1000 + 16 * 1000 + 2 * 1000 * 10 + 1000, "{} bytes", bytes.len());
        assert_eq!(LogEntry::decode(bytes.into()), Ok(entry));
    }

    #[test]
    fn a_cut_or_strange_entry_is_damage_and_no_panic() {
        for entry in entries() {
            let mut bytes = Vec::new();
            entry.encode(&mut bytes).unwrap();
            for end in 0..bytes.len() {
                // Everything has its length before it. So a part of an entry is never a valid entry.
                assert!(LogEntry::decode(Bytes::copy_from_slice(&bytes[..end])).is_err(), "{entry:?} cut at {end}");
            }
            bytes.push(0);
            assert!(LogEntry::decode(bytes.into()).is_err());
        }
        assert!(LogEntry::decode(Bytes::from_static(&[99])).is_err());
        assert!(LogEntry::decode(Bytes::from_static(&[RECORD, 0xff, 0xff, 0xff, 0xff, 0x0f])).is_err());
    }
}
