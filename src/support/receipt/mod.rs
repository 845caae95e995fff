//! Job: say when the outcome of a request is durable, and why a store has failed.
//! Knows: how far the writes of a log are durable, and the memory that a request has taken for its reads.
//! Must not know: what is written, by whom, and to which store. So every module may use it.

mod error;
pub(crate) mod watermark;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;

use self::watermark::{LogPosition, Watermarks};
use crate::support::budget::Allowance;

pub(crate) use self::error::FailureKind;
pub use self::error::StoreError;
pub(crate) use self::error::{Duplicate, ErrorClass, QuorumName};

/// A future that resolves when the outcome of a request is durable. Before that, nobody may learn the outcome. This
/// includes values, "not found" and errors.
///
/// An outcome depends on the writes that the request has made and seen. Stores note these in the receipt, even if the
/// request fails. A new receipt depends on nothing.
///
/// # Errors
/// When one of these writes has failed. After a restart, it may exist or not.
#[derive(Debug, Default)]
#[must_use = "await the receipt before reporting the outcome"]
pub struct Receipt {
    /// The latest of the writes that were not durable when they were noted. Some stores return only when a write is
    /// durable, and note nothing.
    latest: Option<(Arc<Watermarks>, LogPosition)>,
    /// Whether the write must be on disk. Some stores call writes durable before that.
    until_synced: bool,
    /// Whether the request has changed an object.
    is_applied: bool,
    /// Whether an earlier request with the same idempotency key made the change. It is neither cloned nor absorbed.
    is_replayed: bool,
    /// Whether the request's refusal is stored under its idempotency key. It is neither cloned nor absorbed.
    pub(crate) has_final_refusal: bool,
    /// Resolves with the latest write. It exists once the receipt was polled.
    told: Option<oneshot::Receiver<Result<(), StoreError>>>,
    /// The memory for what the request has read. It is neither cloned nor absorbed.
    pub(crate) memory: Allowance,
}

impl Receipt {
    /// A new receipt that [waits for the disk](Self::wait_for_sync).
    pub fn until_synced() -> Self {
        Self { until_synced: true, ..Self::default() }
    }

    /// Makes the receipt wait until the disk has the writes, even if the store calls them durable before. This is for
    /// writes that are noted from now on. [`hasten_sync`](crate::store::Control::hasten_sync) makes the disk take
    /// them at once.
    pub fn wait_for_sync(&mut self) {
        self.until_synced = true;
        self.told = None;
    }

    /// Makes the receipt wait only until the store calls the writes durable.
    pub fn wait_for_durable(&mut self) {
        self.until_synced = false;
        self.told = None;
    }

    /// Whether the outcome is durable now. Once it is, it stays so.
    pub fn is_durable(&self) -> bool {
        self.latest.as_ref().is_none_or(|(log, position)| self.has_reached(log, *position))
    }

    /// Makes this receipt wait for everything that the other one waits for.
    pub fn absorb(&mut self, other: Self) {
        self.until_synced |= other.until_synced;
        self.is_applied |= other.is_applied;
        if let Some((log, position)) = other.latest {
            self.note(&log, position);
        }
    }

    /// Notes that the request has changed an object.
    pub(crate) fn note_applied(&mut self) {
        self.is_applied = true;
    }

    /// Notes that the request's change may not last, so that its error does not say that it was applied.
    pub(crate) fn note_uncertain(&mut self) {
        self.is_applied = false;
    }

    /// Whether the request has changed an object. If it fails all the same, the error must say so.
    pub(crate) fn is_applied(&self) -> bool {
        self.is_applied
    }

    /// Notes that an earlier request with the same idempotency key has already applied this request's change.
    pub(crate) fn note_replayed(&mut self) {
        (self.is_applied, self.is_replayed) = (true, true);
    }

    pub(crate) fn is_replayed(&self) -> bool {
        self.is_replayed
    }

