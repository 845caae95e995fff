//! Runs a query. An index only suggests candidates: a map's own values decide whether it matches, and where it belongs.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use ahash::{HashMap, HashMapExt};
use bytes::Bytes;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::candidates::Candidates;
use crate::domain::datatype::DataType;
use crate::domain::dot::Time;
use crate::domain::expiry::Expiry;
use crate::domain::index::Order;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::BucketProps;
use crate::domain::query::definition::FieldIndex;
use crate::domain::query::plan::{Cursor, Plan, Position, Query};
use crate::domain::query::{QueryError, SKIPPED_MAX};
use crate::domain::selection::{LiveCells, Selection};
use crate::engine::listing::read_before;
use crate::engine::{Engine, EngineError};
use crate::support::join::join_all;
use crate::support::receipt::Receipt;
use crate::support::sorting::DynSort;

/// The number of maps that are tested at a time.
const TOGETHER: usize = 64;

/// A query with its plan.
pub(crate) struct PlannedQuery<'a> {
    engine: &'a Engine,
    bucket: &'a BucketName,
    props: Arc<BucketProps>,
    expiry: Expiry,
    query: Query,
    plan: Plan,
    /// The cells that decide whether and where a map matches.
    pub(crate) selections: Arc<[Selection]>,
    now: Time,
    deadline: Instant,
}

impl Engine {
    pub(crate) async fn plan_query<'a>(
        &'a self,
        bucket: &'a BucketName,
        query: Query,
    ) -> Result<PlannedQuery<'a>, EngineError> {
        let inner = &self.inner;
        let props = inner.buckets.props(bucket).ok_or(EngineError::NoSuchType)?;
        if props.data_type_in(bucket) != Some(DataType::Map) {
            return Err(QueryError::NotMaps.into());
        }
        inner.check_lookup(bucket, 0)?;
        let expiry = inner.expiry(&props);
        inner.check_clock(&expiry)?;
        let deadline = Instant::now() + inner.options.request_timeout_default;
        let now = Time(inner.clock.wall().as_micros() as u64);
        let plan = query.plan(&inner.complete_indexes(bucket).await?, now).ok_or(QueryError::WrongCursor)?;
        let selections = query.selections(&plan).into();
        Ok(PlannedQuery { engine: self, bucket, props, expiry, query, plan, selections, now, deadline })
    }
}

impl<'a> PlannedQuery<'a> {
    async fn next(
        &self,
        candidates: &mut Candidates,
        count: usize,
        receipt: &mut Receipt,
    ) -> Result<Vec<Position>, EngineError> {
        Ok(read_before(self.deadline, candidates.next(&*self.engine.inner.store, self.bucket, count, receipt))
            .await??)
    }

    /// Reads only the cells that matter. Returns the position of each map that matches.
    async fn test(&self, keys: &[Position], receipt: &mut Receipt) -> Result<Vec<Option<Position>>, EngineError> {
        let inner = &self.engine.inner;
        let mut selections = [&self.selections[..], &self.expiry.selections()].concat();
        // Plain values can be large, and matter only for the expiry.
        selections.retain(|selection| self.expiry.is_on() || *selection != Selection::Siblings);
        let (selections, demand) = (&selections, inner.majority_of(&self.props));
        let test = async |candidate: &Position| {
            let (name, mut receipt) =
                (ObjectName { bucket: self.bucket.clone(), key: candidate.key.clone() }, Receipt::default());
            receipt.memory.draw_on(&inner.options.budget.answers, demand.timeout);
            let position = inner.store.read(&name, selections, demand, &mut receipt).await.map(|seen| {
                let exists = !seen.cells.data_type_clock().is_empty() && !inner.has_expired(&self.expiry, &seen.cells);
                self.query.position(&self.plan, name.key.clone(), &seen.cells, self.now).filter(|_| exists)
            });
            receipt.memory.release();
            (position, receipt)
        };
        let mut positions = Vec::with_capacity(keys.len());
        for together in keys.chunks(TOGETHER) {
            for (position, of_read) in read_before(self.deadline, join_all(together.iter().map(test))).await? {
                receipt.absorb(of_read);
                positions.push(position?);
            }
            tokio::task::yield_now().await;
        }
        Ok(positions)
    }

