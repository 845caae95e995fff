//! Index queries. The results are read page by page, while the client takes them, so that a query never needs more
//! memory than a page.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::expiry::ages::AGES_TOGETHER;
use super::field_indexes::riak::DeclaredRange;
use super::listing::read_before;
use super::{Engine, EngineError};
use crate::domain::index::{IndexRange, Order, Posting, Term};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;
use crate::support::receipt::Receipt;
use crate::support::telemetry::tally::{self, LongWork, Task};

/// A query. It finds all postings in the range, unless the other fields narrow it.
#[derive(Clone, Debug)]
pub struct IndexQuery {
    pub bucket: BucketName,
    /// The range of the index.
    pub range: IndexRange,
    pub order: Order,
    /// The results begin after this posting, which was the last one of an earlier page.
    pub after: Option<Posting>,
    /// The terms must match this pattern. In an index of keys, the keys must match it.
    pub pattern: Option<Pattern>,
    /// The number of postings after which the query ends.
    pub results_max: Option<usize>,
    /// How long the whole query may take. `None` means that it may take for ever.
    pub patience: Option<Duration>,
}

impl IndexQuery {
    /// A query for everything in the range.
    pub fn new(bucket: BucketName, range: IndexRange) -> Self {
        Self { bucket, range, order: Order::Ascending, after: None, pattern: None, results_max: None, patience: None }
    }

    /// The length of the longest index name, term or key in the query.
    fn longest_bytes(&self) -> usize {
        let of_bound = |bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.len(),
            Bound::Unbounded => 0,
        };
        let of_range = match &self.range {
            IndexRange::Keys { from, to } => of_bound(from).max(of_bound(to)),
            IndexRange::Terms { index, from, to } => index.len().max(from.as_bytes().len()).max(to.as_bytes().len()),
        };
        let after = self.after.iter().flat_map(|after| after.term.iter().map(Term::as_bytes).chain([&after.key]));
        after.map(Bytes::len).fold(of_range, usize::max)
    }
}

/// The results of a query that are still to come.
pub struct Postings {
    engine: Engine,
    query: IndexQuery,
    /// Set if an index on a field answers the query.
    declared: Option<Box<DeclaredRange>>,
    deadline: Option<Instant>,
    page_max: usize,
    /// How many more postings are wanted.
    wanted: usize,
    ended: bool,
    work: LongWork,
}

impl Engine {
    /// Begins a query. Its results come in the order of the index, in pages of up to `page_max`.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`] when the bucket's type does not exist. [`EngineError::BucketTooLarge`] or
    /// [`EngineError::KeyTooLarge`] when a name or a bound is too long.
    pub fn query_index(&self, query: IndexQuery, page_max: usize) -> Result<Postings, EngineError> {
        let props = self.inner.buckets.props(&query.bucket).ok_or(EngineError::NoSuchType)?;
        self.inner.check_lookup(&query.bucket, query.longest_bytes())?;
        let declared = DeclaredRange::of(&props, &query.range, query.after.as_ref())?.map(Box::new);
        let deadline = query.patience.and_then(|patience| Instant::now().checked_add(patience));
        let wanted = query.results_max.unwrap_or(usize::MAX);
        let (engine, page_max) = (self.clone(), page_max.max(1));
        let work = tally::begin_long(Task::IndexQuery);
        Ok(Postings { engine, query, declared, deadline, page_max, wanted, ended: wanted == 0, work })
    }
}

