//! Single pages of the keys or buckets that begin with a prefix, in the order of their bytes.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use super::{Engine, EngineError, IndexQuery};
use crate::domain::index::{IndexRange, Order};
use crate::domain::key::{BucketName, prefix_end};
use crate::support::receipt::Receipt;

/// Every store orders buckets by at least so many of their first bytes.
const ORDERED_BYTES: usize = 512;

/// The first names that have a prefix and follow `after`.
#[derive(Clone, Debug)]
pub(crate) struct NamesRequest {
    pub(crate) prefix: Bytes,
    pub(crate) after: Option<Bytes>,
    pub(crate) count_max: usize,
    pub(crate) patience: Duration,
}

impl Engine {
    pub(crate) async fn key_page(
        &self,
        bucket: BucketName,
        NamesRequest { prefix, after, count_max, patience }: NamesRequest,
        order: Order,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, EngineError> {
        let (mut from, mut end) = (Bound::Included(prefix.clone()), prefix_end(&prefix).map(Bytes::from));
        match order {
            Order::Ascending => from = after.filter(|after| *after >= prefix).map_or(from, Bound::Excluded),
            Order::Descending => end = end.into_iter().chain(after).min(),
        }
        let is_empty =
            matches!((&from, &end), (Bound::Included(from) | Bound::Excluded(from), Some(end)) if from >= end);
        let to = end.map_or(Bound::Unbounded, Bound::Excluded);
        let query = IndexQuery { order, ..IndexQuery::new(bucket, IndexRange::Keys { from, to }) };
        let results_max = Some(if is_empty { 0 } else { count_max });
        let mut postings =
            self.query_index(IndexQuery { results_max, patience: Some(patience), ..query }, count_max)?;
        let mut keys = Vec::new();
        while let Some(page) = postings.next(receipt).await? {
            keys.extend(page.into_iter().map(|posting| posting.key));
        }
        Ok(keys)
    }

    pub(crate) async fn bucket_page(
        &self,
        bucket_type: Bytes,
        NamesRequest { prefix, after, count_max, patience }: NamesRequest,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, EngineError> {
        let ordered = &prefix[..prefix.len().min(ORDERED_BYTES)];
        let mut listing = self.list_buckets(bucket_type, patience, count_max)?.after(after.max(before(ordered)));
        let mut buckets = Vec::new();
        while let Some(page) = listing.next(receipt).await? {
            let is_past = page.last().is_some_and(|last| last[..] > *ordered && !last.starts_with(ordered));
            buckets.extend(page.into_iter().filter(|bucket| bucket.starts_with(&prefix)));
            if is_past || buckets.len() >= count_max {
                break;
            }
        }
        buckets.truncate(count_max);
        Ok(buckets)
    }
}

/// A name shortly before all that have the prefix.
fn before(prefix: &[u8]) -> Option<Bytes> {
    let (last, beginning) = prefix.split_last()?;
    let end = last.checked_sub(1).map_or(Vec::new(), |lower| vec![lower, u8::MAX, u8::MAX]);
    Some([beginning, &end].concat().into())
}
