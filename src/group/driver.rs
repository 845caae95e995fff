//! The tasks that give the state machine its inputs, and carry out what it wants.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::etcd::EtcdError;
use super::lead::Route;
use super::link::LinkError;
use super::member::Group;
use super::membership::Unfit;
use super::peers::Link;
use super::roster::Roster;
use super::view::{Snapshot, Transaction};
use crate::telemetry::{clock, task};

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
            watching: start("the view of the group", self.clone().watch()),
            renewing: start("the lease in the group", self.clone().renew()),
            _others: [start("the clock of the group", self.clone().tick()), start("links", self.clone().link(dial))],
        }
    }

    /// Reads etcd again and again, and tries the transactions of the state machine.
    async fn watch(self) -> Unfit {
        let mut stored = (self.machine().membership.clone(), Instant::now());
        let mut version_floor = 0;
        loop {
            let snapshot = self.0.etcd.read().await;
            self.note(snapshot.as_ref().err());
            let Ok(snapshot) = snapshot else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            let (is_urgent, membership) = {
                let machine = &mut *self.machine();
                match machine.membership.see(&snapshot, &machine.rules.name, &self.0.maps.positions()) {
                    Ok(is_urgent) => (is_urgent, machine.membership.clone()),
                    Err(unfit) => return unfit,
                }
            };
            if is_urgent || (membership != stored.0 && stored.1.elapsed() > MARKS_INTERVAL) {
                // A store that fails here takes no further write, and the member leaves.
                let is_saved = self.save().await.is_ok();
                self.step(|machine, _| {
                    if !is_saved {
                        machine.leave()
                    }
                });
                stored = (membership, Instant::now());
            }
            let floor = snapshot.view.as_ref().map_or(0, |view| view.version_floor);
            if floor > version_floor && self.0.replica.raise_all(floor).await.is_ok() {
                version_floor = floor;
            }
            self.log_changes(&snapshot);
            let transaction = self.step(|machine, now| {
                machine.observe(snapshot, now);
                let roster = Roster::of(machine);
                self.0.roster.send_if_modified(|old| std::mem::replace(old, roster.clone()) != roster);
                machine.propose(now)
            });
            match transaction {
                Some(transaction) => {
                    if matches!(transaction, Transaction::Change { .. }) {
                        // Backups seem lost if it is our disk that has stalled or failed.
                        let _waiting = self.0.disk_wait.lock().await;
                        if self.0.replica.synced().await.is_err() {
                            sleep(RETRY_INTERVAL).await;
                            continue;
                        }
                    }
                    if let Err(error) = self.0.etcd.commit(&transaction).await {
                        self.note(Some(&error));
                        sleep(RETRY_INTERVAL).await;
                    }
                }
                None => drop(timeout(POLL_INTERVAL, self.0.wake.notified()).await),
            }
        }
    }

    fn log_changes(&self, snapshot: &Snapshot) {
        let machine = self.machine();
        if machine.is_ahead != Some(true) && machine.membership.is_ahead_of(snapshot.view.as_ref()) {
            tracing::error!("etcd has lost the view of the group: see `ombak map group recover`");
        }
        if let Some(view) = snapshot.view.as_ref().filter(|_| snapshot.revision != machine.seen.revision) {
            let in_sync: Vec<_> = view.in_sync().map(|member| &member.name).collect();
            tracing::info!(term = view.term, primary = ?view.primary, ?in_sync, "the group has a new view");
        }
    }

    /// Logs when requests to etcd begin and end to fail.
    fn note(&self, failure: Option<&EtcdError>) {
        let mut last = self.0.etcd_failure.lock().unwrap_or_else(PoisonError::into_inner);
        match (&*last, failure) {
            (None, Some(error)) => tracing::warn!(error = error.to_string(), "a request to etcd failed"),
            (Some(_), None) => tracing::info!("etcd answers"),
            _ => {}
        }
        *last = failure.cloned();
    }

    /// Keeps a lease, as long as the store takes writes and its disk answers.
    async fn renew(self) {
        while self.0.maps.failure().is_none() {
            drop(self.0.disk_wait.lock().await);
            let (lease, sent) = (self.machine().lease().map(|(id, _)| id), clock::passed());
            match self.0.etcd.keep(lease, self.0.lease).await {
                Ok(kept) => {
                    // The tenth is for clocks that run at different rates.
                    self.step(|machine, _| machine.renew(kept.map(|(id, ttl)| (id, sent + ttl - ttl / 10))));
                    if kept.is_some() {
                        sleep(self.0.lease / 6).await;
                    }
                }
                Err(error) => {
                    self.note(Some(&error));
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
        tracing::error!("this member leaves its group, since its store takes no writes");
        self.leave().await;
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
            tracing::warn!(error = error.to_string(), "the group must wait until the lease of this member ends");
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
            let reason = dialled.map_or_else(|panicked| panicked.to_string(), |error| error.0);
            if self.step(|machine, _| machine.lead.as_mut().is_some_and(|lead| lead.fail(&route, reason.clone()))) {
                tracing::warn!(member = ?route.name, reason, "a backup is lost");
                self.0.wake.notify_one();
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
