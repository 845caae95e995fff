//! Starts a MapReduce job. If its input is a search, that runs first.

use thiserror::Error;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout};

use super::job_access::read_guard;
use super::search::error_text;
use crate::engine::Engine;
use crate::mapreduce::{self, Busy, Charge, Job, JobError, MapReduceOptions, Matches, SearchInput, Sent};
use crate::search::solr::{QueryError, request};
use crate::search::{Keys, Search, SearchError};
use crate::security::Access;
use crate::support::receipt::Receipt;

#[derive(Debug, Error)]
pub(crate) enum NotStarted {
    #[error(transparent)]
    Job(#[from] JobError),
    #[error(transparent)]
    Busy(#[from] Busy),
    #[error("{0}")]
    Search(String),
}

/// Returns the results of the job, and its part of the budget.
pub(crate) async fn start_job(
    engine: &Engine,
    access: &Access,
    mut job: Job,
    search: Option<(&Search, SearchInput)>,
    options: &MapReduceOptions,
) -> Result<(Receiver<Sent>, Charge), NotStarted> {
    let mut charge = mapreduce::reserve(engine, &job, options)?;
    let mut matches: Option<Matches> = None;
    if let Some((search, input)) = search {
        let (patience, began) = (job.timeout.min(options.timeout_max), Instant::now());
        // The future is large, and few jobs need it.
        let keys = Box::pin(timeout(patience, keys(search, &input))).await.map_err(|_| JobError::Timeout)?;
        let keys = keys.map_err(|error| NotStarted::Search(error_text(&error, &input.index)))?;
        charge.add_bytes(keys.memory_bytes())?;
        matches = Some(Box::new(keys));
        job.timeout = patience.saturating_sub(began.elapsed());
    }
    Ok((mapreduce::start(engine.clone(), read_guard(access), job, matches, options)?, charge))
}

async fn keys(search: &Search, input: &SearchInput) -> Result<Keys, SearchError> {
    let malformed = || {
        QueryError(
            "a search needs an index and a query. The index, the query and the optional filter must be strings".into(),
        )
    };
    let (query, filter) = input.query_and_filter.as_ref().ok_or_else(malformed)?;
    search.keys(&input.index, &request::parameters([("q", query), ("fq", filter)])?, &mut Receipt::default()).await
}
