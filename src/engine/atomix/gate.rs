//! Holds back the requests to a member of a group: only the primary begins them, and their outcome waits for the
//! backups.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::error::MapError;
use crate::domain::atomix::{NotServing, Partition, Standing, Verdict};
use crate::support::receipt::StoreError;
use crate::support::telemetry::clock;

/// The bytes of writes that wait for the backups. Further writes wait before they begin.
const WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// Each write counts with so many bytes besides its key and value.
const WRITE_BYTES: usize = 4096;

/// The error for a request that was not begun. [`Maps::refusal`](super::Maps::refusal) has the reason.
pub(super) const REFUSED: MapError = MapError::Store(StoreError::NotGranted);

pub(super) struct Gate {
    pub(super) standing: watch::Sender<Standing>,
    /// The answers for the partitions that its group does not have.
    pub(super) foreign: watch::Sender<BTreeMap<Partition, NotServing>>,
    window: Arc<Semaphore>,
}

impl Gate {
    pub(super) fn new() -> Self {
        let (standing, foreign) = Default::default();
        Self { standing, foreign, window: Arc::new(Semaphore::new(WINDOW_BYTES as usize)) }
    }

    pub(super) fn admit(&self) -> Result<u64, NotServing> {
        self.standing.borrow().admit(clock::passed())
    }

    pub(super) fn admit_to(&self, partition: Partition) -> Result<u64, NotServing> {
        let foreign = self.foreign.borrow().get(&partition).cloned();
        foreign.map_or_else(|| self.admit(), Err)
    }

    /// Waits for a place in the window. A write larger than the window takes all of it.
    pub(super) async fn enter(&self, brought_bytes: usize) -> Result<OwnedSemaphorePermit, MapError> {
        let bytes = u32::try_from(brought_bytes.saturating_add(WRITE_BYTES)).unwrap_or(u32::MAX);
        self.window.clone().acquire_many_owned(bytes.min(WINDOW_BYTES)).await.map_err(|_| REFUSED)
    }

    /// Waits until no write waits for the backups.
    pub(super) async fn drain(&self) {
        drop(self.window.acquire_many(WINDOW_BYTES).await);
    }

    /// Waits for the verdict on a request, and returns whether it may be answered.
    pub(super) async fn confirm(&self, term: u64, partition: Partition, position: u64) -> bool {
        let mut verdict = Verdict::GiveUp;
        let is_judged = |standing: &Standing| {
            verdict = standing.verdict(term, partition, position, clock::passed());
            verdict != Verdict::Wait
        };
        drop(self.standing.subscribe().wait_for(is_judged).await);
        verdict == Verdict::Answer
    }
}
