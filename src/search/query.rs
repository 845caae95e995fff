//! Runs the queries of all front ends within the budget of memory.
//!
//! Nobody knows beforehand what a query needs. So it first runs with the little memory that each may have. If that is not
//! enough, it drops everything, waits for more from the pool for answers, and runs again.

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::error::SearchError;
use super::handle::Search;
use super::index::{Index, IndexError, Keys, Limits};
use crate::domain::key::BucketName;
use crate::search::solr::request::Dialect;
use crate::search::solr::{Answer, QueryError, SolrRequest};
use crate::support::receipt::Receipt;
use crate::support::telemetry::request::Severity;
use crate::support::wall_clock;

const MIB: usize = 1024 * 1024;
/// The memory for the work of a query, and again for its worded answer.
const FIRST_BYTES: usize = MIB;
/// A query may use half of the response size limit instead, if that is more.
const BYTES_MAX: usize = 64 * MIB;
const GROWTH_TIMES: usize = 8;
/// Elapsed time, not CPU time, for all runs together. Waiting for memory or for a turn does not count.
const TIME_MAX: Duration = Duration::from_secs(20);

/// An answer as it is sent. A write beyond its limit fails.
pub(crate) struct Output {
    pub(crate) bytes: Vec<u8>,
    bytes_max: usize,
}

impl Output {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes: Vec::new(), bytes_max }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let needed = self.bytes.len() + bytes.len();
        if needed > self.bytes_max {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if needed > self.bytes.capacity() {
            self.bytes.reserve_exact((2 * needed).min(self.bytes_max) - self.bytes.len());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Search {
    /// Runs a query with Solr's parameters, and has `word` write the answer. The receipt gets the memory for it.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        index: &[u8],
        parameters: &[(String, String)],
        scope: (Dialect, Option<BucketName>),
        reply_bytes_max: usize,
        receipt: &mut Receipt,
        word: impl Fn(&Answer, &mut Output) -> io::Result<T> + Send + Sync + 'static,
    ) -> Result<(Vec<u8>, T), SearchError> {
        let work = move |index: &Index, request: &SolrRequest, limits: Limits| {
            let mut out = Output::new(limits.memory_bytes.min(reply_bytes_max));
            let more =
                word(&index.search(request, limits)?, &mut out).map_err(|_| IndexError::TooLarge(out.bytes_max))?;
            out.bytes.shrink_to_fit();
            Ok((out.bytes.len(), (out.bytes, more)))
        };
        self.run(index, parameters, scope, BYTES_MAX.max(reply_bytes_max / 2), receipt, work).await
    }

    /// The names of all matches. The receipt gets the memory for them.
    pub(crate) async fn keys(
        &self,
        index: &[u8],
        parameters: &[(String, String)],
        receipt: &mut Receipt,
    ) -> Result<Keys, SearchError> {
        let work = |index: &Index, request: &SolrRequest, limits| {
            index.keys(request, limits).map(|keys| (keys.memory_bytes(), keys))
        };
        self.run(index, parameters, (Dialect::Solr, None), BYTES_MAX, receipt, work).await
    }

    /// `work` also returns the size of its result.
    async fn run<T: Send + 'static>(
        &self,
        index: &[u8],
        parameters: &[(String, String)],
        (dialect, bucket): (Dialect, Option<BucketName>),
        bytes_max: usize,
        receipt: &mut Receipt,
        work: impl Fn(&Index, &SolrRequest, Limits) -> Result<(usize, T), IndexError> + Send + Sync + 'static,
    ) -> Result<T, SearchError> {
        self.index(index).ok_or(SearchError::NoIndex)?;
        self.shared.engine.check_clock(index)?;
        let mut request = SolrRequest::parse(parameters, dialect, wall_clock::now())?;
        request.bucket = bucket;
        if request.is_consistent {
            self.wait_for_writes(index).await?;
        }
        let job = Arc::new((request, work));
        let (mut limits, mut reserved_bytes) = (Limits { memory_bytes: FIRST_BYTES, time: TIME_MAX }, 0);
        loop {
            self.shared.engine.afford(reserved_bytes, receipt).await?;
            // The work goes on if the client leaves, so it has the reservation meanwhile.
            let (job, mut memory) = (Arc::clone(&job), mem::take(&mut receipt.memory));
            let attempt = self.read(index, move |index| {
                let ((request, work), began) = (&*job, Instant::now());
                memory.recount();
                let memory_bytes = match work(index, request, limits) {
                    Ok((bytes, done)) if memory.try_take(bytes) => return Ok(Ok((done, memory))),
                    Ok(_) => limits.memory_bytes,
                    Err(IndexError::TooLarge(bytes)) if bytes == limits.memory_bytes && bytes < bytes_max => {
                        bytes.saturating_mul(GROWTH_TIMES).min(bytes_max)
                    }
                    Err(error) => return Err(error),
                };
                Ok(Err(Limits { memory_bytes, time: limits.time.saturating_sub(began.elapsed()) }))
            });
            match attempt.await? {
                Ok((done, memory)) => {
                    receipt.memory = memory;
                    return Ok(done);
                }
                Err(next) => (limits, reserved_bytes) = (next, next.memory_bytes),
            }
        }
    }
}

impl From<QueryError> for SearchError {
    fn from(error: QueryError) -> Self {
        Self::Query(error.into())
    }
}

impl SearchError {
    pub(crate) fn severity(&self) -> Severity {
        match self {
            Self::Engine(error) => error.severity(),
            Self::Unavailable(_) => Severity::Known,
            Self::Query(IndexError::TooSlow) => Severity::Limit,
            _ => Severity::None,
        }
    }
}
