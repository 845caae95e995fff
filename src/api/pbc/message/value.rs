//! Encodes the value of a data type into a reply while it is read, so that a large value is in memory only once.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use smallvec::SmallVec;

use super::code::Code;
use super::generated::map_field::MapFieldType;
use super::generated::{DtFetchResp, DtUpdateResp};

/// The value is larger than a reply may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueTooLarge;

/// The message that will contain the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueReply {
    /// `DtFetchResp`, which has the value in a nested message.
    Fetch,
    /// `DtUpdateResp`, which has the fields of the value itself.
    Update,
}

/// The field numbers of a value. They differ between the two messages.
#[derive(Clone, Copy)]
struct Numbers {
    counter: u32,
    set: u32,
    map: u32,
    hll: u32,
    gset: u32,
}

const DT_VALUE: Numbers = Numbers { counter: 1, set: 2, map: 3, hll: 4, gset: 5 };
const DT_UPDATE_RESP: Numbers = Numbers { counter: 3, set: 4, map: 5, hll: 6, gset: 7 };

// `MapEntry` also has registers and flags, but no hlls or gsets.
const ENTRY_FIELD: u32 = 1;
const ENTRY_COUNTER: u32 = 2;
const ENTRY_SET: u32 = 3;
const ENTRY_REGISTER: u32 = 4;
const ENTRY_FLAG: u32 = 5;
const ENTRY_MAP: u32 = 6;
// The fields of `MapField`.
const FIELD_NAME: u32 = 1;
const FIELD_TYPE: u32 = 2;

/// The first capacity for fields and members, in bytes. Small values never outgrow it.
const FIRST_BYTES: usize = 512;
/// A larger value gets hardly more room than it needs.
const EXACT_FROM_BYTES: usize = 1024 * 1024;

/// Encodes a value part by part. A map field has a begin and an end. Every other part belongs to the innermost open
/// field, or to the value itself if none is open.
#[derive(Debug)]
pub(crate) struct ValueEncoder {
    reply: ValueReply,
    size_bytes_max: usize,
    encoded: Vec<u8>,
    /// For each open entry, the position of its content. The byte before it is kept for the length.
    entries: SmallVec<usize, 4>,
}

impl ValueEncoder {
    /// An encoder for values of up to `size_bytes_max` bytes.
    pub(crate) fn new(reply: ValueReply, size_bytes_max: usize) -> Self {
        Self { reply, size_bytes_max, encoded: Vec::new(), entries: SmallVec::new() }
    }

    /// Adds the value of a counter.
    pub(crate) fn counter(&mut self, value: i64) -> Result<(), ValueTooLarge> {
        let number = self.number(|numbers| numbers.counter, ENTRY_COUNTER);
        prost::encoding::sint64::encode(number, &value, &mut self.encoded);
        self.check_size()
    }

    /// Adds a member of a set.
    pub(crate) fn set_member(&mut self, member: &[u8]) -> Result<(), ValueTooLarge> {
        let number = self.number(|numbers| numbers.set, ENTRY_SET);
        self.bytes(number, member)
    }

    /// Adds a member of a grow-only set. Maps do not contain such sets.
    pub(crate) fn gset_member(&mut self, member: &[u8]) -> Result<(), ValueTooLarge> {
        let number = self.top().gset;
        self.bytes(number, member)
    }

    /// Adds the estimate of a HyperLogLog. Maps do not contain HyperLogLogs.
    pub(crate) fn hll(&mut self, estimate: u64) -> Result<(), ValueTooLarge> {
        let number = self.top().hll;
        prost::encoding::uint64::encode(number, &estimate, &mut self.encoded);
        self.check_size()
    }

    /// Adds the value of a register. Registers exist only in maps.
    pub(crate) fn register(&mut self, value: Option<&[u8]>) -> Result<(), ValueTooLarge> {
        value.map_or(Ok(()), |value| self.bytes(ENTRY_REGISTER, value))
    }

    /// Adds a flag. Flags exist only in maps.
    pub(crate) fn flag(&mut self, enabled: bool) -> Result<(), ValueTooLarge> {
        prost::encoding::bool::encode(ENTRY_FLAG, &enabled, &mut self.encoded);
        self.check_size()
    }

    /// Begins a field of the current map.
    #[cfg(test)]
    fn begin_field(&mut self, name: &Bytes, kind: MapFieldType) -> Result<(), ValueTooLarge> {
        self.begin_entry(name, kind)
    }

