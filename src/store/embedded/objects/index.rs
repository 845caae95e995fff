//! Queries indexes: the postings of a range, in the order of their terms and keys.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::header::Header;
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName, prefix_end};
use crate::store::DatedPosting;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::view::{Range, View};
use crate::store::embedded::{row_key, row_value};
use crate::support::receipt::StoreError;

/// The postings of a range after `after`, in the order of their whole keys: see [`Ordered`].
pub(crate) fn postings(
    view: &TreeView,
    bucket: &BucketName,
    range: &IndexRange,
    order: Order,
    after: Option<&Posting>,
    limit: usize,
) -> Result<Vec<DatedPosting>, StoreError> {
    // A deferred write may change any index entry of its object.
    view.outdated().check_all(row_key::scan_prefix(&row_key::bucket(bucket)))?;
    let mut found = Ordered::new(limit, order);
    let Some(bounds) = PostingBounds::new(bucket, range, order, after) else { return Ok(Vec::new()) };
    if limit == 0 {
        return Ok(Vec::new());
    }
    let kind = range.term_kind();
    let written = if kind.is_some() { row_value::decode_posting } else { Header::last_write_in };
    let mut visit = |row: Bytes, value| {
        if !found.takes(&row) {
            return Ok(ControlFlow::Break(()));
        }
        let (key, value) = row_value::open(&row, value)?;
        // A scan by a cut prefix also finds rows of other indexes.
        let Some(rest) = key.strip_prefix(&bounds.prefix[..]) else { return Ok(ControlFlow::Continue(())) };
        let posting = match kind {
            Some(kind) => row_key::parse_posting(rest, kind)?,
            None => row_key::parse_name_in_bucket(rest)?,
        };
        let is_wanted = range.contains(&posting) && order.follows(&posting, after);
        if is_wanted && (kind.is_some() || Header::is_listed_in(&value)?) {
            found.add(&row, (posting, written(&value)));
        }
        Ok(if found.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    };
    match order {
        Order::Ascending => view.scan(bounds.rows, &mut visit)?,
        Order::Descending => view.scan_backward(bounds.rows, &mut visit)?,
    }
    Ok(found.into_items())
}

/// The rows of a range of postings. If keys were cut to the same bytes, there may be rows of other postings between
/// them.
struct PostingBounds {
    /// The beginning of all whole keys in the index.
    prefix: Vec<u8>,
    rows: Range,
}

impl PostingBounds {
    /// `None` if the range is empty.
    fn new(bucket: &BucketName, range: &IndexRange, order: Order, after: Option<&Posting>) -> Option<Self> {
        let name = |key: &Bytes| {
            let row = row_key::name(&ObjectName { bucket: bucket.clone(), key: key.clone() });
            row.whole.unwrap_or(row.row).to_vec()
        };
        let (prefix, low, high) = match range {
            IndexRange::Keys { from, to } => {
                let whole = |bound: &Bound<Bytes>| match bound {
                    Bound::Included(key) | Bound::Excluded(key) => Some(name(key)),
                    Bound::Unbounded => None,
                };
                (row_key::bucket(bucket), whole(from), whole(to))
            }
            IndexRange::Terms { index, from, to } => {
                let low = row_key::index_term(bucket, index, from);
                (row_key::index(bucket, index), Some(low), Some(row_key::index_term(bucket, index, to)))
            }
        };
        let resumed = after.and_then(|posting| match (&posting.term, range) {
            (None, IndexRange::Keys { .. }) => Some(name(&posting.key)),
            (Some(term), IndexRange::Terms { index, .. }) => {
                let row =
                    row_key::posting(&ObjectName { bucket: bucket.clone(), key: posting.key.clone() }, index, term);
                Some(row.whole.unwrap_or(row.row).to_vec())
            }
            // `after` belongs to another index. In this case, each posting is compared with it.
            _ => None,
        });
        let (after, before) = if order == Order::Ascending { (resumed, None) } else { (None, resumed) };
        let start = row_key::scan_prefix(low.max(after).as_ref().unwrap_or(&prefix)).to_vec();
        let ends = [high.as_ref().unwrap_or(&prefix)].into_iter().chain(&before);
        let end = ends.filter_map(|last| prefix_end(row_key::scan_prefix(last))).min();
        if end.as_ref().is_some_and(|end| *end <= start) {
            return None;
        }
        let rows = Range { start: Bound::Included(start), end: end.map_or(Bound::Unbounded, Bound::Excluded) };
        Some(Self { prefix, rows })
    }
}

/// Collects up to `limit` items in the order of their whole keys. Rows whose keys were cut to the same bytes are a
/// group, and are in the order of their hashes. Of each group, this keeps the first items. A group is complete when
/// the scan has passed it.
struct Ordered<T> {
    limit: usize,
    order: Order,
    items: Vec<T>,
    group: Option<(Bytes, BTreeSet<T>)>,
}

impl<T: Ord> Ordered<T> {
    fn new(limit: usize, order: Order) -> Self {
        Self { limit, order, items: Vec::new(), group: None }
    }

    /// Completes the group if the row does not belong to it. Returns whether the row may still be part of the result.
    fn takes(&mut self, row: &Bytes) -> bool {
        if self.group.as_ref().is_some_and(|(beginning, _)| !(row_key::is_cut(row) && row.starts_with(beginning))) {
            self.close_group();
        }
        !self.is_full()
    }

    /// Adds the item of a row.
    fn add(&mut self, row: &Bytes, item: T) {
        if !row_key::is_cut(row) {
            self.items.push(item);
            return;
        }
        let beginning = row.slice_ref(row_key::scan_prefix(row));
        let (_, group) = self.group.get_or_insert_with(|| (beginning, BTreeSet::new()));
        group.insert(item);
        if self.items.len() + group.len() > self.limit {
            _ = if self.order == Order::Ascending { group.pop_last() } else { group.pop_first() };
        }
    }

    /// Whether later rows cannot change the result any more.
    fn is_full(&self) -> bool {
        self.group.is_none() && self.items.len() >= self.limit
    }

    fn close_group(&mut self) {
        if let Some((_, group)) = self.group.take() {
            match self.order {
                Order::Ascending => self.items.extend(group),
                Order::Descending => self.items.extend(group.into_iter().rev()),
            }
        }
    }

    fn into_items(mut self) -> Vec<T> {
        self.close_group();
        self.items
    }
}
