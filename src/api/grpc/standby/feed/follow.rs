//! Sends the changes of a partition to a standby when they happen.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::error::Lost;
use super::stream::{BackupStream, REQUEST};
use crate::api::grpc::generated::atomix::pb::map::BackupRequest;
use crate::engine::atomix::Maps;

/// The largest number of unanswered requests on one stream (`atomix.md#backup-streams`).
const REQUESTS_IN_FLIGHT_MAX: usize = 64;
/// After this time without a request, one without entries is sent. Its answer shows that the standby is still there.
const BARRIER_INTERVAL: Duration = Duration::from_secs(10);

/// The progress of a standby, in each partition and in total.
pub(super) struct Acknowledged {
    /// For each partition, the position up to which the standby has all changes.
    pub(super) positions: Box<[AtomicU64]>,
    /// Entries that the standby has acknowledged since the feed began.
    pub(super) entries: Arc<AtomicU64>,
}

/// Sends the changes of one partition.
pub(super) struct Follower {
    pub(super) maps: Maps,
    pub(super) stream: BackupStream,
    /// The position up to which all changes were sent.
    pub(super) sent: u64,
    /// The position up to which this server had forgotten removals when the attempt began.
    pub(super) forgotten_to: u64,
    pub(super) acknowledged: Arc<Acknowledged>,
    pub(super) in_flight: VecDeque<InFlight>,
}

/// A request without an answer.
pub(super) struct InFlight {
    position: u64,
    entries: u64,
}

impl Follower {
    /// Sends changes until the standby is lost.
    pub(super) async fn run(mut self) -> Result<Infallible, Lost> {
        let mut synced = self.maps.synced_position(self.stream.partition);
        let mut barrier_at = Instant::now() + BARRIER_INTERVAL;
        loop {
            let now = *synced.borrow_and_update();
            if now > self.sent && self.in_flight.len() < REQUESTS_IN_FLIGHT_MAX {
                self.send_changes(now).await?;
                barrier_at = Instant::now() + BARRIER_INTERVAL;
                continue;
            }
            tokio::select! {
                answered = self.stream.receive() => {
                    answered?;
                    self.take_answer()?;
                }
                changed = synced.changed(), if now <= self.sent => {
                    changed.map_err(|_| Lost::ForNow("the maps are closed".to_owned()))?;
                }
                () = sleep_until(barrier_at) => {
                    if self.in_flight.len() < REQUESTS_IN_FLIGHT_MAX {
                        self.send(BackupRequest::default(), self.sent).await?;
                    }
                    barrier_at = Instant::now() + BARRIER_INTERVAL;
                }
            }
        }
    }

    /// Sends the next changes. `synced` is the position up to which they are on disk here.
    async fn send_changes(&mut self, synced: u64) -> Result<(), Lost> {
        let partition = self.stream.partition;
        let changes = self.maps.changes(partition, self.sent, REQUEST).await?;
        if self.maps.forgotten_to(partition) > self.sent.max(self.forgotten_to) {
            return Err(Lost::ForNow(
                "the replica is too far behind: some tombstones expired before the replica received them".to_owned(),
            ));
        }
        if changes.is_empty() {
            // The remaining changes up to there were removals that this server has forgotten.
            self.sent = synced;
            self.note_idle();
        }
        for batch in self.stream.batches(changes) {
            while self.in_flight.len() >= REQUESTS_IN_FLIGHT_MAX {
                self.stream.receive().await?;
                self.take_answer()?;
            }
            self.send(batch.request, batch.position).await?;
        }
        Ok(())
    }

    async fn send(&mut self, request: BackupRequest, position: u64) -> Result<(), Lost> {
        let entries = request.entries.len() as u64;
        self.stream.send(request).await?;
        self.in_flight.push_back(InFlight { position, entries });
        self.sent = position;
        Ok(())
    }

    /// Handles an answer, which belongs to the oldest request.
    fn take_answer(&mut self) -> Result<(), Lost> {
        let unasked = || Lost::ForNow("the standby sent an unexpected response".to_owned());
        let answered = self.in_flight.pop_front().ok_or_else(unasked)?;
        self.note_position(answered.position);
        self.acknowledged.entries.fetch_add(answered.entries, Ordering::AcqRel);
        self.note_idle();
        Ok(())
    }

    /// If every request is answered, records that the standby has all that was sent.
    fn note_idle(&self) {
        if self.in_flight.is_empty() {
            self.note_position(self.sent);
        }
    }

    fn note_position(&self, position: u64) {
        if let Some(acknowledged) = self.acknowledged.positions.get(self.stream.partition.index()) {
            acknowledged.store(position, Ordering::Release);
        }
    }
}