    /// Fails if the query has read too many maps in vain.
    fn check_skipped(&self, skipped: usize) -> Result<(), EngineError> {
        if skipped <= SKIPPED_MAX {
            return Ok(());
        }
        let declared = self.props.indexes().map(|(_, it)| FieldIndex { id: 0, definition: it.clone() });
        let best = self.query.plan(&declared.collect::<Vec<_>>(), self.now).and_then(|plan| plan.index);
        let fields = |index: &Option<FieldIndex>| index.as_ref().map(|index| index.definition.fields.clone());
        let unused = fields(&best).filter(|best| Some(best) != fields(&self.plan.index).as_ref());
        let ideal = &self.plan.ideal;
        Err(match self.props.indexes().find(|(_, it)| Some(&it.fields) == unused.as_ref()) {
            Some((name, _)) => self.engine.inner.unusable(name),
            None if ideal.0.is_empty() || self.props.indexes().any(|(_, it)| it.fields == *ideal) => {
                QueryError::TooBroad.into()
            }
            None => QueryError::NeedsIndex { fields: ideal.to_string().into() }.into(),
        })
    }

    async fn check_index(&self) -> Result<(), EngineError> {
        let Some(index) = &self.plan.index else { return Ok(()) };
        self.engine.inner.check_kept(self.bucket, index).await
    }

    /// The number of all matches, whatever the cursor.
    pub(crate) async fn count(&self, receipt: &mut Receipt) -> Result<usize, EngineError> {
        let mut candidates = Candidates::new(&self.plan, Order::Ascending, None);
        // A map can have several entries.
        let (mut matches, mut read) = (HashSet::new(), 0);
        loop {
            let page = self.next(&mut candidates, 16 * TOGETHER, receipt).await?;
            if page.is_empty() {
                return self.check_index().await.map(|()| matches.len());
            }
            read += page.len();
            self.engine.afford(page.len() * 2 * size_of::<u128>(), receipt).await?;
            matches.extend(self.test(&page, receipt).await?.into_iter().flatten().map(|found| xxh3_128(&found.key)));
            self.check_skipped(read - matches.len())?;
        }
    }

    /// Begins a page of up to `limit` matches, each with a `T` that the caller makes of the map.
    pub(crate) fn page<T>(&'a self, limit: usize) -> QueryPage<'a, T> {
        let candidates = match self.plan.is_sorted {
            true => Candidates::new(&self.plan, self.query.direction, self.after()),
            false => Candidates::new(&self.plan, Order::Ascending, None),
        };
        let (pending, found) = (VecDeque::new(), HashMap::with_capacity(limit));
        QueryPage { of: self, limit, candidates, is_exhausted: false, pending, reached: None, found, read: 0 }
    }

    fn after(&self) -> Option<&Position> {
        self.query.after.as_ref().map(|cursor| &cursor.position)
    }
}

/// Collects a page. The caller reads the maps of [`next_keys`](Self::next_keys) in order, passes each to
/// [`accept`](Self::accept), and may [`finish`](Self::finish) after any of them.
pub(crate) struct QueryPage<'a, T> {
    of: &'a PlannedQuery<'a>,
    limit: usize,
    candidates: Candidates,
    is_exhausted: bool,
    /// The next candidates, in order.
    pending: VecDeque<Position>,
    /// All matches up to here have been found.
    reached: Option<Position>,
    /// The matches by their keys. If a map has changed since its entry was read, it can be beyond `reached`.
    found: HashMap<Bytes, (Position, T)>,
    read: usize,
}

