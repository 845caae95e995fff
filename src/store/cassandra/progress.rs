//! Tells readers at other servers which updates of data types are complete, where the rows of the object cannot.
//!
//! The head of an update has a *ticket*: a dot that its server draws when the write begins. Soon after a write has ended,
//! the server publishes in one row up to which ticket its writes are complete, and which are not.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::clock::until;
use super::database::{Change, Mutation, Part, Partition, Row, Slice};
use super::lease::Leases;
use super::requests::{Effort, Requests, Stream};
use super::rows;
use super::sections::PROGRESS;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::support::receipt::StoreError;

/// The least time between two publications. One serves all writes that have ended meanwhile.
const PUBLISHING_PAUSE: Duration = Duration::from_millis(3);
/// The greatest number of writes in flight that a publication names. It ends before the next one.
const NAMED_MAX: usize = 256;
/// The first pause of a reader that waits for a publication, and the longest.
const POLL_PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];

/// The tickets of this server's writes in flight.
pub(super) struct Progress {
    // Tickets are drawn under this lock. It is never held across an await.
    in_flight: Mutex<BTreeSet<Time>>,
    /// Wakes the task that publishes. That ends with this.
    ended: mpsc::Sender<()>,
}

/// A write in flight. It must be dropped when the outcome is known.
pub(super) struct Ticket<'a> {
    progress: &'a Progress,
    pub(super) dot: Dot,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.progress.in_flight.lock().remove(&self.dot.time);
        // A full channel wakes the task as well.
        let _ = self.progress.ended.try_send(());
    }
}

impl Progress {
    /// The receiver tells when there is something to [publish](Self::publish).
    pub(super) fn new() -> (Self, mpsc::Receiver<()>) {
        let (ended, woken) = mpsc::channel(1);
        (Self { in_flight: Mutex::default(), ended }, woken)
    }

    pub(super) fn begin(&self, leases: &Leases) -> Result<Ticket<'_>, StoreError> {
        let mut in_flight = self.in_flight.lock();
        let dot = leases.draw()?;
        in_flight.insert(dot.time);
        Ok(Ticket { progress: self, dot })
    }

    /// The value has the last ticket that it is about, and then those in flight.
    fn publication(&self, leases: &Leases) -> Result<Mutation, StoreError> {
        let in_flight = self.in_flight.lock();
        let dot = leases.draw()?;
        let mut value = BytesMut::new();
        value.put_u64(in_flight.iter().nth(NAMED_MAX).map_or(dot.time, |unnamed| unnamed.previous()).0);
        in_flight.iter().take(NAMED_MAX).for_each(|ticket| value.put_u64(ticket.0));
        let row = vec![Part::Number(PROGRESS), Part::Number(0), Part::Blob(Bytes::new())];
        let changes = vec![Change::Put { row, columns: [Some(value.freeze()), None], time: dot.time }];
        Ok(Mutation { partition: partition(dot.actor), changes })
    }

    /// Publishes the progress, and pauses until the next publication may follow.
    pub(super) async fn publish(&self, requests: &Requests, leases: &Leases, time: Duration) {
        let publishing = async { requests.write(&self.publication(leases)?, requests.quorum_within(time)).await };
        if let Err(error) = publishing.await {
            tracing::debug!(%error, "cannot tell the other servers which writes have finished; those servers may delay \
                reads until the write deadline has passed");
        }
        sleep(PUBLISHING_PAUSE).await;
    }

    /// Whether the write of one of this server's tickets is complete.
    pub(super) fn has_ended(&self, ticket: Time) -> bool {
        !self.in_flight.lock().contains(&ticket)
    }
}

fn partition(actor: ActorId) -> Partition {
    rows::own_partition(&actor.0.to_be_bytes())
}

/// Whether a publication says that the write of a ticket is complete.
fn tells_of(publication: &Row, ticket: Time) -> bool {
    let Some(mut value) = publication.columns[0].as_ref().map(|column| &column.value[..]) else { return false };
    let mut times = std::iter::from_fn(|| value.try_get_u64().ok().map(Time));
    times.next().is_some_and(|last| ticket <= last) && times.all(|in_flight| in_flight != ticket)
}

/// Waits until the write of another server's ticket is complete, which it is at the time `at_latest` in any case.
pub(super) async fn await_complete(
    requests: &Requests,
    ticket: Dot,
    at_latest: Time,
    effort: Effort,
) -> Result<(), StoreError> {
    let effort = Effort { deadline: effort.deadline.min(at_latest), ..effort };
    let [mut pause, longest] = POLL_PAUSES;
    loop {
        let stream = Stream::new(partition(ticket.actor), Slice::of(vec![Part::Number(PROGRESS)]), 2);
        // If this row cannot be read, the age of the write decides.
        let publications = requests.rows(stream, effort).await.unwrap_or_default();
        if publications.iter().any(|publication| tells_of(publication, ticket.time)) {
            return Ok(());
        }
        sleep(pause.min(until(requests.clock.wall(), effort.deadline))).await;
        pause = (pause * 2).min(longest);
        match requests.clock.wall() {
            now if now >= at_latest => return Ok(()),
            now if now >= effort.deadline => return Err(StoreError::Unanswered { wanted: 1, had: 0 }),
            _ => {}
        }
    }
}
