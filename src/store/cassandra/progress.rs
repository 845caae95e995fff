//! Tells readers at other servers which updates of data types are complete, where the rows of the object cannot.
//!
//! The head of an update has a *ticket*: a dot that its server draws when the write begins. Soon after a write has ended,
//! the server publishes in one row up to which ticket its writes have ended, and which have not. A write ends when a
//! quorum has it, or when it is certain that no replica will get it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc;
use tokio::time::sleep;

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

/// The tickets of this server's writes in flight.
pub(super) struct Progress {
    // Tickets are drawn under this lock. It is never held across an await.
    in_flight: Mutex<BTreeSet<Time>>,
    /// Wakes the task that publishes. That ends with this.
    ended: mpsc::Sender<()>,
    /// The publications of other servers that were read last.
    read: RwLock<Publications>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Publications(Arc<HashMap<ActorId, Bytes>>);

impl Publications {
    pub(super) fn tell_of(&self, ticket: Dot) -> bool {
        let Some(mut value) = self.0.get(&ticket.actor).map(|value| &value[..]) else { return false };
        let mut times = std::iter::from_fn(|| value.try_get_u64().ok().map(Time));
        times.next().is_some_and(|last| ticket.time <= last) && times.all(|in_flight| in_flight != ticket.time)
    }
}

/// A write in flight. It must be dropped when the write has ended.
pub(super) struct Ticket {
    progress: Arc<Progress>,
    pub(super) dot: Dot,
}

impl Drop for Ticket {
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
        (Self { in_flight: Mutex::default(), ended, read: RwLock::default() }, woken)
    }

    pub(super) fn begin(self: &Arc<Self>, leases: &Leases) -> Result<Ticket, StoreError> {
        let mut in_flight = self.in_flight.lock();
        let dot = leases.draw()?;
        in_flight.insert(dot.time);
        Ok(Ticket { progress: self.clone(), dot })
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

    /// What is known about the writes of other servers.
    pub(super) fn publications(&self) -> Publications {
        self.read.read().clone()
    }

    /// Whether the write with this ticket has ended. Unless that is known, this reads its server's publication.
    pub(super) async fn has_ended(&self, ticket: Dot, requests: &Requests, leases: &Leases, effort: Effort) -> bool {
        if leases.actor() == Some(ticket.actor) {
            return !self.in_flight.lock().contains(&ticket.time);
        }
        if !self.publications().tell_of(ticket) {
            let stream = Stream::new(partition(ticket.actor), Slice::of(vec![Part::Number(PROGRESS)]), 2);
            let row = requests.rows(stream, effort).await.unwrap_or_default().pop();
            if let Some(Row { columns: [Some(column), _], .. }) = row {
                Arc::make_mut(&mut self.read.write().0).insert(ticket.actor, column.value);
            }
        }
        self.publications().tell_of(ticket)
    }
}

fn partition(actor: ActorId) -> Partition {
    rows::own_partition(&actor.0.to_be_bytes())
}
