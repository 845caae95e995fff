//! This server as a member: its state machine, and the maps that follow it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use super::etcd::{Etcd, EtcdError};
use super::lead::Route;
use super::machine::Machine;
use super::options::GroupOptions;
use super::record;
use super::roster::{Roster, Shard, Topology};
use crate::domain::atomix::{Partition, PartitionSet, Role};
use crate::engine::atomix::{Maps, Replicated};
use crate::support::receipt::StoreError;
use crate::support::telemetry::clock;

/// A member of a group. Clones share it.
#[derive(Clone)]
pub(crate) struct Group(pub(super) Arc<Shared>);

impl fmt::Debug for Group {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Group").field(&self.0.name).finish()
    }
}

/// One kind may fail while the others succeed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EtcdRequest {
    Read,
    Lease,
    Transaction,
    Cluster,
}

pub(super) struct Shared {
    pub(super) name: String,
    pub(super) cluster: Option<String>,
    /// The partitions of the group.
    pub(super) partitions: PartitionSet,
    pub(super) lease: Duration,
    pub(super) maps: Maps,
    pub(super) replica: Replicated,
    pub(super) etcd: Etcd,
    machine: Mutex<Machine>,
    /// The kinds of requests to etcd whose last one has failed.
    pub(super) etcd_failures: Mutex<BTreeMap<EtcdRequest, EtcdError>>,
    /// The failure of the store for which this member has left.
    pub(super) left_for: OnceLock<String>,
    /// It is held while the membership is stored, or a change of the view waits for the disk. The lease is not renewed meanwhile.
    pub(super) disk_wait: tokio::sync::Mutex<()>,
    /// The number of the last stream that a primary has opened here. It is held while entries are stored.
    pub(super) stream: tokio::sync::Mutex<u64>,
    /// Has etcd read at once.
    pub(super) wake: Notify,
    /// The backups that need a link.
    pub(super) routes: watch::Sender<Vec<Route>>,
    pub(super) topology: watch::Sender<Topology>,
}

impl Group {
    /// Makes the maps those of a member, which serve nothing until it [runs](Self::run).
    pub(crate) async fn open(maps: Maps, options: GroupOptions) -> Result<Self, String> {
        let GroupOptions { name, cluster, rules, lease, etcd } = options;
        let partitions = rules.share.as_ref().map(|share| share.partitions.clone());
        let partitions = partitions.unwrap_or_else(|| PartitionSet::all(maps.partitions()));
        check_partitions(&maps, &partitions)?;
        let etcd = Etcd::new(&etcd, &name, lease / 3).map_err(|error| error.to_string())?;
        let membership = record::load(&maps, &name).await.map_err(|error| error.to_string())?;
        let lacking = maps.left_out().await.map_err(|error| error.to_string())?.intersection(&partitions);
        // Once it has joined, the group's view tells it the right partitions.
        if !lacking.is_empty() && !membership.has_seen_view() {
            return Err(format!(
                "this data directory lacks the partitions {lacking}, which the group is configured to serve. Nothing \
                 was changed. Correct group_partitions, or restore a dump into an empty directory with \
                 `--only-partitions {partitions}`. The dump must contain the partitions {partitions}"
            ));
        }
        // Such a member stays outside, and can still be read.
        if maps.failure().is_none() {
            record::save(&maps, &name, membership.clone()).await.map_err(|error| error.to_string())?;
        } else {
            maps.seal();
        }
        let has_maps = maps.positions().iter().any(|position| *position > 0);
        let stored_term = maps.terms().borrow().iter().copied().max().filter(|_| has_maps).unwrap_or_default();
        let machine = Mutex::new(Machine::new(rules, membership, maps.partitions().count(), stored_term));
        let (replica, (etcd_failures, left_for, disk_wait, stream, wake, routes)) =
            (maps.replicate(), Default::default());
        let own = Shard { group: name.clone(), partitions: partitions.clone(), roster: Roster::default() };
        let topology = watch::Sender::new(Topology { own, others: None });
        let group = Self(Arc::new(Shared {
            name,
            cluster,
            partitions,
            lease,
            maps,
            replica,
            etcd,
            machine,
            etcd_failures,
            left_for,
            disk_wait,
            stream,
            wake,
            routes,
            topology,
        }));
        // The maps do not know yet which partitions are foreign.
        group.change_topology(|_| ());
        Ok(group)
    }

    /// The state machine, to look at.
    pub(super) fn machine(&self) -> MutexGuard<'_, Machine> {
        self.0.machine.lock()
    }

    /// Gives the state machine an input. The maps have the new standing before this returns.
    pub(super) fn step<T>(&self, input: impl FnOnce(&mut Machine, Duration) -> T) -> T {
        let (machine, now) = (&mut *self.machine(), clock::passed());
        let output = input(machine, now);
        self.publish(machine, now);
        output
    }

    /// Passes the machine's role and routes on to the replica and the links.
    fn publish(&self, machine: &mut Machine, now: Duration) {
        let standing = machine.standing(now);
        let routes = || machine.lead.iter().flat_map(|lead| lead.routes());
        let has_other_routes = !self.0.routes.borrow().iter().eq(routes());
        let (before, after) = (self.0.replica.role(), (standing.term, standing.role));
        self.0.replica.stand(standing);
        if has_other_routes {
            self.0.routes.send_replace(routes().cloned().collect());
        }
        match (before, after) {
            _ if before == after => {}
            (_, (term, Role::Primary)) => tracing::info!(term, "this member is the primary"),
            ((term, Role::Primary), _) => tracing::info!(term, "this member is no longer the primary"),
            _ => {}
        }
    }

    /// Stores the membership as it is now, and waits for the disk.
    pub(super) async fn save(&self) -> Result<(), StoreError> {
        let _waiting = self.0.disk_wait.lock().await;
        let membership = self.machine().membership.clone();
        if membership.has_seen_view() {
            self.0.maps.note_only(&self.0.partitions).await?;
        }
        record::save(&self.0.maps, &self.0.name, membership).await
    }

    /// The groups and their members, for clients. The receiver also gets every later change.
    pub(crate) fn topology(&self) -> watch::Receiver<Topology> {
        self.0.topology.subscribe()
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.machine().membership.incarnation
    }
}

/// Refuses maps with keys that the group would store and never serve.
fn check_partitions(maps: &Maps, own: &PartitionSet) -> Result<(), String> {
    let written = maps.partitions().all().zip(maps.positions()).filter(|(_, position)| *position > 0);
    let foreign = written.map(|(partition, _)| partition).filter(|partition| !own.contains(*partition));
    match foreign.map(Partition::number).collect::<PartitionSet>() {
        foreign if foreign.is_empty() => Ok(()),
        foreign => Err(format!(
            "this data directory has maps in the partitions {foreign}, which the group does not serve. Nothing was \
             changed. Correct group_partitions, or restore a dump into an empty directory with `--only-partitions \
             {own}`. The dump must contain the partitions {own}"
        )),
    }
}
