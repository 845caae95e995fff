//! Counts operations, events and long tasks, since the start and in the last minute.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::sleep;

use super::counter::{Counter, Run, Running};
use super::histogram::{Distribution, Histogram};
use super::measure::Measure;
use super::operation::Operation;
use super::{metrics, traffic, work};

/// The interval between two samples of the counters.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of samples in a minute.
const SAMPLES_MAX: usize = 12;

const OPERATIONS: usize = Operation::ALL.len();

/// An event that is counted without a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A write that adds an object to indexes.
    IndexWrite,
    /// An index entry that a write adds.
    EntryAdded,
    /// A write that removes an object from indexes.
    IndexDelete,
    /// An index entry that a write removes.
    EntryRemoved,
    /// A get in a strongly consistent bucket.
    ConsistentGet,
    /// A put or delete there.
    ConsistentPut,
    KeyListing,
    BucketListing,
    /// An update of a map whose layout was guessed.
    LayoutGuessed,
    /// A write that makes an object so large that reads are slow.
    LargeObject,
}

const EVENTS: usize = Event::LargeObject as usize + 1;

/// A kind of task that may take long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// A query of an index.
    IndexQuery,
    Listing,
    /// A MapReduce job.
    Job,
    /// A scan of the store, which reads one page.
    Scan,
    /// A stream to a client of the Atomix maps.
    MapStream,
}

const TASKS: usize = Task::MapStream as usize + 1;

static BEGUN: Counter<OPERATIONS> = Counter::new();
/// The durations of operations, without the wait for the disk.
static WORKED: Histogram<OPERATIONS> = Histogram::new();
/// The durations of writes, with the wait for the disk.
static ANSWERED: Histogram<OPERATIONS> = Histogram::new();
/// The siblings and the sizes of plain objects. Each has a histogram for reads and one for writes.
static OBJECTS: Histogram<4> = Histogram::new();
const SIBLINGS: usize = 0;
const SIZES: usize = 2;
static LOCK_WAITS: Histogram = Histogram::new();
static ROOM_WAITS: Histogram = Histogram::new();
static EVENTS_COUNTED: Counter<EVENTS> = Counter::new();
static RUNNING: Running<TASKS> = Running::new();
/// The durations of long tasks. The first histogram is for success, the second for failure.
static TASK_TIMES: [Histogram<2>; TASKS] = [const { Histogram::new() }; TASKS];
/// The number of entries that each index query has found.
static RESULTS: Histogram = Histogram::new();

static SAMPLES: Mutex<VecDeque<Tally>> = Mutex::new(VecDeque::new());

/// An operation that has begun. It is counted when this is dropped.
#[must_use]
#[derive(Debug)]
pub(crate) struct UnderWay {
    operation: Operation,
    began: Instant,
}

pub(crate) fn begin(operation: Operation) -> UnderWay {
    if operation.is_write() {
        work::note_write(operation);
    }
    BEGUN.add(operation as usize, 1);
    UnderWay { operation, began: work::take_began().unwrap_or_else(Instant::now) }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let now = Instant::now();
        WORKED.add_time(self.operation as usize, now.saturating_duration_since(self.began));
        work::note_end(now);
    }
}

/// Counts a write when its answer may leave.
pub(super) fn note_answered(operation: Operation, took: Duration) {
    ANSWERED.add_time(operation as usize, took);
}

/// Counts events.
pub(crate) fn note(event: Event, times: usize) {
    if times > 0 {
        EVENTS_COUNTED.add(event as usize, times as u64);
    }
}

/// Counts the siblings and the size of a plain object that was read or written.
pub(crate) fn note_object(is_written: bool, siblings: usize, size_bytes: usize) {
    let written = usize::from(is_written);
    OBJECTS.add_each([(SIBLINGS + written, siblings as u64), (SIZES + written, size_bytes as u64)]);
}

/// Counts the time that a write has waited for other writes of its object.
pub(crate) fn note_lock_wait(waited: Duration) {
    LOCK_WAITS.add_time(0, waited);
}

/// Counts the time that a write has waited for memory in the store.
pub(crate) fn note_room_wait(waited: Duration) {
    ROOM_WAITS.add_time(0, waited);
}

/// A task that may take long. It ends when this is dropped.
#[must_use]
pub(crate) struct LongWork {
    task: Task,
    began: Instant,
    has_failed: bool,
    found: usize,
    _run: Run<TASKS>,
}

