//! Merges the ranges of a query's plan into one sequence of candidates.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::domain::index::{IndexRange, Order, Posting, Term};
use crate::domain::key::BucketName;
use crate::domain::query::plan::{Plan, Position};
use crate::store::Objects;
use crate::support::join::join_all;
use crate::support::receipt::{Receipt, StoreError};

/// The fewest postings that are read from one range at a time.
const PAGE_MIN: usize = 8;

struct Source {
    range: IndexRange,
    /// The beginning of all terms in the range, which is not part of a position.
    prefix_bytes: usize,
    after: Option<Posting>,
    read: VecDeque<Position>,
    is_ended: bool,
}

pub(super) struct Candidates {
    sources: Vec<Source>,
    order: Order,
}

impl Candidates {
    pub(super) fn new(plan: &Plan, order: Order, after: Option<&Position>) -> Self {
        let source = |range, prefix: Option<&[u8]>| {
            let term = |after: &Position| prefix.map(|prefix| Term::Binary([prefix, &after.values].concat().into()));
            let after = after.map(|after| Posting { term: term(after), key: after.key.clone() });
            Source { range, prefix_bytes: prefix.map_or(0, <[u8]>::len), after, read: VecDeque::new(), is_ended: false }
        };
        let Some(index) = plan.index.as_ref().map(|index| index.stored_name()) else {
            return Self { sources: vec![source(IndexRange::BUCKET, None)], order };
        };
        let sources = plan.ranges.iter().map(|(prefix, span)| {
            let [from, to] = [&span.start, &span.end].map(|end| Term::Binary([&prefix[..], end].concat().into()));
            source(IndexRange::Terms { index: index.clone(), from, to }, Some(prefix))
        });
        Self { sources: sources.collect(), order }
    }

    /// The next `count` candidates. There are fewer only at the end.
    pub(super) async fn next(
        &mut self,
        store: &dyn Objects,
        bucket: &BucketName,
        count: usize,
        receipt: &mut Receipt,
    ) -> Result<Vec<Position>, StoreError> {
        let (mut found, order) = (Vec::with_capacity(count), self.order);
        while found.len() < count {
            self.sources.retain(|source| !(source.is_ended && source.read.is_empty()));
            if self.sources.iter().any(|source| source.read.is_empty()) {
                let limit = (count - found.len()).div_ceil(self.sources.len()).max(PAGE_MIN);
                let empty = self.sources.iter_mut().filter(|source| source.read.is_empty());
                for (read, of_read) in join_all(empty.map(|source| source.read(store, bucket, order, limit))).await {
                    receipt.absorb(of_read);
                    read?;
                }
                continue;
            }
            let first = self.sources.iter_mut().min_by(|a, b| order.compare(&a.read[0], &b.read[0]));
            let Some(first) = first.and_then(|source| source.read.pop_front()) else { break };
            found.push(first);
        }
        Ok(found)
    }
}

impl Source {
    async fn read(
        &mut self,
        store: &dyn Objects,
        bucket: &BucketName,
        order: Order,
        limit: usize,
    ) -> (Result<(), StoreError>, Receipt) {
        let mut receipt = Receipt::default();
        let read = store.postings(bucket, &self.range, order, self.after.as_ref(), limit, &mut receipt).await;
        let taken = read.map(|page| {
            (self.is_ended, self.after) = (page.len() < limit, page.last().map(|(last, _)| last.clone()));
            self.read.extend(page.into_iter().map(|(Posting { term, key }, _)| {
                let values = term.map_or_else(Bytes::new, |term| term.as_bytes().slice(self.prefix_bytes..));
                Position { values, key }
            }));
        });
        (taken, receipt)
    }
}
