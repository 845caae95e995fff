//! The tasks that give the state machine its inputs, and carry out what it wants.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::etcd::EtcdError;
use super::lead::Route;
use super::machine::LinkError;
use super::member::{EtcdRequest, Group};
use super::membership::{Membership, Unfit};
use super::peers::Link;
use super::roster::Roster;
use super::view::{Snapshot, Transaction};
use crate::engine::atomix::MapError;
use crate::support::telemetry::task::AbortOnDropHandle;
use crate::support::telemetry::{clock, task};

/// The pause between two reads of etcd.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the state machine is told the time.
const TICK_INTERVAL: Duration = Duration::from_millis(50);
/// The pause before a request or a link is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How often marks are stored. After a crash, older ones only make a link read more.
const MARKS_INTERVAL: Duration = Duration::from_secs(1);
/// How long a primary that stops waits for the writes that it has begun.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to the backup of a link, and runs it.
pub(crate) type Dial = Arc<dyn Fn(Link) -> Pin<Box<dyn Future<Output = LinkError> + Send>> + Send + Sync>;

/// The tasks of a member. They end with this.
pub(crate) struct Running {
    group: Group,
    watching: AbortOnDropHandle<Unfit>,
    renewing: AbortOnDropHandle<()>,
    _others: [AbortOnDropHandle<Infallible>; 2],
}

/// What the task that reads etcd has stored last.
struct Stored {
    membership: Membership,
    at: Instant,
    version_floor: u64,
    /// The last cause that was logged for each thing that could not be stored.
    failures: BTreeMap<&'static str, String>,
}

impl Stored {
    fn new(membership: Membership) -> Self {
        Self { membership, at: Instant::now(), version_floor: 0, failures: BTreeMap::new() }
    }

    /// Logs a failure, unless it repeats itself. A store that has failed does so at each poll.
    fn note_failure(&mut self, what: &'static str, error: &dyn Error) {
        let error = error.to_string();
        if self.failures.insert(what, error.clone()).as_ref() != Some(&error) {
            tracing::error!(error, "this member cannot store {what}");
        }
    }
}

fn start<T: Send + 'static>(
    what: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> AbortOnDropHandle<T> {
    AbortOnDropHandle::new(task::spawn(what, work))
}

impl Running {
    /// Resolves with the reason if this server cannot be a member. It must stop then.
    pub(crate) async fn failed(&mut self) -> String {
        (&mut self.watching).await.map_or_else(|error| error.to_string(), |unfit| unfit.to_string())
    }

    /// Leaves the group, so that another member can take over at once.
    pub(crate) async fn hand_over(&mut self) {
        self.renewing.abort();
        // Otherwise it could still give the state machine a lease.
        let _ = (&mut self.renewing).await;
        self.group.leave().await;
    }
}

impl Group {
    pub(crate) fn run(&self, dial: Dial) -> Running {
        Running {
            group: self.clone(),
            watching: start("the view of the group", self.clone().take_part()),
            renewing: start("the lease in the group", self.clone().renew()),
            _others: [start("the clock of the group", self.clone().tick()), start("links", self.clone().link(dial))],
        }
    }

    async fn take_part(self) -> Unfit {
        if let Err(unfit) = self.await_admission().await {
            return unfit;
        }
        tokio::select! {
            unfit = self.watch() => unfit,
            unfit = self.follow_cluster() => unfit,
        }
    }

    /// Reads etcd again and again, and tries the transactions of the state machine.
    async fn watch(&self) -> Unfit {
        let mut stored = Stored::new(self.machine().membership.clone());
        loop {
            let snapshot = self.0.etcd.read().await;
            self.note(EtcdRequest::Read, snapshot.as_ref().err());
            let Ok(snapshot) = snapshot else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            match self.take_in(snapshot, &mut stored).await {
                Err(unfit) => return unfit,
                Ok(Some(transaction)) => {
                    if matches!(transaction, Transaction::Change { .. }) {
                        // Backups seem lost if it is our disk that has stalled or failed.
                        let _waiting = self.0.disk_wait.lock().await;
                        if let Err(error) = self.0.replica.synced().await {
                            stored.note_failure("the last writes", &error);
                            sleep(RETRY_INTERVAL).await;
                            continue;
                        }
                    }
                    let committed = self.0.etcd.commit(&transaction).await;
                    self.note(EtcdRequest::Transaction, committed.as_ref().err());
                    if committed.is_err() {
                        sleep(RETRY_INTERVAL).await;
                    }
                }
                Ok(None) => {
                    self.note(EtcdRequest::Transaction, None);
                    drop(timeout(POLL_INTERVAL, self.0.wake.notified()).await);
                }
            }
        }
    }

