//! The state of one history.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::etcd::Etcd;
use super::executor::Executor;
use super::history::History;
use super::store::Store;
use crate::domain::atomix::Standing;
use crate::group::machine::Machine;
use crate::group::membership::Membership;
use crate::support::fault;

/// How often each case has occurred.
pub(super) type Counts = BTreeMap<&'static str, u64>;

pub(super) struct Node {
    /// What reads see.
    pub(super) store: Store,
    /// What a power failure leaves.
    pub(super) disk: Store,
    /// `None` while it is down.
    pub(super) machine: Option<Machine>,
    pub(super) standing: Standing,
    /// The number of the only stream that it takes entries from.
    pub(super) stream: u64,
    pub(super) down_until: Duration,
    /// Until then, its messages do not reach each other node.
    pub(super) cut_until: [Duration; 5],
    pub(super) etcd_cut_until: Duration,
    /// The term of a replaced leader of etcd, and until when that answers its renewals.
    pub(super) deposed_etcd: (u64, Duration),
    /// Its clones keep removals.
    pub(super) keepers: Arc<()>,
    /// The speed of its clock, in percent.
    rate: u32,
}

impl Node {
    /// Writes the membership to the store.
    pub(super) fn save(&mut self) {
        self.store.membership = self.machine.as_ref().unwrap().membership.clone();
        self.store.writes += 1;
    }
}

pub(super) struct Sim {
    pub(super) executor: Executor,
    pub(super) nodes: Vec<RefCell<Node>>,
    pub(super) etcd: RefCell<Etcd>,
    pub(super) history: RefCell<History>,
    pub(super) counts: RefCell<Counts>,
    /// Whether the faults have ended.
    pub(super) is_calm: Cell<bool>,
    /// Whether a member has begun a request while another had a later term.
    pub(super) had_two_primaries: Cell<bool>,
    random: RefCell<fastrand::Rng>,
}

impl Sim {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let count = [2, 3, 3, 3, 4, 5][random.usize(..6)];
        let node = |_| {
            let store = Store::new(Membership::new(random.u64(..), random.u64(..)));
            RefCell::new(Node {
                disk: store.clone(),
                store,
                machine: None,
                standing: Standing::default(),
                stream: 0,
                down_until: Duration::ZERO,
                cut_until: Default::default(),
                etcd_cut_until: Duration::ZERO,
                deposed_etcd: Default::default(),
                keepers: Arc::default(),
                rate: random.u32(96..=104),
            })
        };
        let nodes = (0..count).map(node).collect();
        let (executor, etcd, history, counts, is_calm, had_two_primaries) = Default::default();
        Self { executor, nodes, etcd, history, counts, is_calm, had_two_primaries, random: RefCell::new(random) }
    }

    pub(super) fn node(&self, node: usize) -> RefMut<'_, Node> {
        self.nodes[node].borrow_mut()
    }

    pub(super) fn now(&self) -> Duration {
        self.executor.now.get()
    }

    pub(super) fn clock(&self, node: usize) -> Duration {
        self.now() * self.node(node).rate / 100
    }

    pub(super) fn random(&self, range: Range<usize>) -> usize {
        self.random.borrow_mut().usize(range)
    }

    pub(super) fn duration(&self, ms_max: usize) -> Duration {
        Duration::from_micros(self.random(1..ms_max * 1000) as u64)
    }

    /// True once in so many times, until the faults end.
    pub(super) fn is_unlucky(&self, one_in: usize) -> bool {
        !self.is_calm.get() && self.random(0..one_in) == 0
    }

    pub(super) fn count(&self, what: &'static str, has_occurred: bool) {
        *self.counts.borrow_mut().entry(what).or_default() += u64::from(has_occurred);
    }

    pub(super) fn spawn(&self, node: Option<usize>, task: impl Future<Output = ()> + 'static) {
        self.executor.spawn(node, task);
    }

    pub(super) async fn sleep(&self, time: Duration) {
        self.executor.wait(None, self.now() + time, || false).await;
    }

    pub(super) async fn sleep_up_to(&self, ms_max: usize) {
        self.sleep(self.duration(ms_max)).await;
    }

    /// The time of a message. Now and then it is overtaken by many others.
    pub(super) async fn travel(&self) {
        self.sleep_up_to(if self.is_unlucky(100) { 4000 } else { 40 }).await;
    }

    /// Gives a state machine an input, as the driver does.
    pub(super) fn step<T>(&self, index: usize, input: impl FnOnce(&mut Machine, Duration) -> T) -> T {
        let now = self.clock(index);
        let node = &mut *self.node(index);
        let machine = node.machine.as_mut().expect("tasks end with their node");
        let output = input(machine, now);
        let standing = machine.standing(now);
        if standing != node.standing {
            node.standing = standing;
            self.executor.nudge(index);
        }
        output
    }

    /// Waits until the disk has all that was written.
    pub(super) async fn sync(&self, index: usize) {
        let written = {
            let node = self.node(index);
            (node.store.writes > node.disk.writes).then(|| node.store.clone())
        };
        if let Some(written) = written.filter(|_| !fault::is_planted("ack-before-disk")) {
            self.sleep_up_to(if self.is_unlucky(200) { 4000 } else { 40 }).await;
            let mut node = self.node(index);
            if written.writes > node.disk.writes {
                node.disk = written;
            }
        }
    }

    /// Ends the process, or cuts the power.
    pub(super) fn crash(&self, index: usize, until: Duration) {
        self.executor.kill(index);
        let node = &mut *self.node(index);
        (node.machine, node.standing, node.down_until) = (None, Standing::default(), until);
        node.stream += 1;
        // A start syncs what it finds.
        if self.random(0..2) == 0 {
            self.count("power failures that took writes", node.store.writes > node.disk.writes);
            node.store = node.disk.clone();
        } else {
            node.disk = node.store.clone();
        }
        self.executor.nudge(index);
    }

    pub(super) fn wipe(&self, index: usize) {
        let (mut node, mut random) = (self.node(index), self.random.borrow_mut());
        node.store = Store::new(Membership::new(random.u64(..), random.u64(..)));
        node.disk = node.store.clone();
        self.count("emptied members", true);
    }
}
