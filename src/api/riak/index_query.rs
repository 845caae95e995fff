//! The rules of index queries (`riak-behaviour.md#index-queries`). A front end applies them in its protocol's order.

use std::time::Duration;

use bytes::Bytes;

use super::{ServiceOptions, continuation};
use crate::domain::index::{IndexRange, Posting, TermKind};
use crate::domain::key::BucketName;
use crate::domain::pattern::Pattern;
use crate::engine::{Engine, EngineError, IndexQuery, Postings};
use crate::support::receipt::Receipt;

/// The number of postings that are read and sent together.
const PAGE_MAX: usize = 512;

/// Whether a query of this range may have a pattern.
pub(crate) fn allows_pattern(range: &IndexRange) -> bool {
    range.term_kind() != Some(TermKind::Integer)
}

/// A query as a client puts it.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) bucket: BucketName,
    pub(crate) range: IndexRange,
    /// Whether it is for a single term.
    pub(crate) is_exact: bool,
    pub(crate) return_terms: bool,
    pub(crate) pattern: Option<Pattern>,
    /// The [position](continuation::position) in its continuation.
    pub(crate) after: Option<Posting>,
    pub(crate) results_max: Option<usize>,
    pub(crate) timeout: Option<Duration>,
}

impl Query {
    /// Whether each key of the results comes with its term.
    pub(crate) fn has_terms(&self) -> bool {
        self.return_terms && !self.is_exact && self.range.term_kind().is_some()
    }

    /// The pattern that applies. Riak ignores it in a query of `$bucket`.
    pub(crate) fn take_pattern(&mut self) -> Option<Pattern> {
        self.pattern.take().filter(|_| self.range != IndexRange::BUCKET)
    }

    pub(crate) fn start(mut self, engine: &Engine, options: &ServiceOptions) -> Result<Results, EngineError> {
        let (has_terms, pattern) = (self.has_terms(), self.take_pattern());
        let Self { bucket, range, is_exact, after, results_max, timeout, .. } = self;
        let timeout = options.index_queries.timeout(timeout);
        let postings = engine.query_index(
            IndexQuery { after, pattern, results_max, patience: timeout, ..IndexQuery::new(bucket, range) },
            PAGE_MAX,
        )?;
        Ok(Results { postings, has_terms, is_exact, left: results_max.unwrap_or(usize::MAX), continuation: None })
    }
}

/// The results of a query that are still to come.
pub(crate) struct Results {
    postings: Postings,
    has_terms: bool,
    is_exact: bool,
    left: usize,
    /// The continuation, once as many results were read as the client wants. Riak sends it even if nothing follows.
    pub(crate) continuation: Option<Bytes>,
}

impl Results {
    /// Reads the next page, which is never empty; `None` at the end. It has terms only if the client gets them.
    pub(crate) async fn next(&mut self, receipt: &mut Receipt) -> Result<Option<Vec<Posting>>, EngineError> {
        let Some(mut page) = self.postings.next(receipt).await? else { return Ok(None) };
        self.left -= page.len();
        if self.left == 0 {
            self.continuation = page.last().map(|last| continuation::of_page(last.clone(), self.is_exact));
        }
        if !self.has_terms {
            page.iter_mut().for_each(|posting| posting.term = None);
        }
        Ok(Some(page))
    }
}
