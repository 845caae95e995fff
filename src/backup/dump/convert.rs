//! Converts between the messages of a dump and the domain. A decoder returns `None` for what no store can hold.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;

use super::generated::cell::Element as Kind;
use super::generated::{self as pb, field};
use crate::domain::atomix::{Digest, MapEntry, MapKey, MapName, Numbers, Partition, Partitions};
use crate::domain::cell::{Cell, CellKey, CounterShare, Element, FieldKind, FieldName, Path, Payload, RegisterValue};
use crate::domain::content::{Content, Link};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::hll::{Form, Registers};
use crate::domain::idempotency::UsedKey;
use crate::store::maps::PartitionState;

/// No configuration allows maps to be nested this deeply.
const PATH_FIELDS_MAX: usize = 64;
const NANOS_PER_SECOND: u32 = 1_000_000_000;

pub(super) fn encode_partition(state: &PartitionState) -> pb::Partition {
    let Numbers { term, timestamp, follows, fence, position: _ } = state.numbers;
    pb::Partition { number: state.partition.number(), term, version: timestamp, follows, fence }
}

/// A partition before its first key is restored.
pub(super) fn decode_partition(partition: &pb::Partition, count: u32) -> Option<PartitionState> {
    let &pb::Partition { number, term, version, follows, fence } = partition;
    let partitions = Partitions::new(NonZeroU32::new(count)?);
    let numbers = Numbers { term, timestamp: version, follows, fence, position: 0 };
    Some(PartitionState { partition: partitions.get(number)?, partitions, numbers, keys: 0 })
}

pub(super) fn encode_map_entry(partition: Partition, key: MapKey, entry: MapEntry) -> pb::MapEntry {
    let MapName { protocol_namespace, protocol_name, primitive_namespace, primitive_name } = key.map;
    pb::MapEntry {
        partition: partition.number(),
        protocol_namespace,
        protocol_name,
        primitive_namespace,
        primitive_name,
        key: key.key,
        term: entry.digest.term,
        version: entry.digest.timestamp,
        value: entry.value,
    }
}

pub(super) fn decode_map_entry(entry: pb::MapEntry) -> (MapKey, MapEntry) {
    let pb::MapEntry { protocol_namespace, protocol_name, primitive_namespace, primitive_name, .. } = entry;
    let map = MapName { protocol_namespace, protocol_name, primitive_namespace, primitive_name };
    let digest = Digest { term: entry.term, timestamp: entry.version };
    (MapKey { map, key: entry.key }, MapEntry { digest, value: entry.value })
}

pub(super) fn encode_path(path: &Path) -> pb::Path {
    let field = |field: &FieldName| {
        let kind = match field.kind {
            FieldKind::Counter => field::Kind::Counter,
            FieldKind::Register => field::Kind::Register,
            FieldKind::Map => field::Kind::Map,
            FieldKind::Flag => field::Kind::Flag,
            FieldKind::Set => field::Kind::Set,
        };
        pb::Field { name: field.name.clone(), kind: kind.into() }
    };
    pb::Path { fields: path.fields().iter().map(field).collect() }
}

pub(super) fn decode_path(path: pb::Path) -> Option<Path> {
    let field = |field: pb::Field| {
        let kind = match field.kind() {
            field::Kind::Unspecified => return None,
            field::Kind::Counter => FieldKind::Counter,
            field::Kind::Register => FieldKind::Register,
            field::Kind::Map => FieldKind::Map,
            field::Kind::Flag => FieldKind::Flag,
            field::Kind::Set => FieldKind::Set,
        };
        Some(FieldName { name: field.name, kind })
    };
    let fields: Vec<_> = path.fields.into_iter().map(field).collect::<Option<_>>()?;
    (fields.len() <= PATH_FIELDS_MAX).then(|| fields.into())
}