    /// Stores what a snapshot demands, and gives it to the state machine. Returns the transaction to try next.
    async fn take_in(&self, snapshot: Snapshot, stored: &mut Stored) -> Result<Option<Transaction>, Unfit> {
        let unsaved = {
            let machine = &mut *self.machine();
            let is_urgent = machine.membership.see(&snapshot, &machine.rules, &self.0.maps.positions())?;
            let is_due = stored.at.elapsed() > MARKS_INTERVAL && machine.membership != stored.membership;
            (is_urgent || is_due).then(|| machine.membership.clone())
        };
        if let Some(membership) = unsaved {
            if let Err(error) = self.save().await {
                // A store that fails here takes no further write, and the member leaves.
                stored.note_failure("the membership", &error);
                self.step(|machine, _| machine.leave());
            }
            (stored.membership, stored.at) = (membership, Instant::now());
        }
        let floor = snapshot.view.as_ref().map_or(0, |view| view.version_floor);
        if floor > stored.version_floor {
            match self.0.replica.raise_all(floor).await {
                Ok(()) => stored.version_floor = floor,
                Err(error) => {
                    stored.note_failure("the minimum version", &error);
                    // A busy store may take it with the next snapshot.
                    if !matches!(error, MapError::Busy) {
                        self.step(|machine, _| machine.leave());
                    }
                }
            }
        }
        self.log_changes(&snapshot);
        Ok(self.step(|machine, now| {
            let (is_new, was_ahead) = (snapshot != machine.seen, machine.is_ahead);
            machine.observe(snapshot, now);
            if is_new || machine.is_ahead != was_ahead {
                self.change_topology(|topology| topology.own.roster = Roster::of(machine));
            }
            if floor > stored.version_floor { None } else { machine.propose(now) }
        }))
    }

    fn log_changes(&self, snapshot: &Snapshot) {
        let machine = self.machine();
        if machine.is_ahead != Some(true) && machine.membership.is_ahead_of(snapshot.view.as_ref()) {
            tracing::error!("the group's state is missing from etcd: see `ombak map group recover`");
        }
        if let Some(view) = snapshot.view.as_ref().filter(|_| snapshot.revision != machine.seen.revision) {
            let in_sync: Vec<_> = view.in_sync().map(|member| &member.name).collect();
            tracing::info!(term = view.term, primary = ?view.primary, ?in_sync, "the group has a new view");
        }
    }

    /// Logs when requests to etcd begin and end to fail.
    pub(super) fn note(&self, request: EtcdRequest, failure: Option<&EtcdError>) {
        let mut failures = self.0.etcd_failures.lock();
        if let Some(error) = failure {
            if failures.is_empty() {
                tracing::warn!(error = error.to_string(), "a request to etcd failed");
            }
            failures.insert(request, error.clone());
        } else if failures.remove(&request).is_some() && failures.is_empty() {
            tracing::info!("etcd answers");
        }
    }

    /// Keeps a lease, as long as the store takes writes and its disk answers.
    async fn renew(self) {
        let failure = loop {
            if let Some(failure) = self.0.maps.failure() {
                break failure.to_string();
            }
            drop(self.0.disk_wait.lock().await);
            let pause = self.renew_once().await;
            self.note(EtcdRequest::Lease, pause.as_ref().err());
            sleep(pause.unwrap_or(RETRY_INTERVAL)).await;
        };
        tracing::error!("this member is leaving its group because its store is not accepting writes");
        self.0.left_for.get_or_init(|| failure);
        self.leave().await;
    }

    /// Returns the pause before the next renewal.
    async fn renew_once(&self) -> Result<Duration, EtcdError> {
        let (lease, sent) = (self.machine().lease().map(|(id, _)| id), clock::passed());
        let Some(renewal) = self.0.etcd.keep(lease, self.0.lease).await? else {
            self.step(|machine, _| machine.renew(None));
            return Ok(Duration::ZERO);
        };
        let after = self.0.etcd.read().await?;
        self.step(|machine, _| machine.confirm(renewal, sent, &after));
        Ok(self.0.lease / 6)
    }

    async fn leave(&self) {
        self.step(|machine, _| machine.leave());
        let _ = timeout(HANDOVER_TIMEOUT, self.0.replica.drain()).await;
        let lease = self.step(|machine, _| {
            let lease = machine.lease();
            machine.renew(None);
            lease
        });
        if let Some((lease, _)) = lease
            && let Err(error) = self.0.etcd.revoke(lease).await
        {
            tracing::warn!(
                error = error.to_string(),
                "cannot revoke this member's etcd lease, so the group must wait for the lease to expire"
            );
        }
    }

    async fn tick(self) -> Infallible {
        loop {
            sleep(TICK_INTERVAL).await;
            self.step(|_, _| ());
        }
    }

