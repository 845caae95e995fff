//! Requests to the database. A failed request is repeated if that can help and there is time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

use super::clock::{Clock, later, until};
use super::counters::Counters;
use super::database::{
    Consistency, Database, DatabaseError, Mutation, Page, Part, Partition, Query, Replicas, Row, Slice,
};
use super::milestones;
use super::page_size::{self, FIRST_ROWS, PageSize};
use super::read_hints::ReadHints;
use crate::domain::dot::Time;
use crate::domain::index::Order;
use crate::support::join::join_all;
use crate::support::receipt::{QuorumName, StoreError};
use crate::support::telemetry::work;

/// The greatest number of attempts for a request.
const ATTEMPTS_MAX: usize = 3;
/// The attempts for a page that times out. This limit ends a read without a deadline.
const SLOW_ATTEMPTS_MAX: usize = 12;
/// The timeout of one attempt to read a page. By default, Cassandra gives up after five seconds.
const PAGE_TIMEOUT: Duration = Duration::from_secs(6);
/// The time for a read that no client has asked for, or whose request has no timeout.
pub(super) const READ_TIME: Duration = Duration::from_secs(60);
/// How long a scan of a table is repeated. A scan fails until the nodes have noticed that one of them is gone, which takes
/// them some 20 seconds.
pub(super) const SCAN_TIME: Duration = Duration::from_secs(60);
/// The pause before [`repeated`] asks again.
const PAUSE: Duration = Duration::from_millis(100);
/// Listings get this fraction of the requests that may be under way. One listing makes many requests at once.
const LISTINGS_SHARE: usize = 8;

/// The number of replicas for a request, and its deadline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effort {
    pub(super) consistency: Consistency,
    /// If set, reads use these replicas instead. Writes always use `consistency`.
    pub(super) read_from: Option<Replicas>,
    pub(super) deadline: Time,
    pub(super) queue: Queue,
}

/// The queue in which a request waits first. It keeps one kind of request from taking all of the server's slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    /// For the steps of writes and background tasks, which limit their own number and often have short deadlines.
    None,
    /// For the reads of clients, so that a burst of them does not hold up those steps.
    Reads,
    Listings,
}

impl Effort {
    /// A listing has no deadline here. Its caller drops it when the request's time is over.
    pub(super) const LISTING: Self =
        Self { consistency: Consistency::Quorum, read_from: None, deadline: Time(u64::MAX), queue: Queue::Listings };
}