/// Begins a task that may take long.
pub(crate) fn begin_long(task: Task) -> LongWork {
    LongWork { task, began: Instant::now(), has_failed: false, found: 0, _run: RUNNING.begin(task as usize) }
}

impl LongWork {
    /// Notes that the task has failed.
    pub(crate) fn fail(&mut self) {
        self.has_failed = true;
    }

    /// Adds to the number of entries that the task has found.
    pub(crate) fn find(&mut self, count: usize) {
        self.found += count;
    }
}

impl Drop for LongWork {
    fn drop(&mut self) {
        TASK_TIMES[self.task as usize].add_time(self.has_failed.into(), self.began.elapsed());
        if self.task == Task::IndexQuery {
            RESULTS.add(0, self.found as u64);
        }
    }
}

/// The values of the counters at one moment, or the difference between two moments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    worked: [Distribution; OPERATIONS],
    answered: [Distribution; OPERATIONS],
    events: [u64; EVENTS],
    /// The number of long tasks that have begun, and the durations of those that have ended.
    begun: [u64; TASKS],
    tasks: [[Distribution; 2]; TASKS],
    /// The siblings of plain objects that were read.
    pub(crate) siblings: Distribution,
    /// The sizes of these objects.
    pub(crate) sizes: Distribution,
    /// The number of entries that each index query has found.
    pub(crate) results: Distribution,
    /// The number of accepted connections over Riak's protocol.
    pub(crate) connections: u64,
}

impl Tally {
    /// All operations since the start.
    pub(crate) fn since_start() -> Self {
        Self {
            worked: std::array::from_fn(|operation| WORKED.read(operation)),
            answered: std::array::from_fn(|operation| ANSWERED.read(operation)),
            events: std::array::from_fn(|event| EVENTS_COUNTED.read(event)),
            begun: std::array::from_fn(|task| RUNNING.begun(task)),
            tasks: std::array::from_fn(|task| [0, 1].map(|outcome| TASK_TIMES[task].read(outcome))),
            siblings: OBJECTS.read(SIBLINGS),
            sizes: OBJECTS.read(SIZES),
            results: RESULTS.read(0),
            connections: traffic::accepted(traffic::PBC),
        }
    }

    /// The operations of the last minute.
    pub(crate) fn of_last_minute(&self) -> Self {
        match SAMPLES.lock().front() {
            Some(before) => self.since(before),
            None => self.clone(),
        }
    }

    fn since(&self, before: &Self) -> Self {
        fn each<const N: usize>(now: &[Distribution; N], before: &[Distribution; N]) -> [Distribution; N] {
            std::array::from_fn(|at| now[at].since(&before[at]))
        }
        Self {
            worked: each(&self.worked, &before.worked),
            answered: each(&self.answered, &before.answered),
            events: std::array::from_fn(|event| self.events[event] - before.events[event]),
            begun: std::array::from_fn(|task| self.begun[task] - before.begun[task]),
            tasks: std::array::from_fn(|task| each(&self.tasks[task], &before.tasks[task])),
            siblings: self.siblings.since(&before.siblings),
            sizes: self.sizes.since(&before.sizes),
            results: self.results.since(&before.results),
            connections: self.connections - before.connections,
        }
    }

    /// The number of events of this kind.
    pub(crate) fn count(&self, event: Event) -> u64 {
        self.events[event as usize]
    }

    /// The durations of these operations, without the wait for the disk.
    pub(crate) fn worked(&self, operations: &[Operation]) -> Distribution {
        joined(operations.iter().map(|operation| &self.worked[*operation as usize]))
    }

    /// The durations of these writes, with the wait for the disk.
    pub(crate) fn answered(&self, operations: &[Operation]) -> Distribution {
        joined(operations.iter().map(|operation| &self.answered[*operation as usize]))
    }

    /// The number of tasks of this kind that have begun.
    pub(crate) fn begun(&self, task: Task) -> u64 {
        self.begun[task as usize]
    }

    /// The durations of the tasks of this kind: first of those with success, then of failed ones.
    pub(crate) fn ended(&self, task: Task) -> &[Distribution; 2] {
        &self.tasks[task as usize]
    }
}

fn joined<'a>(distributions: impl Iterator<Item = &'a Distribution>) -> Distribution {
    distributions.fold(Distribution::default(), |mut joined, each| {
        joined.join(each);
        joined
    })
}