    pub(crate) fn begin_entry(&mut self, name: &[u8], kind: MapFieldType) -> Result<(), ValueTooLarge> {
        let number = self.number(|numbers| numbers.map, ENTRY_MAP);
        self.begin(number);
        self.encoded.push(0);
        self.entries.push(self.encoded.len());
        // The type and both keys have a byte each.
        let field_bytes = encoded_len_varint(name.len() as u64) + name.len() + 3;
        self.begin(ENTRY_FIELD);
        self.varint(field_bytes);
        self.bytes(FIELD_NAME, name)?;
        self.encoded.extend_from_slice(&[(FIELD_TYPE << 3 | WireType::Varint as u32) as u8, kind as u8]);
        self.check_size()
    }

    /// Ends the innermost open field. Its length comes before its content, but is known only now.
    #[expect(clippy::indexing_slicing, reason = "the buffer has just got room for the prefix")]
    pub(crate) fn end_field(&mut self) -> Result<(), ValueTooLarge> {
        let Some(start) = self.entries.pop() else { return Ok(()) };
        let length = self.encoded.len() - start;
        if let Ok(small @ ..0x80) = u8::try_from(length) {
            self.encoded[start - 1] = small;
            return Ok(());
        }
        let more = encoded_len_varint(length as u64) - 1;
        self.encoded.resize(start + more + length, 0);
        self.encoded.copy_within(start..start + length, start + more);
        encode_varint(length as u64, &mut &mut self.encoded[start - 1..start + more]);
        self.check_size()
    }

    /// Returns the encoded value.
    pub(crate) fn finish(self) -> EncodedValue {
        EncodedValue { reply: self.reply, encoded: self.encoded.into() }
    }

    pub(crate) fn room_bytes(&self) -> usize {
        self.size_bytes_max.saturating_sub(self.encoded.len())
    }

    /// Discards all parts, and sets a new limit.
    pub(crate) fn restart(&mut self, size_bytes_max: usize) {
        self.size_bytes_max = size_bytes_max;
        self.encoded.clear();
        self.entries.clear();
    }

    fn top(&self) -> Numbers {
        match self.reply {
            ValueReply::Fetch => DT_VALUE,
            ValueReply::Update => DT_UPDATE_RESP,
        }
    }

    fn number(&self, at_top: impl Fn(Numbers) -> u32, in_entry: u32) -> u32 {
        if self.entries.is_empty() { at_top(self.top()) } else { in_entry }
    }

    /// Begins a protobuf field that has a length.
    #[inline(always)]
    fn begin(&mut self, number: u32) {
        if self.encoded.is_empty() {
            self.encoded.reserve(FIRST_BYTES);
        }
        // All numbers here are below 16, so a key has one byte.
        self.encoded.push((number << 3 | WireType::LengthDelimited as u32) as u8);
    }

    #[inline(always)]
    fn varint(&mut self, number: usize) {
        match u8::try_from(number) {
            Ok(small @ ..0x80) => self.encoded.push(small),
            _ => encode_varint(number as u64, &mut self.encoded),
        }
    }

    #[inline(always)]
    fn bytes(&mut self, number: u32, value: &[u8]) -> Result<(), ValueTooLarge> {
        self.begin(number);
        self.varint(value.len());
        if value.len() > EXACT_FROM_BYTES.max(self.encoded.len()) {
            // Otherwise the next byte would double the buffer.
            self.encoded.reserve_exact(value.len() + FIRST_BYTES);
        }
        self.encoded.extend_from_slice(value);
        self.check_size()
    }

    fn check_size(&self) -> Result<(), ValueTooLarge> {
        if self.encoded.len() > self.size_bytes_max { Err(ValueTooLarge) } else { Ok(()) }
    }
}

/// An encoded value for a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedValue {
    reply: ValueReply,
    encoded: Bytes,
}

/// A reply with an encoded value. `head` comes before the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedReply {
    code: Code,
    head: Bytes,
    value: Bytes,
}