impl Postings {
    /// Reads the next page, which is never empty; `None` at the end.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when the whole query takes too long, or a failure of the store.
    pub async fn next(&mut self, receipt: &mut Receipt) -> Result<Option<Vec<Posting>>, EngineError> {
        while !self.ended {
            let mut page = self.read_page(receipt).await.inspect_err(|_| self.work.fail())?;
            page.truncate(self.wanted);
            self.wanted -= page.len();
            self.work.find(page.len());
            self.ended |= self.wanted == 0;
            if !page.is_empty() {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }

    async fn read_page(&mut self, receipt: &mut Receipt) -> Result<Vec<Posting>, EngineError> {
        match self.deadline {
            Some(deadline) if Instant::now() >= deadline => Err(EngineError::Timeout),
            Some(deadline) => read_before(deadline, self.read_matches(receipt)).await?,
            None => self.read_matches(receipt).await,
        }
    }

    /// Reads the next page of the range, and returns the postings that match and have not expired. It reads more than
    /// are wanted if few of them may be left.
    async fn read_matches(&mut self, receipt: &mut Receipt) -> Result<Vec<Posting>, EngineError> {
        let (inner, IndexQuery { bucket, range, order, after, pattern, .. }) = (&self.engine.inner, &self.query);
        let expires = inner.expiry_in(bucket).is_on();
        let wanted = if expires { self.wanted.max(AGES_TOGETHER) } else { self.wanted };
        let limit = if pattern.is_some() { self.page_max } else { self.page_max.min(wanted) };
        let (mut page, ended) = if let Some(declared) = &mut self.declared {
            let (postings, ended) = Box::pin(declared.read(inner, bucket, limit, receipt)).await?;
            (postings.into_iter().map(|posting| (posting, None)).collect(), ended)
        } else {
            let page = inner.store.postings(bucket, range, *order, after.as_ref(), limit, receipt).await?;
            let ended = page.len() < limit;
            (page, ended)
        };
        let last = page.last().map(|(posting, _)| posting.clone());
        if let Some(pattern) = pattern {
            page.retain(|(posting, _)| matches(pattern, posting));
        }
        let page = inner.unexpired_postings(bucket, page, receipt).await?;
        (self.ended, self.query.after) = (ended, last.or(self.query.after.take()));
        Ok(page)
    }
}

fn matches(pattern: &Pattern, posting: &Posting) -> bool {
    match &posting.term {
        Some(term) => pattern.is_match(term.as_bytes()),
        None => pattern.is_match(&posting.key),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::domain::content::Content;
    use crate::domain::dot::ActorId;
    use crate::domain::key::ObjectName;
    use crate::domain::object::PutCondition;
    use crate::engine::{EngineOptions, PutRequest, WriteOptions};
    use crate::tests::SlowStore;

    fn bucket() -> BucketName {
        BucketName::new(None, Bytes::from_static(b"b"))
    }

    /// An engine with the objects 00 to 19. Each has its number in `n_int` and its last digit in `d_bin`.
    async fn engine() -> Engine {
        let options = EngineOptions::default();
        let engine = Engine::start(Arc::new(SlowStore::new(ActorId(1))), options).await.unwrap();
        for number in 0..20 {
            let pair = |index: &'static str, term: i32| (Bytes::from(index), Some(Bytes::from(term.to_string())));
            let put = PutRequest {
                content: Content::default(),
                indexes: vec![pair("N_int", number), pair("d_bin", number % 10)],
                context: None,
                condition: PutCondition::default(),
                options: WriteOptions::default(),
                return_view: false,
            };
            let name = ObjectName { bucket: bucket(), key: Bytes::from(format!("{number:02}")) };
            engine.plain_put(&name, put, None, &mut Receipt::default()).await.unwrap();
        }
        engine
    }

    async fn pages(engine: &Engine, query: IndexQuery, page_max: usize) -> Vec<Vec<Bytes>> {
        let mut postings = engine.query_index(query, page_max).unwrap();
        let mut pages = Vec::new();
        while let Some(page) = postings.next(&mut Receipt::default()).await.unwrap() {
            pages.push(page.into_iter().map(|posting| posting.key).collect());
        }
        assert!(postings.next(&mut Receipt::default()).await.unwrap().is_none());
        pages
    }

    fn numbers() -> IndexQuery {
        let range = IndexRange::between(b"n_int", Bytes::from_static(b"3"), Bytes::from_static(b"9")).unwrap();
        IndexQuery::new(bucket(), range)
    }

    #[tokio::test]
    async fn pages_are_full_but_for_the_last_and_never_empty() {
        let engine = engine().await;
        assert_eq!(pages(&engine, numbers(), 3).await, [vec!["03", "04", "05"], vec!["06", "07", "08"], vec!["09"]]);
        assert_eq!(pages(&engine, numbers(), 7).await, [["03", "04", "05", "06", "07", "08", "09"]]);
        let nothing = IndexQuery::new(bucket(), IndexRange::exact(b"n_int", Bytes::from_static(b"99")).unwrap());
        assert!(pages(&engine, nothing, 3).await.is_empty());
    }

    #[tokio::test]
    async fn results_max_counts_what_the_pattern_leaves() {
        let engine = engine().await;
        let limited = |results_max| IndexQuery { results_max: Some(results_max), ..numbers() };
        assert_eq!(pages(&engine, limited(4), 3).await, [vec!["03", "04", "05"], vec!["06"]]);
        assert!(pages(&engine, limited(0), 3).await.is_empty());

        let range = IndexRange::between(b"d_bin", Bytes::new(), Bytes::from_static(b"z")).unwrap();
        let pattern = Pattern::compile(b"[37]").unwrap();
        let query = IndexQuery { pattern: Some(pattern), results_max: Some(3), ..IndexQuery::new(bucket(), range) };
        assert_eq!(pages(&engine, query, 2).await.concat(), ["03", "13", "07"]);

        let pattern = Pattern::compile(b"^1[05]$").unwrap();
        let query = IndexQuery { pattern: Some(pattern), ..IndexQuery::new(bucket(), IndexRange::BUCKET) };
        assert_eq!(pages(&engine, query, 4).await.concat(), ["10", "15"]);
    }

    #[tokio::test]
    async fn a_query_goes_on_behind_a_posting() {
        let engine = engine().await;
        let mut postings = engine.query_index(numbers(), 2).unwrap();
        let last = postings.next(&mut Receipt::default()).await.unwrap().unwrap().pop();
        let rest = IndexQuery { after: last, results_max: Some(2), ..numbers() };
        assert_eq!(pages(&engine, rest, 10).await, [["05", "06"]]);
    }

    #[tokio::test]
    async fn a_query_that_takes_too_long_ends() {
        let engine = engine().await;
        let query = IndexQuery { patience: Some(Duration::ZERO), ..numbers() };
        let mut postings = engine.query_index(query, 2).unwrap();
        assert!(matches!(postings.next(&mut Receipt::default()).await, Err(EngineError::Timeout)));
    }

    #[tokio::test]
    async fn a_bucket_type_must_be_there() {
        let engine = engine().await;
        let bucket = BucketName::new(Some(Bytes::from_static(b"none")), Bytes::new());
        let query = IndexQuery::new(bucket, IndexRange::BUCKET);
        assert!(matches!(engine.query_index(query, 2), Err(EngineError::NoSuchType)));
    }
}
