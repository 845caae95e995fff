//! RpbCSBucketReq: the objects of a bucket in the order of their keys, always as a stream
//! (`riak-behaviour.md#bucket-folds`).

use std::ops::Bound;

use bytes::Bytes;

use super::query::stream_refusal;
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbContent, RpbCsBucketReq, RpbCsBucketResp, RpbGetResp, RpbIndexObject};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{required, timeout};
use crate::api::pbc::service::kv::content;
use crate::api::pbc::service::kv::name::listing_refusal;
use crate::api::pbc::service::refusal::{PbcRefusal, QueryFault};
use crate::api::pbc::service::stream::{MakeReplies, Next, ReplyStream};
use crate::api::riak::{ReplyValue, continuation};
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{IndexQuery, Postings};
use crate::support::receipt::Receipt;

/// The number of keys that are read at a time, and the largest number of objects in a frame.
const PAGE_MAX: usize = 100;
/// A frame with this many bytes gets no more objects. Its last object may exceed this size.
const FRAME_SIZE_BYTES_MAX: usize = 1024 * 1024;

pub(in crate::api::pbc::service) fn fold(
    service: &Service,
    request: RpbCsBucketReq,
) -> Result<ReplyStream, PbcRefusal> {
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    let start = required(request.start_key);
    let from = match request.continuation {
        Some(token) => match continuation::decode(&token) {
            Some(Posting { term: None, key }) => Bound::Excluded(key),
            _ => return Err(QueryFault::Continuation(token).into()),
        },
        None if request.start_incl == Some(false) => Bound::Excluded(start),
        None => Bound::Included(start),
    };
    let to = match request.end_key {
        None => Bound::Unbounded,
        Some(end) if request.end_incl == Some(true) => Bound::Included(end),
        Some(end) => Bound::Excluded(end),
    };
    let query = IndexQuery {
        patience: service.options.index_queries.timeout(timeout(request.timeout)),
        ..IndexQuery::new(bucket.clone(), IndexRange::Keys { from, to })
    };
    let keys = service.engine.query_index(query, PAGE_MAX);
    let keys = keys.map_err(|error| listing_refusal(error, &bucket.bucket_type))?;
    let objects_max = request.max_results.map(|max| usize::try_from(max).unwrap_or(usize::MAX));
    let page = Vec::new().into_iter();
    Ok(ReplyStream::new(Fold { service: service.clone(), bucket, keys, page, objects_max, count: 0, last: None }))
}

/// Makes the frames of a fold.
struct Fold {
    service: Service,
    bucket: BucketName,
    keys: Postings,
    /// The keys that were read, but not their objects.
    page: std::vec::IntoIter<Posting>,
    objects_max: Option<usize>,
    /// The number of objects that were sent.
    count: usize,
    /// The key of the last object that was sent.
    last: Option<Bytes>,
}

impl MakeReplies for Fold {
    async fn next(&mut self, receipt: &mut Receipt) -> Result<Next, PbcRefusal> {
        let objects = self.objects(receipt).await?;
        if !objects.is_empty() {
            return Ok(Next::More(Reply::CsBucket(RpbCsBucketResp { objects, ..RpbCsBucketResp::default() })));
        }
        let continuation = self.continuation();
        let end = RpbCsBucketResp { continuation, done: Some(true), ..RpbCsBucketResp::default() };
        Ok(Next::Last(Reply::CsBucket(end)))
    }
}

impl Fold {
    /// The objects of the next frame. The result is empty at the end.
    async fn objects(&mut self, receipt: &mut Receipt) -> Result<Vec<RpbIndexObject>, PbcRefusal> {
        let mut objects = Vec::new();
        let mut size_bytes = 0;
        while !self.is_full() && size_bytes < FRAME_SIZE_BYTES_MAX {
            if let Some(Posting { key, .. }) = self.page.next() {
                let Some(object) = self.object(key.clone(), receipt).await? else { continue };
                self.count += 1;
                self.last = Some(key);
                size_bytes += object.object.content.iter().map(content_size_bytes).sum::<usize>();
                objects.push(object);
            } else if !objects.is_empty() {
                break;
            } else if let Some(page) = self.keys.next(receipt).await.map_err(stream_refusal)? {
                self.page = page.into_iter();
            } else {
                break;
            }
        }
        Ok(objects)
    }

    fn is_full(&self) -> bool {
        self.objects_max.is_some_and(|max| self.count >= max)
    }

    /// The object in the form that a get returns. `None` if it was deleted after its key was read.
    async fn object(&self, key: Bytes, receipt: &mut Receipt) -> Result<Option<RpbIndexObject>, PbcRefusal> {
        let name = ObjectName { bucket: self.bucket.clone(), key };
        let mut typed_value = ReplyValue::of_object(&self.service.engine, &name, &self.service.options)?;
        let view = self.service.engine.look(&name, Some(&mut typed_value), receipt).await?;
        if view.is_deleted() {
            return Ok(None);
        }
        let (content, vclock) = content::to_messages(&name, view, typed_value, false);
        Ok(Some(RpbIndexObject { key: name.key, object: RpbGetResp { content, vclock, unchanged: None } }))
    }

    /// The continuation of a full page. Riak sends it even if nothing follows.
    fn continuation(&mut self) -> Option<Bytes> {
        let key = self.last.take().filter(|_| self.is_full())?;
        Some(continuation::encode(&Posting { term: None, key }))
    }
}

fn content_size_bytes(content: &RpbContent) -> usize {
    let pairs = content.usermeta.iter().chain(&content.indexes);
    let pair = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    content.value.len() + pairs.map(|p| pair(&p.key) + pair(&p.value)).sum::<usize>()
}
