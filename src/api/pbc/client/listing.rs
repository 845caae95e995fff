//! Listings of buckets and keys, and index queries.

use std::time::Duration;

use bytes::Bytes;

use super::stream::ReplyStream;
use super::{ClientError, unexpected};
use crate::api::pbc::message::generated::rpb_index_req::IndexQueryType;
use crate::api::pbc::message::generated::{RpbIndexReq, RpbListBucketsReq, RpbListKeysReq, RpbPair};
use crate::api::pbc::message::{Reply, Request};
use crate::domain::key::BucketName;

/// What is listed.
pub(crate) enum Listing {
    /// The buckets of a type.
    Buckets(Bytes),
    Keys(BucketName),
    Index(Box<IndexQuery>),
}

/// A query for one term, or for those from `term` to `last`.
pub(crate) struct IndexQuery {
    pub(crate) bucket: BucketName,
    pub(crate) index: Bytes,
    pub(crate) term: Bytes,
    pub(crate) last: Option<Bytes>,
    pub(crate) return_terms: bool,
    pub(crate) term_regex: Option<Bytes>,
    pub(crate) results_max: Option<u32>,
    pub(crate) continuation: Option<Bytes>,
}

/// A part of the results.
#[derive(Default)]
pub(crate) struct Page {
    pub(crate) names: Vec<Bytes>,
    /// Terms with their keys.
    pub(crate) terms: Vec<RpbPair>,
    pub(crate) continuation: Option<Bytes>,
}

impl Listing {
    /// The request for a stream of the results.
    pub(crate) fn request(self, timeout: Option<Duration>) -> Request {
        let timeout = timeout.map(|timeout| u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX));
        let stream = Some(true);
        match self {
            Self::Buckets(name) => Request::ListBuckets(RpbListBucketsReq { timeout, stream, r#type: Some(name) }),
            Self::Keys(BucketName { bucket_type, bucket }) => {
                Request::ListKeys(RpbListKeysReq { bucket: Some(bucket), timeout, r#type: Some(bucket_type) })
            }
            Self::Index(query) => {
                let (qtype, key, range_min) = match query.last {
                    Some(_) => (IndexQueryType::Range, None, Some(query.term)),
                    None => (IndexQueryType::Eq, Some(query.term), None),
                };
                Request::Index(Box::new(RpbIndexReq {
                    r#type: Some(query.bucket.bucket_type),
                    bucket: Some(query.bucket.bucket),
                    index: Some(query.index),
                    qtype: Some(qtype.into()),
                    key,
                    range_min,
                    range_max: query.last,
                    return_terms: Some(query.return_terms),
                    term_regex: query.term_regex,
                    max_results: query.results_max,
                    continuation: query.continuation,
                    timeout,
                    stream,
                    ..RpbIndexReq::default()
                }))
            }
        }
    }
}

impl ReplyStream<'_> {
    /// The next part of a [`Listing`]; `None` after the last one.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Page>, ClientError> {
        let page = |reply| match reply {
            Reply::ListBuckets(part) => Ok(Page { names: part.buckets, ..Page::default() }),
            Reply::ListKeys(part) => Ok(Page { names: part.keys, ..Page::default() }),
            Reply::Index(part) => Ok(Page { names: part.keys, terms: part.results, continuation: part.continuation }),
            reply => Err(unexpected(reply)),
        };
        self.next().await?.map(page).transpose()
    }
}
