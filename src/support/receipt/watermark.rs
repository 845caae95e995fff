//! Marks for the durable part of a log. Receipts wait for them.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::StoreError;

/// The position of a write in a log. The default is before the first write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPosition(pub u64);

/// The marks of a log.
#[derive(Debug, Default)]
pub(crate) struct Watermarks {
    /// The store calls writes up to here durable.
    pub(crate) durable: Watermark,
    /// The disk has the writes up to here. There is such a mark only if the store calls writes durable before that.
    pub(crate) synced: Option<Watermark>,
}

impl Watermarks {
    /// The marks of a log whose writes are on disk up to a position.
    pub(crate) fn new(reached: LogPosition, answers_before_sync: bool) -> Self {
        let mark = || {
            let mark = Watermark::default();
            mark.reach(reached);
            mark
        };
        Self { durable: mark(), synced: answers_before_sync.then(mark) }
    }

    /// The mark up to which the disk has the writes.
    pub(crate) fn synced(&self) -> &Watermark {
        self.synced.as_ref().unwrap_or(&self.durable)
    }

    /// Ends the marks. Everybody who waits gets the error `now`, and later callers get `later`.
    pub(crate) fn close(&self, now: &StoreError, later: &StoreError) {
        self.all().for_each(|mark| mark.close(now, later.clone()));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Watermark> {
        [&self.durable].into_iter().chain(&self.synced)
    }
}

type Waiter = oneshot::Sender<Result<(), StoreError>>;

/// The position up to which every write is durable.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    // These are in cache lines of their own. Every reader reads the one, and everybody who waits writes to the other.
    reached: CachePadded<AtomicU64>,
    waiting: CachePadded<Mutex<Waiting>>,
}

#[derive(Debug, Default)]
struct Waiting {
    waiters: Vec<(LogPosition, Waiter)>,
    /// The error for those who ask after the end of the mark.
    ended: Option<StoreError>,
    /// The error for those who ask while the mark cannot rise.
    suspended: Option<StoreError>,
}

impl Watermark {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        // The data is sound after a panic elsewhere, because none of the changes below can panic halfway.
        self.waiting.lock()
    }

    pub(crate) fn reached(&self) -> LogPosition {
        LogPosition(self.reached.load(Ordering::Acquire))
    }

    pub(crate) fn is_reached(&self, position: LogPosition) -> bool {
        position <= self.reached()
    }

    /// Raises the mark, and wakes those who wait for it.
    pub(crate) fn reach(&self, position: LogPosition) {
        let mut waiting = self.waiting();
        self.reached.store(position.0, Ordering::Release);
        let woken: Vec<_> = waiting.waiters.extract_if(.., |(wanted, _)| *wanted <= position).collect();
        drop(waiting);
        woken.into_iter().for_each(|(_, waiter)| tell(waiter, Ok(())));
    }

    /// Ends the mark. All who wait get the error `now`, and all who ask later get `later`.
    pub(crate) fn close(&self, now: &StoreError, later: StoreError) {
        self.fail_waiters(now, |waiting| _ = waiting.ended.get_or_insert(later));
    }

    /// Gives the error to all who wait, and to all who ask before [`resume`](Self::resume).
    pub(crate) fn suspend(&self, error: &StoreError) {
        self.fail_waiters(error, |waiting| waiting.suspended = Some(error.clone()));
    }

    pub(crate) fn resume(&self) {
        self.waiting().suspended = None;
    }

    fn fail_waiters(&self, now: &StoreError, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = self.waiting();
        change(&mut waiting);
        let woken = std::mem::take(&mut waiting.waiters);
        drop(waiting);
        woken.into_iter().for_each(|(_, waiter)| tell(waiter, Err(now.clone())));
    }

    /// Returns a channel that reports when the mark reaches a position, or that it cannot.
    pub(crate) fn wait(&self, position: LogPosition) -> oneshot::Receiver<Result<(), StoreError>> {
        let (waiter, told) = oneshot::channel();
        let mut waiting = self.waiting();
        match waiting.ended.as_ref().or(waiting.suspended.as_ref()) {
            _ if self.is_reached(position) => tell(waiter, Ok(())),
            Some(error) => tell(waiter, Err(error.clone())),
            None => waiting.waiters.push((position, waiter)),
        }
        told
    }
}

fn tell(waiter: Waiter, result: Result<(), StoreError>) {
    // A receiver that was dropped needs no report.
    let _ = waiter.send(result);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_are_told_in_time_and_not_before() {
        let mark = Watermark::default();
        let mut waits: Vec<_> = (0..4).map(|position| mark.wait(LogPosition(position))).collect();
        assert_eq!(waits[0].try_recv(), Ok(Ok(())));
        mark.reach(LogPosition(2));
        assert_eq!((waits[1].try_recv(), waits[2].try_recv()), (Ok(Ok(())), Ok(Ok(()))));
        assert!(waits[3].try_recv().is_err());
        let later = StoreError::Closed;
        mark.close(&StoreError::failed("now"), later.clone());
        assert_eq!(waits[3].try_recv(), Ok(Err(StoreError::failed("now"))));
        assert_eq!(mark.wait(LogPosition(3)).try_recv(), Ok(Err(later)));
        assert_eq!(mark.wait(LogPosition(2)).try_recv(), Ok(Ok(())));
    }
}
