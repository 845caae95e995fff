//! Converts between headers, entries and the types of the domain.

use bytes::Bytes;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::generated::atomix::pb::headers::{RequestHeader, ResponseHeader, ResponseStatus};
use super::generated::atomix::pb::map;
use super::generated::atomix::primitive::PrimitiveId;
use super::generated::atomix::protocol::ProtocolId;
use crate::domain::atomix::{Digest, MapEntry, MapKey, MapName, Partition, Versioned};
use crate::group::Call;

/// The metadata that identifies a server's data directory.
const NODE_METADATA: &str = "ombak-node";
/// The incarnation of the receiver, within a group.
const TO_METADATA: &str = "ombak-to";
/// A request with this one says that it comes from the primary of a group.
pub(super) const TERM_METADATA: &str = "ombak-term";
const PRIMARY_METADATA: &str = "ombak-primary";

fn put(metadata: &mut MetadataMap, name: &'static str, text: &str) {
    if let Ok(text) = text.parse() {
        metadata.insert(name, text);
    }
}

fn number(metadata: &MetadataMap, name: &str, radix: u32) -> Option<u64> {
    u64::from_str_radix(metadata.get(name)?.to_str().ok()?, radix).ok()
}

/// Adds the identity of this server's data directory.
pub(super) fn put_node(metadata: &mut MetadataMap, node: u64) {
    put(metadata, NODE_METADATA, &format!("{node:016x}"));
}

/// The identity of a server's data directory. It is 0 if the server is not an Ombak server.
pub(super) fn node(metadata: &MetadataMap) -> u64 {
    number(metadata, NODE_METADATA, 16).unwrap_or(0)
}

pub(super) fn put_term(metadata: &mut MetadataMap, term: u64) {
    metadata.insert(TERM_METADATA, term.into());
}

pub(super) fn put_primary(metadata: &mut MetadataMap, address: &str) {
    put(metadata, PRIMARY_METADATA, address);
}

/// The address of the primary, in a member's refusal.
pub(super) fn primary(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(PRIMARY_METADATA)?.to_str().ok()
}

pub(super) fn put_call(metadata: &mut MetadataMap, call: Call) {
    put_term(metadata, call.term);
    put_node(metadata, call.from);
    put(metadata, TO_METADATA, &format!("{:016x}", call.to));
}

/// What a primary says of its call. A client's request has none.
pub(super) fn call(metadata: &MetadataMap) -> Option<Call> {
    let term = number(metadata, TERM_METADATA, 10)?;
    Some(Call { term, from: node(metadata), to: number(metadata, TO_METADATA, 16).unwrap_or(0) })
}

/// The partition and the map in a header. Missing parts count as empty.
pub(super) fn parse(header: Option<RequestHeader>) -> (u32, MapName) {
    let RequestHeader { protocol, primitive, partition } = header.unwrap_or_default();
    let ProtocolId { namespace, name } = protocol.unwrap_or_default();
    let (protocol_namespace, protocol_name) = (namespace.into(), name.into());
    let PrimitiveId { name, namespace } = primitive.unwrap_or_default();
    let (primitive_namespace, primitive_name) = (namespace.into(), name.into());
    (partition, MapName { protocol_namespace, protocol_name, primitive_namespace, primitive_name })
}

/// The header of a request for a map. Like other clients, this sends all fields.
pub(super) fn request(partition: Partition, map: &MapName) -> RequestHeader {
    RequestHeader {
        protocol: Some(ProtocolId { namespace: text(&map.protocol_namespace), name: text(&map.protocol_name) }),
        primitive: Some(PrimitiveId { name: text(&map.primitive_name), namespace: text(&map.primitive_namespace) }),
        partition: partition.number(),
    }
}

/// The header of an answer. Like other servers, this sends it although it is empty.
pub(super) fn ok() -> Option<ResponseHeader> {
    Some(ResponseHeader::default())
}

/// The header for a request of a stream that was refused.
pub(super) fn error() -> Option<ResponseHeader> {
    Some(ResponseHeader { status: ResponseStatus::Error.into(), ..ResponseHeader::default() })
}

pub(super) fn value(versioned: Versioned) -> map::Value {
    map::Value { value: versioned.value, version: versioned.version }
}

pub(super) fn digest(digest: Digest) -> map::Digest {
    map::Digest { term: digest.term, timestamp: digest.timestamp }
}

pub(super) fn parse_digest(digest: Option<map::Digest>) -> Digest {
    let map::Digest { term, timestamp } = digest.unwrap_or_default();
    Digest { term, timestamp }
}

/// Converts an entry for a stream.
pub(super) fn entry(key: &MapKey, entry: MapEntry) -> map::Entry {
    let value = entry.clone().versioned().map(value);
    map::Entry { key: text(&key.key), value, digest: Some(digest(entry.digest)) }
}

/// Converts an entry of a stream.
pub(super) fn parse_entry(map: &MapName, entry: map::Entry) -> Result<(MapKey, MapEntry), Status> {
    let map::Entry { key, value, digest } = entry;
    let digest = parse_digest(digest);
    // The version and the digest's timestamp are the same number (`atomix.md#operations`).
    if value.as_ref().is_some_and(|value| value.version != digest.timestamp) {
        return Err(Status::invalid_argument("malformed entry: `value.version` must equal `digest.timestamp`"));
    }
    Ok((MapKey { map: map.clone(), key: key.into() }, MapEntry { digest, value: value.map(|value| value.value) }))
}

/// Converts a name or key. They came in as text, so nothing is lost.
pub(super) fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
