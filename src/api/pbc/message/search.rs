//! Encodes the replies of Riak Search.

use std::io::{self, Write};

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::code::Code;
use super::generated::*;
use super::payload::encode;
use super::reply::Reply;
use super::value::EncodedReply;

pub(crate) fn indexes_reply(index: Vec<RpbYokozunaIndex>) -> Reply {
    Reply::Value(EncodedReply::whole(Code::RpbYokozunaIndexGetResp, encode(&RpbYokozunaIndexGetResp { index })))
}

pub(crate) fn schema_reply(schema: RpbYokozunaSchema) -> Reply {
    Reply::Value(EncodedReply::whole(Code::RpbYokozunaSchemaGetResp, encode(&RpbYokozunaSchemaGetResp { schema })))
}

/// The payload is what [`write_doc`] and [`write_totals`] have written.
pub(crate) fn query_reply(payload: Vec<u8>) -> Reply {
    Reply::Value(EncodedReply::whole(Code::RpbSearchQueryResp, payload.into()))
}

/// Writes an `RpbSearchDoc` without building it, since it may have millions of pairs. `pairs` is called twice.
pub(crate) fn write_doc<'a, V: AsRef<str>, I: Iterator<Item = (&'a str, V)>>(
    out: &mut dyn Write,
    pairs: impl Fn() -> I,
) -> io::Result<()> {
    let field_bytes = |length: usize| 1 + encoded_len_varint(length as u64) + length;
    let pair_bytes = |name: &str, value: &V| field_bytes(name.len()) + field_bytes(value.as_ref().len());
    let mut head = Vec::new();
    let mut begin = |number, length: usize, content: &str| {
        head.clear();
        encode_key(number, WireType::LengthDelimited, &mut head);
        encode_varint(length as u64, &mut head);
        out.write_all(&head).and_then(|()| out.write_all(content.as_bytes()))
    };
    begin(1, pairs().map(|(name, value)| field_bytes(pair_bytes(name, &value))).sum(), "")?;
    pairs().try_for_each(|(name, value)| {
        begin(1, pair_bytes(name, &value), "")?;
        begin(1, name.len(), name)?;
        begin(2, value.as_ref().len(), value.as_ref())
    })
}

pub(crate) fn write_totals(out: &mut dyn Write, max_score: f32, found: u64) -> io::Result<()> {
    let num_found = Some(found.try_into().unwrap_or(u32::MAX));
    out.write_all(&RpbSearchQueryResp { docs: Vec::new(), max_score: Some(max_score), num_found }.encode_to_vec())
}
