//! Keeps clients away from a store that is a standby, or whose standby has taken over.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::support::receipt::StoreError;

const DRAIN_INTERVAL: Duration = Duration::from_millis(1);

/// Why a fence is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FenceReason {
    /// The server follows an archive.
    Standby,
    /// A standby of the server's archive was promoted.
    Replaced,
}

impl FenceReason {
    /// The error of a refused write.
    pub(crate) fn error(self) -> StoreError {
        match self {
            Self::Standby => StoreError::Standby,
            Self::Replaced => StoreError::Replaced,
        }
    }
}

/// Every write for a client or in the background must [enter](Self::enter) first. The writes of an archive do not.
///
/// The default fence must never be closed. It does not count writes, which saves them two atomic operations.
#[derive(Default)]
pub(crate) struct Fence {
    can_close: bool,
    is_closed: AtomicBool,
    writing: AtomicUsize,
    cause: watch::Sender<Option<FenceReason>>,
    allows_stale_reads: bool,
}

/// A write that has passed the fence.
pub(crate) struct Entered<'a>(Option<&'a AtomicUsize>);

impl Fence {
    pub(crate) fn new(allows_stale_reads: bool) -> Self {
        Self { can_close: true, allows_stale_reads, ..Self::default() }
    }

    /// Front ends call this before they serve a client, which could otherwise miss its own writes to the primary.
    ///
    /// # Errors
    /// While it is closed, unless the operator allows stale reads.
    pub(crate) fn check_fresh(&self) -> Result<(), StoreError> {
        match (!self.allows_stale_reads && self.is_closed.load(Ordering::SeqCst)).then(|| self.cause()).flatten() {
            None => Ok(()),
            Some(FenceReason::Standby) => Err(StoreError::StaleStandby),
            Some(FenceReason::Replaced) => Err(StoreError::StaleFormerPrimary),
        }
    }

    /// # Errors
    /// While it is closed.
    pub(crate) fn enter(&self) -> Result<Entered<'_>, StoreError> {
        if !self.can_close {
            return Ok(Entered(None));
        }
        // So either this sees that the fence is closed, or `drain` sees this write.
        self.writing.fetch_add(1, Ordering::SeqCst);
        let entered = Entered(Some(&self.writing));
        match self.is_closed.load(Ordering::SeqCst).then(|| self.cause()).flatten() {
            Some(cause) => Err(cause.error()),
            None => Ok(entered),
        }
    }

    /// Why it is closed, if it is.
    pub(crate) fn cause(&self) -> Option<FenceReason> {
        *self.cause.borrow()
    }

    pub(crate) fn close(&self, cause: FenceReason) {
        self.cause.send_replace(Some(cause));
        self.is_closed.store(true, Ordering::SeqCst);
    }

    /// Waits for the writes that have entered before it was closed.
    pub(crate) async fn drain(&self) {
        while self.writing.load(Ordering::SeqCst) > 0 {
            sleep(DRAIN_INTERVAL).await;
        }
    }

    pub(crate) fn open(&self) {
        self.is_closed.store(false, Ordering::SeqCst);
        self.cause.send_replace(None);
    }

    /// Resolves when the fence is next opened or closed after this call.
    pub(crate) fn next_change(&self) -> impl Future<Output = ()> + use<> {
        let mut cause = self.cause.subscribe();
        async move { drop(cause.changed().await) }
    }

    /// Waits until it is open.
    pub(crate) async fn opened(&self) {
        drop(self.cause.subscribe().wait_for(Option::is_none).await);
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.inspect(|writing| _ = writing.fetch_sub(1, Ordering::SeqCst));
    }
}
