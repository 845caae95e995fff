//! The tasks of a simulated member. They do what those of the driver do.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;

use super::etcd::{Etcd, LEASE};
use super::maps::Maps;
use super::network::{Connection, ask_etcd};
use super::world::Sim;
use crate::domain::atomix::Partition;
use crate::group::lead::Route;
use crate::group::link::{Primary, replicate};
use crate::group::machine::{Call, Machine};
use crate::group::options::Rules;
use crate::group::view::{Renewal, Transaction};

const HEARTBEAT: Duration = Duration::from_millis(500);

/// Starts the member, again after each crash.
pub(super) async fn supervise(sim: Rc<Sim>, index: usize) {
    loop {
        while sim.now() < sim.node(index).down_until {
            let until = sim.node(index).down_until;
            sim.sleep(until - sim.now()).await;
        }
        {
            let (node, name) = (&mut *sim.node(index), index.to_string());
            let rules = Rules { address: name.clone(), name, lag_max: Duration::from_secs(2), ..Rules::default() };
            let stored_term = node
                .store
                .numbers
                .iter()
                .filter(|numbers| numbers.position > 0)
                .map(|numbers| numbers.term)
                .max()
                .unwrap_or(0);
            node.machine = Some(Machine::new(rules, node.store.membership.clone(), 2, stored_term));
        }
        sim.spawn(Some(index), watch(sim.clone(), index));
        sim.spawn(Some(index), renew(sim.clone(), index));
        sim.executor.wait(Some(index), Duration::MAX, || sim.node(index).machine.is_none()).await;
    }
}

async fn watch(sim: Rc<Sim>, index: usize) {
    let mut linked: Vec<Route> = Vec::new();
    loop {
        let Some(snapshot) = ask_etcd(&sim, index, |_, etcd| etcd.keys.clone()).await else {
            sim.step(index, |_, _| ());
            continue;
        };
        let is_urgent = {
            let node = &mut *sim.node(index);
            let machine = node.machine.as_mut().unwrap();
            let is_urgent = machine.membership.see(&snapshot, &machine.rules, &node.store.positions()).unwrap();
            if is_urgent || sim.random(0..3) == 0 {
                node.save();
            }
            is_urgent
        };
        if is_urgent {
            sim.sync(index).await;
        }
        let (transaction, routes) = sim.step(index, |machine, now| {
            machine.observe(snapshot, now);
            (machine.propose(now), machine.lead.iter().flat_map(|lead| lead.routes()).cloned().collect::<Vec<_>>())
        });
        for route in routes.iter().filter(|route| !linked.contains(route)) {
            sim.spawn(Some(index), keep(sim.clone(), index, route.clone()));
        }
        linked = routes;
        let Some(transaction) = transaction else {
            sim.sleep_up_to(600).await;
            continue;
        };
        let is_given_up = Rc::new(Cell::new(false));
        let is_late = is_given_up.clone();
        let commit = move |sim: &Sim, etcd: &mut Etcd| {
            let what = match transaction {
                Transaction::Claim { .. } => "takeovers",
                Transaction::Release { .. } => "primaries that gave up",
                _ => "changes of the view or the members",
            };
            let is_chosen = etcd.commit(transaction);
            sim.count(what, is_chosen);
            sim.count("transactions after their timeout", is_chosen && is_late.get());
        };
        ask_etcd(&sim, index, commit).await;
        is_given_up.set(true);
    }
}

async fn renew(sim: Rc<Sim>, index: usize) {
    loop {
        let (lease, sent) = sim.step(index, |machine, now| (machine.lease().map(|(id, _)| id), now));
        let (raft_term, until) = sim.node(index).deposed_etcd;
        let answer = match lease {
            Some(lease) if sim.now() < until => Some(Some(Renewal { lease, ttl: LEASE, raft_term })),
            _ => ask_etcd(&sim, index, move |sim, etcd| etcd.keep(lease, sim.now())).await,
        };
        match answer {
            None => {}
            Some(None) => sim.step(index, |machine, _| machine.renew(None)),
            Some(Some(renewal)) => {
                if let Some(after) = ask_etcd(&sim, index, |_, etcd| etcd.keys.clone()).await {
                    sim.step(index, |machine, _| machine.confirm(renewal, sent, &after));
                    sim.sleep(LEASE / 6).await;
                }
            }
        }
    }
}

/// Stops a member as SIGTERM does.
pub(super) async fn hand_over(sim: Rc<Sim>, index: usize, until: Duration) {
    if sim.node(index).machine.is_some() {
        sim.step(index, |machine, _| machine.leave());
        sim.sleep_up_to(200).await;
        let lease = sim.step(index, |machine, _| machine.lease());
        sim.crash(index, until);
        let later = sim.clone();
        sim.spawn(None, async move {
            ask_etcd(&later, index, move |_, etcd| lease.inspect(|(lease, _)| etcd.revoke(*lease))).await;
        });
    }
}

/// Runs the link of a route again and again. It may outlive the route a little, as an aborted task does.
async fn keep(sim: Rc<Sim>, index: usize, route: Route) {
    let is_wanted = || {
        let node = sim.node(index);
        node.machine
            .iter()
            .flat_map(|machine| &machine.lead)
            .flat_map(|lead| lead.routes())
            .any(|found| *found == route)
    };
    let linking = async {
        loop {
            let from = sim.step(index, |machine, _| machine.membership.incarnation);
            let call = Call { term: route.term, from, to: route.to.incarnation };
            let mut backup = Connection::open(sim.clone(), index, route.name.parse().unwrap(), call);
            let mut primary = Link { sim: &sim, index, route: &route, heartbeat_at: sim.now() };
            let Err(error) = replicate(&Maps(&sim, index), &mut primary, &mut backup).await;
            drop(backup);
            sim.step(index, |machine, _| machine.fail(&route, error));
            sim.sleep_up_to(600).await;
        }
    };
    let ending = async {
        while is_wanted() {
            sim.sleep_up_to(1500).await;
        }
    };
    select(std::pin::pin!(ending), std::pin::pin!(linking)).await;
}

struct Link<'a> {
    sim: &'a Sim,
    index: usize,
    route: &'a Route,
    heartbeat_at: Duration,
}

impl Primary for Link<'_> {
    fn term(&self) -> u64 {
        self.route.term
    }

    fn mark(&self, partition: Partition) -> u64 {
        self.sim.step(self.index, |machine, _| machine.membership.mark(self.route.to.incarnation, partition.index()))
    }

    fn hear(&self) {
        self.sim.step(self.index, |machine, now| machine.lead.as_mut().map(|lead| lead.hear(self.route, now)));
    }

    fn acknowledge(&self, positions: &[u64], is_complete: bool) {
        self.sim.step(self.index, |machine, now| machine.acknowledge(self.route, positions, is_complete, now));
    }

    fn holders(&self, positions: &[u64]) -> Vec<u64> {
        self.sim.step(self.index, |machine, _| machine.holders(self.route, positions))
    }

    fn note_marks(&self, holders: Vec<u64>) {
        self.sim.step(self.index, |machine, _| machine.lead.as_mut().map(|lead| lead.note_marks(self.route, holders)));
    }

    async fn wait(&mut self, positions: &[u64]) -> bool {
        let has_more =
            || self.sim.node(self.index).store.numbers.iter().zip(positions).any(|(now, then)| now.position > *then);
        self.sim.executor.wait(Some(self.index), self.heartbeat_at, has_more).await;
        let is_due = self.sim.now() >= self.heartbeat_at;
        if is_due {
            self.heartbeat_at = self.sim.now() + HEARTBEAT;
        }
        is_due
    }
}