impl<T> QueryPage<'_, T> {
    fn is_reached(&self, position: &Position) -> bool {
        !self.of.query.direction.follows(position, self.reached.as_ref())
    }

    /// The maps to read next. There are none when the page is complete.
    pub(crate) async fn next_keys(&mut self, receipt: &mut Receipt) -> Result<Vec<Bytes>, EngineError> {
        let placed = self.found.values().filter(|(position, _)| self.is_reached(position)).count();
        let wanted = self.limit.saturating_sub(placed);
        // One more candidate shows whether another page follows.
        while self.pending.len() <= wanted && !self.is_exhausted {
            self.of.check_skipped(self.read.saturating_sub(placed + self.pending.len()))?;
            if self.of.plan.is_sorted {
                self.read_sorted(wanted + 1, receipt).await?
            } else {
                self.sort_all(receipt).await?
            }
        }
        // Without a sorted index, the last candidate must stay, because others may follow it.
        let available = if self.of.plan.is_sorted { usize::MAX } else { self.limit - self.read.min(self.limit) };
        Ok(self.pending.iter().take(wanted.min(available)).map(|candidate| candidate.key.clone()).collect())
    }

    async fn read_sorted(&mut self, wanted: usize, receipt: &mut Receipt) -> Result<(), EngineError> {
        let is_exact = self.of.plan.is_exact;
        let count = if is_exact { wanted - self.pending.len() } else { wanted.max(TOGETHER) };
        let mut page = self.of.next(&mut self.candidates, count, receipt).await?;
        (self.is_exhausted, self.read) = (page.len() < count, self.read + page.len());
        if !is_exact {
            let mut positions = self.of.test(&page, receipt).await?.into_iter();
            page.retain(|_| positions.next().flatten().is_some());
        }
        self.pending.extend(page);
        Ok(())
    }

    /// Tests all candidates, and keeps the first matches.
    async fn sort_all(&mut self, receipt: &mut Receipt) -> Result<(), EngineError> {
        let (direction, mut first, mut read) = (self.of.query.direction, Vec::new(), 0);
        while !self.is_exhausted {
            let page = self.of.next(&mut self.candidates, 16 * TOGETHER, receipt).await?;
            (self.is_exhausted, read) = (page.is_empty(), read + page.len());
            self.of.check_skipped(read)?;
            let matches = self.of.test(&page, receipt).await?.into_iter().flatten();
            first.extend(matches.filter(|position| direction.follows(position, self.of.after())));
            first.dyn_sort_by(|a, b| direction.compare(a, b));
            first.dedup();
            first.truncate(self.limit + 1);
        }
        self.pending = first.into();
        Ok(())
    }

    /// Takes the next map. `cells` are the selected ones from the read that made `item`, unless that read ended early.
    pub(crate) async fn accept(
        &mut self,
        item: Option<T>,
        cells: Option<LiveCells>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let (of, Some(candidate)) = (self.of, self.pending.pop_front()) else { return Ok(()) };
        self.read += usize::from(!of.plan.is_sorted);
        let position = match (&item, cells) {
            (None, _) => None,
            (_, Some(cells)) => of.query.position(&of.plan, candidate.key.clone(), &cells, of.now),
            (_, None) => of.test(std::slice::from_ref(&candidate), receipt).await?.pop().flatten(),
        };
        if let Some(found) = position.filter(|position| of.query.direction.follows(position, of.after())).zip(item) {
            self.found.insert(candidate.key.clone(), found);
        }
        self.reached = Some(candidate);
        Ok(())
    }

    /// Returns the matches in order, and the cursor for the next page.
    pub(crate) async fn finish(mut self) -> Result<(Vec<T>, Option<Cursor>), EngineError> {
        self.of.check_index().await?;
        let (direction, is_last) = (self.of.query.direction, self.is_exhausted && self.pending.is_empty());
        let mut found: Vec<_> = std::mem::take(&mut self.found).into_values().collect();
        found.retain(|(position, _)| is_last || self.is_reached(position));
        found.dyn_sort_by(|a, b| direction.compare(&a.0, &b.0));
        let mut end = self.reached.filter(|_| !is_last);
        if found.len() > self.limit {
            found.truncate(self.limit);
            end = found.last().map(|(position, _)| position.clone());
        }
        let next = end.map(|position| Cursor { order: self.of.plan.order.clone(), direction, position });
        Ok((found.into_iter().map(|(_, item)| item).collect(), next))
    }
}