/// The number of these operations that run now.
pub(crate) fn under_way(operations: &[Operation]) -> u64 {
    let under_way = |operation: usize| {
        // The ends are read first. Otherwise there could be more ends than begins.
        let ended = WORKED.read(operation).count();
        BEGUN.read(operation).saturating_sub(ended)
    };
    operations.iter().map(|operation| under_way(*operation as usize)).sum()
}

/// The number of tasks of this kind that run now.
pub(crate) fn running(task: Task) -> u64 {
    RUNNING.now(task as usize)
}

/// Takes samples of the counters at regular intervals, for the operations of the last minute.
pub(crate) async fn keep() -> Infallible {
    loop {
        {
            let mut samples = SAMPLES.lock();
            if samples.len() >= SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back(Tally::since_start());
        }
        sleep(SAMPLE_INTERVAL).await;
    }
}

/// The metrics of operations, events and long tasks.
pub(super) fn measures() -> Vec<Measure> {
    let event = |event: Event| EVENTS_COUNTED.read(event as usize);
    let mut measures = vec![
        Measure::new(&metrics::LOCK_WAIT, LOCK_WAITS.read(0)),
        Measure::new(&metrics::ROOM_WAIT, ROOM_WAITS.read(0)),
        Measure::new(&metrics::LARGE_OBJECTS, event(Event::LargeObject)),
        Measure::new(&metrics::MAP_OP_GUESSES, event(Event::LayoutGuessed)),
        Measure::new(&metrics::SCANS_RUNNING, running(Task::Scan)),
        Measure::new(&metrics::SCAN_DURATION, TASK_TIMES[Task::Scan as usize].read_all()),
        Measure::labelled(&metrics::LISTINGS, "keys", event(Event::KeyListing)),
        Measure::labelled(&metrics::LISTINGS, "buckets", event(Event::BucketListing)),
        Measure::new(&metrics::INDEX_QUERIES, RUNNING.begun(Task::IndexQuery as usize)),
        Measure::new(&metrics::INDEX_ENTRIES_ADDED, event(Event::EntryAdded)),
        Measure::new(&metrics::INDEX_ENTRIES_REMOVED, event(Event::EntryRemoved)),
        Measure::new(&metrics::MAPREDUCE_JOBS_RUNNING, running(Task::Job)),
        Measure::new(&metrics::MAP_STREAMS, running(Task::MapStream)),
    ];
    for operation in Operation::ALL {
        let worked = WORKED.read(operation as usize);
        measures.push(Measure::labelled(&metrics::OPERATION_DURATION, operation.name(), worked));
    }
    for (series, name) in ["get", "put"].into_iter().enumerate() {
        measures.push(Measure::labelled(&metrics::OBJECT_SIBLINGS, name, OBJECTS.read(SIBLINGS + series)));
        measures.push(Measure::labelled(&metrics::OBJECT_SIZE, name, OBJECTS.read(SIZES + series)));
    }
    for (series, outcome) in ["ok", "error"].into_iter().enumerate() {
        let jobs = TASK_TIMES[Task::Job as usize].read(series);
        measures.push(Measure::labelled(&metrics::MAPREDUCE_JOB_DURATION, outcome, jobs));
    }
    measures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_done_is_counted_with_its_time() {
        let before = Tally::since_start();
        let under_way_now = begin(Operation::PutHll);
        assert!(under_way(&[Operation::PutHll]) >= 1);
        drop(under_way_now);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| drop(begin(Operation::GetHll)));
            }
        });
        note(Event::LargeObject, 3);
        let done = Tally::since_start().since(&before);
        assert_eq!(done.worked(&[Operation::GetHll]).count(), 4);
        assert_eq!(done.count(Event::LargeObject), 3);
        assert_eq!(before.since(&before), Tally::default());
    }

    #[test]
    fn long_work_is_under_way_until_it_ends() {
        let before = Tally::since_start();
        let good = begin_long(Task::Job);
        let mut bad = begin_long(Task::Job);
        assert!(running(Task::Job) >= 2);
        bad.fail();
        drop((good, bad));
        let done = Tally::since_start().since(&before);
        assert_eq!(done.begun(Task::Job), 2);
        assert_eq!(done.ended(Task::Job).each_ref().map(Distribution::count), [1, 1]);
    }
}
