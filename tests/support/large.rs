//! Requests for tests of large sets and long listings. They use the bucket `b`.

use bytes::Bytes;
use ombak::internals::message::generated::{DtOp, RpbIndexReq, RpbListBucketsReq, RpbListKeysReq, SetOp};
use ombak::internals::message::{Reply, Request};

/// Members of at least eight bytes.
pub fn members(numbers: std::ops::Range<usize>, bytes: usize) -> Vec<Bytes> {
    numbers.map(|number| [format!("{number:08}").into_bytes(), vec![b'x'; bytes - 8]].concat().into()).collect()
}

pub fn change(adds: Vec<Bytes>, removes: Vec<Bytes>) -> DtOp {
    DtOp { set_op: Some(SetOp { adds, removes }), ..DtOp::default() }
}

pub fn keys(timeout_ms: u32) -> Request {
    Request::ListKeys(RpbListKeysReq { bucket: Some("b".into()), timeout: Some(timeout_ms), r#type: None })
}

pub fn buckets() -> Request {
    Request::ListBuckets(RpbListBucketsReq { timeout: Some(60_000), ..RpbListBucketsReq::default() })
}

pub fn bucket_query() -> Request {
    let (bucket, index) = (Some(Bytes::from("b")), Some("$bucket".into()));
    Request::Index(Box::new(RpbIndexReq {
        key: bucket.clone(),
        bucket,
        index,
        qtype: Some(0),
        ..RpbIndexReq::default()
    }))
}

/// The number of names in a reply to a listing or a query.
pub fn names_in(reply: &Reply) -> usize {
    match reply {
        Reply::ListKeys(page) => page.keys.len(),
        Reply::ListBuckets(page) => page.buckets.len(),
        Reply::Index(page) => page.keys.len(),
        reply => panic!("{reply:?}"),
    }
}
