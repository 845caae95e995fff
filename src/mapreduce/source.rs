//! Reads the inputs of a job page by page.

use std::time::Duration;

use bytes::Bytes;

use super::error::{JobError, SendingError};
use super::filter::KeyFilter;
use super::input::key_term;
use super::job::{IndexInput, Inputs};
use super::search_input::{Matches, match_term};
use crate::domain::key::BucketName;
use crate::engine::{Engine, EngineError, IndexQuery, Listing as KeyListing, Postings};
use crate::support::erlang::Term;
use crate::support::receipt::Receipt;

/// The largest number of inputs in a page.
const PAGE_MAX: usize = 1000;
/// The number of keys that are filtered before other tasks get their turn.
const FILTERED_AT_A_TIME: usize = 64;

/// The inputs of a job that were not read yet.
pub(super) struct Source {
    kind: Kind,
    inputs_left: usize,
    inputs_max: usize,
}

enum Kind {
    Keys(Box<dyn Iterator<Item = Term> + Send>),
    Listing(Box<Listing>),
    Index(Box<Found>),
}

/// The results of an index query. There is one key for each entry in the range, so an object may come several times.
struct Found {
    postings: Postings,
    bucket: BucketName,
}

/// The keys of a bucket that pass the filter, if there is one.
struct Listing {
    keys: KeyListing,
    bucket: BucketName,
    filter: Option<KeyFilter>,
}

impl Source {
    /// Opens the inputs of a job. Listings and index queries end after `patience`.
    pub(super) fn open(
        engine: &Engine,
        inputs: Inputs,
        patience: Duration,
        inputs_max: usize,
    ) -> Result<Self, SendingError> {
        let list = |bucket: BucketName, filter| match engine.list_keys(bucket.clone(), patience, PAGE_MAX) {
            Ok(keys) => Ok(Kind::Listing(Box::new(Listing { keys, bucket, filter }))),
            Err(error) => Err(sending(error, &bucket)),
        };
        let kind = match inputs {
            Inputs::Keys(keys) => Kind::Keys(Box::new(keys.into_iter())),
            Inputs::Bucket(bucket) => list(bucket, None)?,
            Inputs::Filtered { bucket, filters } => list(bucket, Some(KeyFilter::compile(&filters)?))?,
            Inputs::Index(IndexInput { bucket, range }) => {
                let query = IndexQuery { patience: Some(patience), ..IndexQuery::new(bucket.clone(), range) };
                match engine.query_index(query, PAGE_MAX) {
                    Ok(postings) => Kind::Index(Box::new(Found { postings, bucket })),
                    Err(error) => return Err(sending(error, &bucket)),
                }
            }
            Inputs::Search => return Err(SendingError::SearchUnavailable),
            Inputs::Function { module, function, arg } => {
                return Err(SendingError::Function { module, function, arg });
            }
        };
        Ok(Self { kind, inputs_left: inputs_max, inputs_max })
    }

    pub(super) fn of_search(matches: Matches, inputs_max: usize) -> Self {
        Self { kind: Kind::Keys(Box::new(matches.map(match_term))), inputs_left: inputs_max, inputs_max }
    }

    /// Reads the next page, or returns `None` at the end. A page may be empty although more inputs follow.
    ///
    /// # Errors
    /// When the inputs cannot be read, or there are too many.
    pub(super) async fn next(&mut self, receipt: &mut Receipt) -> Result<Option<Vec<Term>>, JobError> {
        let page = match &mut self.kind {
            Kind::Keys(keys) => {
                let page: Vec<_> = keys.take(PAGE_MAX).collect();
                (!page.is_empty()).then_some(page)
            }
            Kind::Index(found) => {
                let Found { postings, bucket } = &mut **found;
                let page = postings.next(receipt).await.map_err(|error| sending(error, bucket))?;
                page.map(|page| page.into_iter().map(|posting| key_term(bucket, posting.key)).collect())
            }
            Kind::Listing(listing) => {
                let page = listing.keys.next(receipt).await.map_err(|error| sending(error, &listing.bucket))?;
                match page {
                    Some(keys) => Some(listing.select(keys).await?),
                    None => None,
                }
            }
        };
        let count = page.as_ref().map_or(0, Vec::len);
        let left = self.inputs_left.checked_sub(count);
        self.inputs_left = left.ok_or(JobError::TooManyInputs { max: self.inputs_max })?;
        Ok(page)
    }
}

impl Listing {
    /// Converts the keys that pass the filter to inputs.
    async fn select(&self, keys: Vec<Bytes>) -> Result<Vec<Term>, SendingError> {
        let mut selected = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(FILTERED_AT_A_TIME) {
            for key in chunk {
                let passes = match &self.filter {
                    Some(filter) => filter.passes(key)?,
                    None => true,
                };
                if passes {
                    selected.push(key_term(&self.bucket, key.clone()));
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(selected)
    }
}

fn sending(error: EngineError, bucket: &BucketName) -> SendingError {
    match error {
        EngineError::NoSuchType => SendingError::NoSuchType(bucket.bucket_type.clone()),
        other => SendingError::Engine(other),
    }
}
