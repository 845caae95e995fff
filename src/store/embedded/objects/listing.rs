//! Lists names: the keys of a bucket, and the buckets of a type.
//!
//! Keys that are too long for a row key are cut, and end with a hash. So the rows of long names with the same beginning
//! may be in the order of their hashes.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::header::Header;
use crate::domain::key::{BucketName, ObjectName, prefix_end};
use crate::store::embedded::tree::view::{Range, View};
use crate::store::embedded::{row_key, row_value};
use crate::support::receipt::StoreError;

/// The listed keys of a bucket after `after`.
pub(crate) fn keys(
    view: &dyn View,
    bucket: &BucketName,
    after: Option<Bytes>,
    limit: usize,
) -> Result<Vec<Bytes>, StoreError> {
    let prefix = row_key::bucket(bucket);
    let mut range = Range::prefix(row_key::scan_prefix(&prefix));
    if let Some(key) = after {
        range = range.after(&row_key::name(&ObjectName { bucket: bucket.clone(), key }).row);
    }
    let mut keys = Vec::new();
    if limit == 0 {
        return Ok(keys);
    }
    visit_listed(view, range, &mut |name| {
        if name.bucket == *bucket {
            keys.push(name.key);
        }
        keys.len() >= limit
    })?;
    Ok(keys)
}

/// The buckets of a type after `after` that have a listed key. This looks for the first listed key of each bucket, and
/// then jumps to the next bucket. So the cost depends on the number of buckets.
pub(crate) fn buckets(
    view: &dyn View,
    bucket_type: &Bytes,
    after: Option<Bytes>,
    limit: usize,
) -> Result<Vec<Bytes>, StoreError> {
    let type_prefix = row_key::bucket_type(bucket_type);
    let type_end = prefix_end(row_key::scan_prefix(&type_prefix));
    let prefix_of =
        |bucket: &Bytes| row_key::bucket(&BucketName { bucket_type: bucket_type.clone(), bucket: bucket.clone() });
    let is_cut = |prefix: &[u8]| row_key::scan_prefix(prefix).len() < prefix.len();
    let mut start = match &after {
        None => Some(row_key::scan_prefix(&type_prefix).to_vec()),
        Some(bucket) => {
            let prefix = prefix_of(bucket);
            let group = row_key::scan_prefix(&prefix);
            // Buckets whose prefixes are cut to the same bytes are read together. So there may be several of them.
            if is_cut(&prefix) { Some(group.to_vec()) } else { prefix_end(group) }
        }
    };
    let mut buckets = Vec::new();
    while let Some(from) = start.take()
        && buckets.len() < limit
    {
        let end = type_end.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let mut found = None;
        visit_listed(view, Range { start: Bound::Included(from), end }, &mut |name| {
            let inside = name.bucket.bucket_type == *bucket_type;
            found = inside.then_some(name.bucket.bucket);
            inside
        })?;
        let Some(bucket) = found else { break };
        let prefix = prefix_of(&bucket);
        let group = row_key::scan_prefix(&prefix);
        if is_cut(&prefix) {
            let names = buckets_of_group(view, bucket_type, group)?;
            buckets.extend(names.into_iter().filter(|name| after.as_ref().is_none_or(|after| name > after)));
        } else {
            buckets.push(bucket);
        }
        start = prefix_end(group);
    }
    buckets.truncate(limit);
    Ok(buckets)
}

/// The buckets whose prefixes are cut to the same bytes. Their rows are mixed, so all of them must be read.
fn buckets_of_group(view: &dyn View, bucket_type: &Bytes, group: &[u8]) -> Result<BTreeSet<Bytes>, StoreError> {
    let mut buckets = BTreeSet::new();
    visit_listed(view, Range::prefix(group), &mut |name| {
        if name.bucket.bucket_type == *bucket_type {
            buckets.insert(name.bucket.bucket);
        }
        false
    })?;
    Ok(buckets)
}

/// Visits the names of listed objects, until the visitor has enough.
fn visit_listed(view: &dyn View, range: Range, enough: &mut dyn FnMut(ObjectName) -> bool) -> Result<(), StoreError> {
    view.scan(range, &mut |row, value| {
        let (key, value) = row_value::open(&row, value)?;
        let done = Header::is_listed_in(&value)? && enough(row_key::parse_name(&key)?);
        Ok(if done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
}