    /// Keeps a task for each route.
    async fn link(self, dial: Dial) -> Infallible {
        let (mut routes, mut tasks) = (self.0.routes.subscribe(), Vec::<(Route, _)>::new());
        loop {
            let wanted = routes.borrow_and_update().clone();
            tasks.retain(|(route, _)| wanted.contains(route));
            for route in wanted {
                if tasks.iter().all(|(running, _)| *running != route) {
                    tasks.push((route.clone(), start("a link to a backup", self.clone().keep(route, dial.clone()))));
                }
            }
            // The sender lives as long as this member.
            let _ = routes.changed().await;
        }
    }

    async fn keep(self, route: Route, dial: Dial) {
        loop {
            let dialled = task::caught("a link to a backup", dial(Link::new(self.clone(), route.clone()))).await;
            let reason = dialled.unwrap_or_else(|panicked| LinkError::Other(panicked.to_string()));
            if self.step(|machine, _| machine.fail(&route, reason.clone())) {
                tracing::warn!(member = ?route.name, reason = reason.to_string(), "lost the connection to a replica");
                self.0.wake.notify_one();
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::domain::atomix::Partitions;
    use crate::domain::dot::ActorId;
    use crate::engine::atomix::{MapOptions, Maps};
    use crate::group::lead::Lead;
    use crate::group::view::{Member, Presence, View};
    use crate::group::{EtcdOptions, GroupOptions, Rules};
    use crate::store::Control;
    use crate::tests::SlowStore;

    /// A member with a lease, which has not registered yet, and has no etcd.
    async fn member(store: Arc<SlowStore>) -> (Group, Stored) {
        let long = Duration::from_secs(3600);
        let options = MapOptions {
            partitions: Partitions::new(NonZeroU32::MIN),
            protocols: Vec::new(),
            key_size_bytes_max: 16,
            value_size_bytes_max: 16,
            name_size_bytes_max: 16,
            tombstone_retention: long,
            request_timeout: long,
        };
        let rules = Rules { name: "a".into(), address: "a:1".into(), lag_max: long, ..Rules::default() };
        let etcd = EtcdOptions { endpoints: Vec::new(), login: None, tls: Default::default() };
        let maps = Maps::start(store, options).await.unwrap();
        let group = Group::open(maps, GroupOptions { name: "g".into(), cluster: None, rules, lease: long, etcd })
            .await
            .unwrap();
        group.step(|machine, now| machine.renew(Some((1, now + long))));
        let stored = Stored::new(group.machine().membership.clone());
        (group, stored)
    }

    fn snapshot(version_floor: u64) -> Snapshot {
        let members = vec![Member { name: "b".into(), incarnation: 2, in_sync: true }];
        let view =
            View { group: 7, partitions: 1, term: 1, primary: "b".into(), members, version_floor, ..View::default() };
        Snapshot { view: Some(view), revision: 1, ..Snapshot::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_cannot_store_the_floor_proposes_nothing_and_tells_why() {
        let store = Arc::new(SlowStore::new(ActorId(1)));
        let (group, mut stored) = member(store.clone()).await;
        assert!(matches!(group.take_in(snapshot(5), &mut stored).await, Ok(Some(Transaction::Register { .. }))));
        store.close();
        assert!(matches!(group.take_in(snapshot(9), &mut stored).await, Ok(None)));
        assert_eq!(stored.failures.keys().collect::<Vec<_>>(), [&"the minimum version"]);
        // It has left for good.
        assert!(matches!(group.take_in(snapshot(5), &mut stored).await, Ok(None)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_primary_steps_down_when_a_backup_knows_a_later_term() {
        let (group, _) = member(Arc::new(SlowStore::new(ActorId(1)))).await;
        let machine = &mut *group.machine();
        machine.lead = Some(Lead::new(2, 1, Duration::MAX));
        for (term, reason, leads) in [(2, "no answer", true), (1, "stale term", true), (2, "stale term", false)] {
            let to = Presence { incarnation: 2, address: "b:1".into(), ..Presence::default() };
            machine.fail(&Route { term, number: 1, name: "b".into(), to }, LinkError::received(reason));
            assert_eq!(machine.lead.is_some(), leads, "{term} {reason}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_roster_follows_a_member_that_comes_without_a_new_view() {
        let (group, mut stored) = member(Arc::new(SlowStore::new(ActorId(1)))).await;
        let mut snapshot = snapshot(0);
        group.take_in(snapshot.clone(), &mut stored).await.unwrap();
        let mut topology = group.topology();
        assert_eq!(topology.borrow_and_update().own.roster, Roster { term: 1, ..Roster::default() });
        let presence = Presence { incarnation: 2, address: "b:1".into(), has_seen_view: true, ..Presence::default() };
        snapshot.present.insert("b".into(), (presence, 3));
        group.take_in(snapshot, &mut stored).await.unwrap();
        assert!(topology.has_changed().unwrap());
        assert_eq!(topology.borrow().own.roster.members, [("b".to_owned(), "b:1".to_owned())]);
    }
}