pub(super) fn encode_cell(cell: &Cell) -> pb::Cell {
    let element = match (&cell.payload, &cell.key.element) {
        (Payload::Mark, Element::Member(member)) => Kind::Member(member.clone()),
        (Payload::Mark, Element::Flag) => Kind::Flag(pb::Mark {}),
        (Payload::Mark, _) => Kind::Presence(pb::Mark {}),
        (&Payload::Counter(CounterShare { incremented, decremented }), _) => Kind::Counter(pb::Counter {
            incremented_low: incremented as u64,
            incremented_high: (incremented >> u64::BITS) as u64,
            decremented_low: decremented as u64,
            decremented_high: (decremented >> u64::BITS) as u64,
        }),
        (Payload::Register(RegisterValue { assigned, value }), _) => {
            Kind::Register(pb::Register { assigned: assigned.0, value: value.clone() })
        }
        (Payload::Hll(registers), _) => Kind::Hll(pb::Hll {
            precision: registers.precision().into(),
            dense: registers.form() == Form::Dense,
            registers: registers.packed().clone(),
        }),
        (Payload::Content(content), _) => Kind::Sibling(encode_content(Content::clone(content))),
    };
    pb::Cell { actor: cell.dot.actor.0, time: cell.dot.time.0, element: Some(element) }
}

pub(super) fn decode_cell(cell: pb::Cell, path: &Path) -> Option<Cell> {
    // Cassandra's timestamps have a sign.
    i64::try_from(cell.time).ok()?;
    let dot = Dot { actor: ActorId(cell.actor), time: Time(cell.time) };
    let (element, payload) = match cell.element? {
        Kind::Presence(_) => (Element::Presence, Payload::Mark),
        Kind::Flag(_) => (Element::Flag, Payload::Mark),
        Kind::Member(member) => (Element::Member(member), Payload::Mark),
        Kind::Counter(counter) => {
            let join = |high, low| u128::from(high) << u64::BITS | u128::from(low);
            let incremented = join(counter.incremented_high, counter.incremented_low);
            let decremented = join(counter.decremented_high, counter.decremented_low);
            (Element::Counter, Payload::Counter(CounterShare { incremented, decremented }))
        }
        Kind::Register(pb::Register { assigned, value }) => {
            (Element::Register, Payload::Register(RegisterValue { assigned: Time(assigned), value }))
        }
        Kind::Hll(_) | Kind::Sibling(_) if !path.fields().is_empty() => return None,
        Kind::Hll(pb::Hll { precision, dense, registers }) => {
            let form = if dense { Form::Dense } else { Form::Sparse };
            (Element::Hll, Payload::Hll(Registers::from_packed(precision.try_into().ok()?, form, registers)?))
        }
        Kind::Sibling(sibling) => (Element::Sibling(dot.time), Payload::Content(Box::new(decode_content(sibling)?))),
    };
    Some(Cell { key: CellKey { path: path.clone(), element }, dot, payload })
}

fn encode_content(content: Content) -> pb::Sibling {
    let pairs = |pairs: Vec<(Bytes, Bytes)>| pairs.into_iter().map(|(name, value)| pb::Pair { name, value }).collect();
    pb::Sibling {
        value: content.value,
        content_type: content.content_type,
        charset: content.charset,
        content_encoding: content.content_encoding,
        links: content.links.into_iter().map(|Link { bucket, key, tag }| pb::Link { bucket, key, tag }).collect(),
        user_metadata: pairs(content.user_metadata),
        indexes: pairs(content.indexes),
        indexes_unchecked: content.indexes_unchecked,
        modified_seconds: content.modified.as_secs(),
        modified_nanos: content.modified.subsec_nanos(),
        deleted: content.deleted,
    }
}

fn decode_content(sibling: pb::Sibling) -> Option<Content> {
    let pairs = |pairs: Vec<pb::Pair>| pairs.into_iter().map(|pair| (pair.name, pair.value)).collect();
    (sibling.modified_nanos < NANOS_PER_SECOND).then(|| Content {
        value: sibling.value,
        content_type: sibling.content_type,
        charset: sibling.charset,
        content_encoding: sibling.content_encoding,
        links: sibling.links.into_iter().map(|pb::Link { bucket, key, tag }| Link { bucket, key, tag }).collect(),
        user_metadata: pairs(sibling.user_metadata),
        indexes: pairs(sibling.indexes),
        indexes_unchecked: sibling.indexes_unchecked,
        modified: Duration::new(sibling.modified_seconds, sibling.modified_nanos),
        deleted: sibling.deleted,
        unread_bytes: 0,
    })
}

pub(super) fn encode_used_key(key: &UsedKey) -> pb::UsedKey {
    pb::UsedKey { id: key.id.to_vec().into(), fingerprint: key.fingerprint, time: key.time.0 }
}

pub(super) fn decode_used_key(pb::UsedKey { id, fingerprint, time }: pb::UsedKey) -> Option<UsedKey> {
    (time < 1 << 62).then_some(UsedKey { id: id[..].try_into().ok()?, fingerprint, time: Time(time) })
}
