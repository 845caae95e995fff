//! Makes requests of the generated types. The arguments are the fields that matter to tests.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::ops::Range;

use bytes::Bytes;
use ombak::internals::message::Request;
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::map_update::FlagOp;
use ombak::internals::message::generated::*;
use ombak::internals::message::map_op::MapOp;

fn some(text: &(impl AsRef<[u8]> + ?Sized)) -> Option<Bytes> {
    Some(Bytes::copy_from_slice(text.as_ref()))
}

pub fn fetch_req(bucket_type: &str, key: &str) -> DtFetchReq {
    DtFetchReq { bucket: some("b"), key: some(key), r#type: some(bucket_type), ..DtFetchReq::default() }
}

pub fn fetch(bucket_type: &str, key: &str) -> Request {
    Request::DtFetch(fetch_req(bucket_type, key))
}

pub fn update_req(bucket_type: &str, key: &str, op: DtOp) -> DtUpdateReq {
    DtUpdateReq { bucket: some("b"), key: some(key), r#type: some(bucket_type), op: Some(op), ..DtUpdateReq::default() }
}

pub fn update(bucket_type: &str, key: &str, op: DtOp) -> Request {
    Request::DtUpdate(Box::new(update_req(bucket_type, key, op)))
}

pub fn update_with(bucket_type: &str, key: &str, op: DtOp, context: &[u8]) -> Request {
    Request::DtUpdate(Box::new(DtUpdateReq { context: some(context), ..update_req(bucket_type, key, op) }))
}

pub fn counter(increment: i64) -> DtOp {
    DtOp { counter_op: Some(CounterOp { increment: Some(increment) }), ..DtOp::default() }
}

pub fn set_op(adds: &[&str], removes: &[&str]) -> SetOp {
    SetOp { adds: bytes(adds), removes: bytes(removes) }
}

pub fn set(adds: &[&str], removes: &[&str]) -> DtOp {
    DtOp { set_op: Some(set_op(adds, removes)), ..DtOp::default() }
}

pub fn gset(adds: &[&str]) -> DtOp {
    DtOp { gset_op: Some(GSetOp { adds: bytes(adds) }), ..DtOp::default() }
}

pub fn hll(adds: &[&str]) -> DtOp {
    DtOp { hll_op: Some(HllOp { adds: bytes(adds) }), ..DtOp::default() }
}

pub fn map(removes: &[MapField], updates: &[MapUpdate]) -> DtOp {
    DtOp { map_op: Some(MapOp::released(removes, updates)), ..DtOp::default() }
}

pub fn field(name: &str, kind: MapFieldType) -> MapField {
    MapField { name: some(name), r#type: Some(kind.into()) }
}

fn update_of(name: &str, kind: MapFieldType) -> MapUpdate {
    MapUpdate { field: Some(field(name, kind)), ..MapUpdate::default() }
}

pub fn in_counter(name: &str, increment: i64) -> MapUpdate {
    MapUpdate { counter_op: Some(CounterOp { increment: Some(increment) }), ..update_of(name, MapFieldType::Counter) }
}

pub fn in_set(name: &str, adds: &[&str], removes: &[&str]) -> MapUpdate {
    MapUpdate { set_op: Some(set_op(adds, removes)), ..update_of(name, MapFieldType::Set) }
}

/// Changes a set whose members are numbers, padded so that they sort by value.
pub fn change_numbers(name: &str, adds: Range<u64>, removes: Range<u64>) -> MapUpdate {
    let [adds, removes] = [adds, removes].map(|numbers| numbers.map(|number| format!("{number:012}").into()).collect());
    MapUpdate { set_op: Some(SetOp { adds, removes }), ..in_set(name, &[], &[]) }
}

pub fn in_register(name: &str, value: &str) -> MapUpdate {
    MapUpdate { register_op: some(value), ..update_of(name, MapFieldType::Register) }
}

pub fn in_flag(name: &str, enable: bool) -> MapUpdate {
    let op = if enable { FlagOp::Enable } else { FlagOp::Disable };
    MapUpdate { flag_op: Some(op.into()), ..update_of(name, MapFieldType::Flag) }
}

pub fn in_map(name: &str, removes: &[MapField], updates: &[MapUpdate]) -> MapUpdate {
    MapUpdate { map_op: Some(MapOp::released(removes, updates)), ..update_of(name, MapFieldType::Map) }
}

pub fn put(bucket_type: &str, bucket: &str, key: &str, value: &str) -> Request {
    let content = RpbContent { value: Bytes::copy_from_slice(value.as_bytes()), ..RpbContent::default() };
    Request::Put(Box::new(RpbPutReq {
        bucket: some(bucket),
        key: some(key),
        r#type: some(bucket_type),
        content: Some(content),
        ..RpbPutReq::default()
    }))
}

pub fn get(bucket_type: &str, bucket: &str, key: &str) -> Request {
    Request::Get(RpbGetReq { bucket: some(bucket), key: some(key), r#type: some(bucket_type), ..RpbGetReq::default() })
}

pub fn delete(bucket_type: &str, key: &str) -> Request {
    Request::Delete(RpbDelReq { bucket: some("b"), key: some(key), r#type: some(bucket_type), ..RpbDelReq::default() })
}

/// Allows siblings in a bucket of the default type.
pub fn allow_siblings(bucket: &str) -> Request {
    let props = RpbBucketProps { allow_mult: Some(true), ..RpbBucketProps::default() };
    Request::SetBucket(Box::new(RpbSetBucketReq {
        bucket: some(bucket),
        props: Some(props),
        ..RpbSetBucketReq::default()
    }))
}

fn bytes(members: &[&str]) -> Vec<Bytes> {
    members.iter().map(|member| Bytes::copy_from_slice(member.as_bytes())).collect()
}

/// The encoded field `idempotency_key` of a `DtUpdateReq`.
pub fn idempotency_key(key: &str) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::string::encode(1000, &key.to_owned(), &mut field);
    field
}

/// After this request, a server that cannot serve sends errors instead of closing the connection.
pub fn ask_for_errors() -> Request {
    Request::SetClientId(RpbSetClientIdReq { client_id: Some("ombak-stale-reads".into()) })
}

/// The encoded condition that a counter has at least this value.
pub fn counter_at_least(least: i64) -> Vec<u8> {
    let (mut at_least, mut require) = (Vec::new(), Vec::new());
    prost::encoding::sint64::encode(5, &least, &mut at_least);
    prost::encoding::bytes::encode(1002, &at_least, &mut require);
    require
}