/// Asks again while the database does not answer, for about this time. The request must be safe to repeat.
pub(super) async fn repeated<T, F: Future<Output = Result<T, DatabaseError>>>(
    time: Duration,
    mut ask: impl FnMut() -> F,
) -> Result<T, DatabaseError> {
    let end = Instant::now() + time;
    loop {
        match ask().await {
            Err(DatabaseError::TimedOut { .. } | DatabaseError::Broken { .. } | DatabaseError::Overloaded)
                if Instant::now() < end =>
            {
                sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// Sends requests to the database.
pub(super) struct Requests {
    pub(super) database: Arc<dyn Database>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) counters: Arc<Counters>,
    /// Limits the number of requests at the same time.
    under_way: Semaphore,
    of_reads: Semaphore,
    of_listings: Semaphore,
    /// A request is not repeated in this time before its deadline.
    last_moment: Duration,
    pub(super) hints: ReadHints,
}

impl Requests {
    pub(super) fn new(
        database: Arc<dyn Database>,
        clock: Arc<dyn Clock>,
        under_way_max: usize,
        last_moment: Duration,
    ) -> Self {
        Self {
            database,
            clock,
            counters: Arc::default(),
            under_way: Semaphore::new(under_way_max),
            of_reads: Semaphore::new(under_way_max),
            of_listings: Semaphore::new(under_way_max.div_ceil(LISTINGS_SHARE)),
            last_moment,
            hints: ReadHints::new(),
        }
    }

    /// More than half of the replicas, with a deadline after this time.
    pub(super) fn quorum_within(&self, time: Duration) -> Effort {
        Effort {
            consistency: Consistency::Quorum,
            read_from: None,
            deadline: later(self.clock.wall(), time),
            queue: Queue::None,
        }
    }

    /// Like [`quorum_within`](Self::quorum_within), for the read of a client.
    pub(super) fn read_within(&self, time: Duration) -> Effort {
        Effort { queue: Queue::Reads, ..self.quorum_within(time) }
    }

    /// Whether a page of this partition has lately had too many deletions or bytes.
    pub(super) fn is_heavy(&self, partition: &Partition) -> bool {
        self.hints.is_heavy(partition, self.clock.passed())
    }

    pub(super) fn time_left(&self, effort: Effort) -> Duration {
        until(self.clock.wall(), effort.deadline)
    }

    /// Waits until another request may be under way.
    async fn room(&self, effort: Effort) -> Result<[Option<SemaphorePermit<'_>>; 2], StoreError> {
        let room = async {
            let of_kind = match effort.queue {
                Queue::None => None,
                Queue::Reads => self.of_reads.acquire().await.ok(),
                Queue::Listings => self.of_listings.acquire().await.ok(),
            };
            [of_kind, self.under_way.acquire().await.ok()]
        };
        timeout(self.time_left(effort), room).await.map_err(|_| StoreError::Unanswered { wanted: 1, had: 0 })
    }

    /// Whether a request is sent again after a failure, if it has attempts left.
    fn repeats(&self, error: &DatabaseError, effort: Effort) -> bool {
        let repeats = error.may_pass() && self.time_left(effort) > self.last_moment;
        if repeats {
            self.counters.requests_repeated.count();
        }
        repeats
    }

    /// Changes a partition.
    pub(super) async fn write(&self, mutation: &Mutation, effort: Effort) -> Result<(), StoreError> {
        let (mut attempts, mut earlier) = (0, None);
        loop {
            let _room = self.room(effort).await?;
            // A listing has no deadline, but must not wait forever for a silent node.
            let time_max = if effort.queue == Queue::Listings { PAGE_TIMEOUT } else { Duration::MAX };
            let time = self.time_left(effort).min(time_max);
            let Err(error) = self.database.write(mutation, effort.consistency, time).await else {
                work::note_written(mutation.changes.len() as u64);
                self.hints.count_deletions(mutation);
                return Ok(());
            };
            attempts += 1;
            let error = error.after(earlier);
            if attempts == ATTEMPTS_MAX || !self.repeats(&error, effort) {
                return Err(told(error, QuorumName::Dw));
            }
            earlier = Some(error);
        }
    }

    /// Changes several partitions at the same time. If one fails, the others are still changed. The error is certain only
    /// if none of them can have changed.
    pub(super) async fn write_all(&self, mutations: &[Mutation], effort: Effort) -> Result<(), StoreError> {
        let written = join_all(mutations.iter().map(|mutation| self.write(mutation, effort))).await;
        let is_begun = !written.iter().all(|written| written.as_ref().is_err_and(StoreError::is_certain));
        written.into_iter().collect::<Result<(), _>>().map_err(|error| in_doubt(error, is_begun))
    }

    /// Reads a stream and discards its rows, so that read repair copies them to the replicas that `effort` selects.
    pub(super) async fn repair(&self, mut stream: Stream, effort: Effort) -> Result<(), StoreError> {
        while !stream.is_ended {
            stream.go_on(self, effort).await?;
            stream.rows.clear();
        }
        Ok(())
    }

    /// All rows of a stream.
    pub(super) async fn rows(&self, mut stream: Stream, effort: Effort) -> Result<Vec<Row>, StoreError> {
        while !stream.is_ended {
            stream.go_on(self, effort).await?;
        }
        Ok(stream.rows.into())
    }
}

/// The error of a step of a write. If another step may have changed something, it must not say that nothing was done.
pub(super) fn in_doubt(error: StoreError, is_begun: bool) -> StoreError {
    match error {
        error if !is_begun || !error.is_certain() => error,
        StoreError::Unavailable { wanted, had } => StoreError::Unanswered { wanted, had },
        _ => StoreError::Unanswered { wanted: 1, had: 0 },
    }
}

/// The error for a client, after all attempts. The database's own text names its nodes, so only the log gets it.
fn told(error: DatabaseError, quorum: QuorumName) -> StoreError {
    let (wanted, had) = match error {
        DatabaseError::Failed { wanted, had, .. } => (wanted, had),
        DatabaseError::TooManyDeletions => (1, 0),
        error => return error.told(true),
    };
    tracing::warn!(%error, "replicas have failed");
    StoreError::Shortfall { quorum, wanted, had }
}

/// Reads the rows of a slice page by page.
pub(super) struct Stream {
    query: Query,
    size: PageSize,
    /// The rows that were read and not used yet.
    pub(super) rows: VecDeque<Row>,
    /// Whether all rows were read.
    pub(super) is_ended: bool,
}

impl Stream {
    pub(super) fn new(partition: Partition, rows: Slice, page_rows: usize) -> Self {
        let query =
            Query { partition, rows, among: Vec::new(), is_reversed: false, page_rows_max: page_rows, after: None };
        Self { query, size: PageSize::up_to(page_rows), rows: VecDeque::new(), is_ended: false }
    }

    /// Limits the slice to the rows whose next part is one of these.
    pub(super) fn among(mut self, parts: Vec<Part>) -> Self {
        self.query.among = parts;
        self
    }

    pub(super) fn in_order(mut self, order: Order) -> Self {
        self.query.is_reversed = order == Order::Descending;
        self
    }

    /// Asks for all rows in the first page, unless reading them fails.
    pub(super) fn at_once(mut self) -> Self {
        self.size.rows = self.size.rows_max;
        self
    }

    /// Lets later pages be larger than a small first one. This is for a reader that may have to skip many rows.
    pub(super) fn growing(mut self) -> Self {
        self.size.rows_max = self.size.rows_max.max(FIRST_ROWS);
        self
    }

    /// Reads a page, which may be empty.
    pub(super) async fn go_on(&mut self, requests: &Requests, effort: Effort) -> Result<(), StoreError> {
        if self.query.after.is_none() && requests.is_heavy(&self.query.partition) {
            self.size.shorten();
        }
        let Page { rows, next } = self.page(requests, effort).await?;
        let (table, bytes) = (self.query.partition.table, page_size::bytes_of(&rows));
        if page_size::is_too_large(bytes) {
            requests.hints.mark_heavy(&self.query.partition, requests.clock.passed());
        }
        self.size.follow(rows.len(), bytes, rows.iter().any(|row| milestones::marks_deletions(table, row)));
        work::note_read(rows.len() as u64);
        self.rows.reserve(rows.len());
        self.rows.extend(rows.into_iter().filter_map(|row| milestones::told_by(table, row)));
        self.is_ended = next.is_none();
        self.query.after = next;
        Ok(())
    }

    /// Asks for the next page until it arrives, with fewer rows if that may help.
    async fn page(&mut self, requests: &Requests, effort: Effort) -> Result<Page, StoreError> {
        let (mut failed, mut timed_out) = (0, 0);
        loop {
            let _room = requests.room(effort).await?;
            let query = Query { page_rows_max: self.size.rows, ..self.query.clone() };
            let time = requests.time_left(effort).min(PAGE_TIMEOUT);
            let reading = match effort.read_from.zip(requests.database.topology()) {
                Some((replicas, topology)) => topology.read_from(query, replicas, time),
                None => requests.database.read(query, effort.consistency, time),
            };
            let error = match reading.await {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };
            match error {
                DatabaseError::Unavailable { .. } if effort.consistency == Consistency::AllIfHealthy => {
                    return Err(error.told(true));
                }
                DatabaseError::TooManyDeletions => {
                    requests.hints.mark_heavy(&self.query.partition, requests.clock.passed());
                    if self.size.shorten() {
                        requests.counters.reads_shortened.count();
                        continue;
                    }
                }
                // A page that is too large to be repaired times out too.
                DatabaseError::TimedOut { .. } => {
                    self.size.shorten();
                    timed_out += 1;
                }
                _ => failed += 1,
            }
            if failed == ATTEMPTS_MAX || timed_out == SLOW_ATTEMPTS_MAX || !requests.repeats(&error, effort) {
                return Err(told(error, QuorumName::R));
            }
        }
    }
}

/// A place that sorts in either order. All places of one merge have the same variant.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Directed<P> {
    Ascending(P),
    Descending(std::cmp::Reverse<P>),
}

/// Merges several streams, in the order of the places of their rows.
pub(super) struct Merged<P> {
    streams: Vec<Stream>,
    place: fn(&Row) -> P,
}

impl<P: Ord> Merged<P> {
    /// Rows with the same place are returned together, in any order.
    pub(super) fn new(streams: Vec<Stream>, place: fn(&Row) -> P) -> Self {
        Self { streams, place }
    }

    /// The place of the first row that has not been returned. Call this after [`next`](Self::next).
    pub(super) fn next_place(&self) -> Option<P> {
        self.streams.iter().filter_map(|stream| stream.rows.front()).map(self.place).min()
    }

    /// Returns the next rows of all streams. Later rows have later places. At the end, it returns no rows.
    pub(super) async fn next(&mut self, requests: &Requests, effort: Effort) -> Result<Vec<Row>, StoreError> {
        let place = self.place;
        // The next page of a stream may have more rows with the last place of this page.
        let mut held: Option<P> = None;
        loop {
            let last = |stream: &Stream| stream.rows.back().map(place);
            let needs_more = |stream: &&mut Stream| !stream.is_ended && last(stream) <= held;
            let reading = self.streams.iter_mut().filter(needs_more).map(|stream| stream.go_on(requests, effort));
            join_all(reading).await.into_iter().collect::<Result<(), _>>()?;

            held = self.streams.iter().filter(|stream| !stream.is_ended).map(last).min().flatten();
            let is_open = self.streams.iter().any(|stream| !stream.is_ended);
            let mut rows = Vec::new();
            for stream in &mut self.streams {
                let ready = match &held {
                    Some(held) => stream.rows.partition_point(|row| place(row) < *held),
                    None if is_open => 0,
                    None => stream.rows.len(),
                };
                rows.extend(stream.rows.drain(..ready));
            }
            if !rows.is_empty() || !is_open {
                return Ok(rows);
            }
        }
    }
}