    /// Notes a write that was made or seen.
    pub(crate) fn note(&mut self, log: &Arc<Watermarks>, position: LogPosition) {
        if self.has_reached(log, position) {
            return;
        }
        match &mut self.latest {
            Some((_, latest)) if *latest >= position => return,
            Some((_, latest)) => *latest = position,
            None => self.latest = Some((log.clone(), position)),
        }
        self.told = None;
    }

    fn has_reached(&self, log: &Watermarks, position: LogPosition) -> bool {
        if self.until_synced { log.synced().is_reached(position) } else { log.durable.is_reached(position) }
    }
}

/// The clone waits for the same writes.
impl Clone for Receipt {
    fn clone(&self) -> Self {
        let Self { until_synced, is_applied, .. } = *self;
        Self { latest: self.latest.clone(), until_synced, is_applied, ..Self::default() }
    }
}

/// This is cancellation safe: a receipt that was awaited in part can be awaited again.
impl Future for Receipt {
    type Output = Result<(), StoreError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { latest, until_synced, told, .. } = &mut *self;
        let Some((log, position)) = latest else { return Poll::Ready(Ok(())) };
        let mark = if *until_synced { log.synced() } else { &log.durable };
        let teller = told.get_or_insert_with(|| mark.wait(*position));
        let result = ready!(Pin::new(teller).poll(context))
            .unwrap_or_else(|_| Err(StoreError::failed("the store stopped before a write was durable")));
        *told = None;
        Poll::Ready(result)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn log(answers_before_sync: bool) -> Arc<Watermarks> {
        Arc::new(Watermarks::new(LogPosition(5), answers_before_sync))
    }

    fn poll(receipt: &mut Receipt) -> Poll<Result<(), StoreError>> {
        Pin::new(receipt).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn what_is_durable_is_not_waited_for() {
        let log = log(false);
        let mut receipt = Receipt::default();
        assert!(receipt.is_durable());
        receipt.note(&log, LogPosition(5));
        assert!(receipt.is_durable() && receipt.latest.is_none());
        log.close(&StoreError::Closed, &StoreError::Closed);
        assert_eq!(poll(&mut receipt), Poll::Ready(Ok(())));
    }

    #[test]
    fn the_latest_write_counts_whoever_saw_it() {
        let log = log(false);
        let (mut receipt, mut other) = (Receipt::default(), Receipt::default());
        receipt.note(&log, LogPosition(6));
        assert_eq!(poll(&mut receipt), Poll::Pending);
        other.note(&log, LogPosition(8));
        other.note(&log, LogPosition(7));
        receipt.absorb(other);
        log.durable.reach(LogPosition(7));
        assert!(!receipt.is_durable());
        assert_eq!(poll(&mut receipt), Poll::Pending);
        log.durable.reach(LogPosition(8));
        assert!(receipt.is_durable());
        assert_eq!((poll(&mut receipt), poll(&mut receipt)), (Poll::Ready(Ok(())), Poll::Ready(Ok(()))));
    }

    #[test]
    fn who_waits_for_the_disk_waits_longer() {
        let log = log(true);
        log.durable.reach(LogPosition(6));
        let (mut receipt, mut synced) = (Receipt::default(), Receipt::default());
        synced.wait_for_sync();
        receipt.note(&log, LogPosition(6));
        synced.note(&log, LogPosition(6));
        assert!(receipt.is_durable() && !synced.is_durable());
        assert_eq!(poll(&mut synced), Poll::Pending);
        if let Some(mark) = &log.synced {
            mark.reach(LogPosition(6));
        }
        assert_eq!(poll(&mut synced), Poll::Ready(Ok(())));
    }

    #[test]
    fn a_write_that_failed_is_told_each_time() {
        let log = log(false);
        let mut receipt = Receipt::default();
        receipt.note(&log, LogPosition(6));
        let mut clone = receipt.clone();
        assert_eq!(poll(&mut receipt), Poll::Pending);
        let (now, later) = (StoreError::failed("now"), StoreError::Closed);
        log.close(&now, &later);
        assert_eq!((poll(&mut receipt), poll(&mut clone)), (Poll::Ready(Err(now)), Poll::Ready(Err(later))));
    }
}