impl EncodedReply {
    /// The reply to a fetch. The value must have been encoded for [`ValueReply::Fetch`].
    pub fn fetch(reply: &DtFetchResp, value: EncodedValue) -> Self {
        debug_assert_eq!(value.reply, ValueReply::Fetch);
        let mut head = Vec::with_capacity(reply.encoded_len() + 1 + encoded_len_varint(value.encoded.len() as u64));
        // The generated encoder would clone the context, which allocates its reference count.
        if let Some(context) = &reply.context {
            encode_key(1, WireType::LengthDelimited, &mut head);
            encode_varint(context.len() as u64, &mut head);
            head.extend_from_slice(context);
        }
        DtFetchResp { context: None, r#type: reply.r#type, value: reply.value.clone() }.encode_raw(&mut head);
        encode_key(3, WireType::LengthDelimited, &mut head);
        encode_varint(value.encoded.len() as u64, &mut head);
        Self { code: Code::DtFetchResp, head: head.into(), value: value.encoded }
    }

    /// The reply to an update. The value must have been encoded for [`ValueReply::Update`].
    pub fn update(reply: &DtUpdateResp, value: EncodedValue) -> Self {
        debug_assert_eq!(value.reply, ValueReply::Update);
        Self { code: Code::DtUpdateResp, head: reply.encode_to_vec().into(), value: value.encoded }
    }

    pub(crate) fn whole(code: Code, payload: Bytes) -> Self {
        Self { code, head: payload, value: Bytes::new() }
    }

    pub(super) fn code(&self) -> Code {
        self.code
    }

    pub(crate) fn into_parts(self) -> [Bytes; 2] {
        [self.head, self.value]
    }

    /// The payload in two parts.
    pub fn parts(&self) -> [Bytes; 2] {
        [self.head.clone(), self.value.clone()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::pbc::message::Reply;
    use crate::api::pbc::message::generated::{DtValue, MapEntry, MapField};

    fn write(encoder: &mut ValueEncoder) -> Result<(), ValueTooLarge> {
        let name = Bytes::from_static(b"f");
        encoder.begin_field(&name, MapFieldType::Counter)?;
        encoder.counter(-3)?;
        encoder.end_field()?;
        encoder.begin_field(&name, MapFieldType::Map)?;
        encoder.begin_field(&Bytes::new(), MapFieldType::Register)?;
        encoder.register(Some(&[b'x'; 300]))?;
        encoder.end_field()?;
        encoder.begin_field(&name, MapFieldType::Flag)?;
        encoder.flag(false)?;
        encoder.end_field()?;
        encoder.end_field()?;
        encoder.begin_field(&name, MapFieldType::Set)?;
        encoder.set_member(b"a")?;
        encoder.set_member(b"")?;
        encoder.end_field()
    }

    fn entries() -> Vec<MapEntry> {
        let entry = |name: &'static str, kind: MapFieldType| MapEntry {
            field: MapField { name: Some(name.into()), r#type: Some(kind.into()) },
            ..MapEntry::default()
        };
        let inside = vec![
            MapEntry { register_value: Some(vec![b'x'; 300].into()), ..entry("", MapFieldType::Register) },
            MapEntry { flag_value: Some(false), ..entry("f", MapFieldType::Flag) },
        ];
        vec![
            MapEntry { counter_value: Some(-3), ..entry("f", MapFieldType::Counter) },
            MapEntry { map_value: inside, ..entry("f", MapFieldType::Map) },
            MapEntry { set_value: vec!["a".into(), "".into()], ..entry("f", MapFieldType::Set) },
        ]
    }

    fn encoded(reply: ValueReply) -> EncodedValue {
        let mut encoder = ValueEncoder::new(reply, 10_000);
        write(&mut encoder).unwrap();
        encoder.finish()
    }

    #[test]
    fn a_fetch_is_what_the_whole_message_would_be() {
        let head = DtFetchResp { context: Some("c".into()), r#type: 3, value: None };
        let whole = DtFetchResp { value: Some(DtValue { map_value: entries(), ..DtValue::default() }), ..head.clone() };
        let [first, second] = EncodedReply::fetch(&head, encoded(ValueReply::Fetch)).parts();
        assert_eq!([first, second].concat(), Reply::DtFetch(whole.into()).encode());
    }

    #[test]
    fn an_update_is_what_the_whole_message_would_be() {
        let head = DtUpdateResp { key: Some("k".into()), context: Some("c".into()), ..DtUpdateResp::default() };
        let whole = DtUpdateResp { map_value: entries(), ..head.clone() };
        let [first, second] = EncodedReply::update(&head, encoded(ValueReply::Update)).parts();
        assert_eq!([first, second].concat(), Reply::DtUpdate(whole.into()).encode());
    }

    #[test]
    fn values_of_other_types_stand_under_their_numbers() {
        let mut encoder = ValueEncoder::new(ValueReply::Fetch, 100);
        encoder.hll(2).unwrap();
        encoder.gset_member(b"a").unwrap();
        encoder.counter(0).unwrap();
        assert_eq!(encoder.finish().encoded, Bytes::from_static(b"\x20\x02\x2a\x01a\x08\x00"));
        let mut encoder = ValueEncoder::new(ValueReply::Update, 100);
        encoder.hll(2).unwrap();
        encoder.gset_member(b"a").unwrap();
        encoder.counter(-4).unwrap();
        assert_eq!(encoder.finish().encoded, Bytes::from_static(b"\x30\x02\x3a\x01a\x18\x07"));
    }

    #[test]
    fn what_outgrows_the_limit_is_told_at_once() {
        let mut encoder = ValueEncoder::new(ValueReply::Fetch, 6);
        assert_eq!(encoder.set_member(b"1234"), Ok(()));
        assert_eq!(encoder.set_member(b""), Err(ValueTooLarge));
    }
}
