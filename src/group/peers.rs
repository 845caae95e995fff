//! Both ends of a link, over the real maps and clock. The front end carries the calls between them.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::lead::Route;
use super::link::{self, Backup, Listing, Primary, Replica};
use super::machine::LinkError;
use super::machine::{Call, RejectedCall};
use super::member::Group;
use super::view::Presence;
use crate::domain::atomix::{ChangePage, KeyState, Partition, Partitions};
use crate::engine::atomix::{Entries, Replicated};
use crate::support::receipt::Receipt;

/// How long a backup waits to hear from etcd of a new term that a caller has.
const NEW_TERM_TIMEOUT: Duration = Duration::from_secs(1);

/// The primary's end.
pub(crate) struct Link {
    group: Group,
    route: Route,
    heartbeat_at: Instant,
}

impl Link {
    pub(super) fn new(group: Group, route: Route) -> Self {
        Self { group, route, heartbeat_at: Instant::now() }
    }

    pub(crate) fn to(&self) -> &Presence {
        &self.route.to
    }

    pub(crate) fn call(&self) -> Call {
        Call { term: self.route.term, from: self.group.incarnation(), to: self.route.to.incarnation }
    }

    /// Keeps the backup equal until that fails.
    pub(crate) async fn run(mut self, mut backup: impl Backup) -> LinkError {
        let maps = self.group.0.replica.clone();
        let Err(error) = link::replicate(&maps, &mut self, &mut backup).await;
        error
    }
}

impl Primary for Link {
    fn term(&self) -> u64 {
        self.route.term
    }

    fn mark(&self, partition: Partition) -> u64 {
        self.group.machine().membership.mark(self.route.to.incarnation, partition.index())
    }

    fn hear(&self) {
        self.group.step(|machine, now| machine.lead.as_mut().map(|lead| lead.hear(&self.route, now)));
    }

    fn acknowledge(&self, positions: &[u64], is_complete: bool) {
        self.group.step(|machine, now| machine.acknowledge(&self.route, positions, is_complete, now));
    }

    fn holders(&self, positions: &[u64]) -> Vec<u64> {
        self.group.machine().holders(&self.route, positions)
    }

    fn note_marks(&self, holders: Vec<u64>) {
        self.group.step(|machine, _| machine.lead.as_mut().map(|lead| lead.note_marks(&self.route, holders)));
    }

    async fn wait(&mut self, positions: &[u64]) -> bool {
        tokio::select! {
            biased;
            () = self.group.0.replica.pass(positions) => {}
            () = sleep_until(self.heartbeat_at) => {}
        }
        let is_due = Instant::now() >= self.heartbeat_at;
        if is_due {
            self.heartbeat_at = Instant::now() + self.group.machine().rules.lag_max / 8;
        }
        is_due
    }
}

/// The backup's end. Each of its writes checks the term again.
pub(crate) struct Follower {
    group: Group,
    call: Call,
    /// The name of the caller.
    pub(crate) primary: String,
}

impl Group {
    /// Becomes the backup of a caller, if that is the primary.
    pub(crate) async fn follow(&self, call: Call) -> Result<Follower, RejectedCall> {
        let mut standing = self.0.replica.standing();
        if standing.borrow().term < call.term {
            self.0.wake.notify_one();
            drop(timeout(NEW_TERM_TIMEOUT, standing.wait_for(|standing| standing.term >= call.term)).await);
        }
        let primary = self.machine().follow(call)?.to_owned();
        Ok(Follower { group: self.clone(), call, primary })
    }
}

impl Follower {
    fn maps(&self) -> &Replicated {
        &self.group.0.replica
    }

    /// Fails if the caller is no longer the primary.
    pub(crate) fn check(&self) -> Result<(), RejectedCall> {
        self.group.machine().follow(self.call).map(drop)
    }

    pub(crate) async fn list(
        &self,
        partition: Partition,
        after: Option<u64>,
        timestamp: u64,
    ) -> Result<Listing, LinkError> {
        let mark = self.group.machine().membership.mark(self.call.from, partition.index());
        let listing = link::list(self.maps(), self.call.term, partition, (after, mark), timestamp).await?;
        if listing.has_forgotten {
            self.group.machine().membership.drop_marks(partition.index(), self.call.from);
            self.group.save().await.map_err(failed)?;
        }
        Ok(listing)
    }

    /// Returns the number of a new stream. No earlier one stores anything afterwards: the new link would not hear of it.
    pub(crate) async fn open(&self) -> u64 {
        let mut stream = self.group.0.stream.lock().await;
        *stream += 1;
        *stream
    }

    /// The receipt resolves when the disk has these entries and all earlier ones.
    pub(crate) async fn store(&self, stream: u64, entries: Option<(Partition, Entries)>) -> Result<Receipt, LinkError> {
        let latest = self.group.0.stream.lock().await;
        if *latest != stream {
            return Err(failed("a newer replication stream has replaced this stream"));
        }
        if let Some((partition, entries)) = entries {
            self.maps().store(self.call.term, partition, entries).await.map_err(failed)?;
        }
        Ok(self.maps().synced())
    }

    pub(crate) async fn mark(&self, marked: &[u64], holders: &[u64]) -> Result<Vec<u64>, LinkError> {
        let positions = self.group.0.maps.positions();
        self.group.machine().mark(self.call, marked, holders, &positions).map_err(failed)?;
        self.maps().sync().await?;
        Ok(positions)
    }
}

fn failed(error: impl ToString) -> LinkError {
    LinkError::Other(error.to_string())
}

impl Replica for Replicated {
    fn partitions(&self) -> Partitions {
        self.partitions()
    }

    fn position(&self, partition: Partition) -> u64 {
        self.position(partition)
    }

    fn forgotten_to(&self, partition: Partition) -> u64 {
        self.forgotten_to(partition)
    }

    async fn keep_removals(&self) -> impl Send {
        self.keep_removals().await
    }

    async fn timestamp(&self, partition: Partition) -> u64 {
        self.timestamp(partition).await
    }

    async fn changes(&self, partition: Partition, after: u64) -> Result<ChangePage, LinkError> {
        self.changes(partition, after).await.map_err(failed)
    }

    async fn overrule(&self, term: u64, partition: Partition, theirs: KeyState) -> Result<(), LinkError> {
        self.overrule(term, partition, theirs).await.map_err(failed)
    }

    async fn raise(&self, term: u64, partition: Partition, timestamp: u64) -> Result<(), LinkError> {
        self.raise(term, partition, timestamp).await.map_err(failed)
    }

    async fn sync(&self) -> Result<(), LinkError> {
        self.synced().await.map_err(failed)
    }
}
