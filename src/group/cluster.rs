//! Groups that share the partitions of one set of maps (`group-design.md#clusters`).

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::etcd::{EtcdError, claim_key};
use super::member::{EtcdRequest, Group};
use super::membership::Unfit;
use super::roster::{Primary, Roster, Shard, Topology};
use super::view::Claims;
use crate::domain::atomix::{NotServing, Partition};
use crate::support::join::try_join_all;
use crate::support::sorting::CollectTree;

/// The pause between two reads of the other groups.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Where a command finds the keys of a partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Location {
    /// Whether the partition belongs to the responding member's group.
    pub(crate) is_own: bool,
    /// The partition's primary, if it has one other than the responding member.
    pub(crate) elsewhere: Option<Primary>,
    /// Why that member would not serve it.
    pub(crate) refusal: Option<String>,
}

impl Group {
    /// Claims the partitions of this group, unless it has done so. Returns the claims of all groups.
    pub(super) async fn claim(&self, cluster: &str) -> Result<Result<Claims, Unfit>, EtcdError> {
        let (own, count) = (&self.0.partitions, self.0.maps.partitions().count());
        loop {
            let claims = self.0.etcd.claims(cluster).await?;
            if let Some(found) = claims.partitions.filter(|found| *found != count && !claims.groups.is_empty()) {
                return Ok(Err(Unfit::ClusterPartitions(found)));
            }
            for (group, theirs) in &claims.groups {
                let (key, both) = (claim_key(cluster, group), own.intersection(theirs));
                match *group == self.0.name {
                    true if theirs != own => return Ok(Err(Unfit::OtherClaim { partitions: theirs.clone(), key })),
                    false if !both.is_empty() => return Ok(Err(Unfit::Overlap { group: group.clone(), both, key })),
                    _ => {}
                }
            }
            if claims.groups.contains_key(&self.0.name) {
                return Ok(Ok(claims));
            }
            self.0.etcd.claim(cluster, claims.revision, count, (&self.0.name, own)).await?;
        }
    }

    /// Keeps the claim, and reads the other groups again and again.
    pub(super) async fn follow_cluster(&self) -> Unfit {
        let Some(cluster) = &self.0.cluster else { return std::future::pending().await };
        loop {
            let others = self.read_others(cluster).await;
            self.note(EtcdRequest::Cluster, others.as_ref().err());
            match others {
                Ok(Err(unfit)) => return unfit,
                Ok(Ok(others)) => self.change_topology(|topology| topology.others = Some(others)),
                // An old address costs a client one refusal.
                Err(_) => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_others(&self, cluster: &str) -> Result<Result<Vec<Shard>, Unfit>, EtcdError> {
        let groups = match self.claim(cluster).await? {
            Ok(claims) => claims.groups,
            Err(unfit) => return Ok(Err(unfit)),
        };
        let others = groups.into_iter().filter(|(group, _)| *group != self.0.name).map(|(group, partitions)| async {
            let snapshot = self.0.etcd.read_group(&group).await?;
            Ok(Shard { group, partitions, roster: Roster::in_snapshot(snapshot.view.as_ref(), &snapshot) })
        });
        try_join_all(others).await.map(Ok)
    }

    /// Tells clients of a change, and has the maps send them where their partitions are.
    pub(super) fn change_topology(&self, change: impl FnOnce(&mut Topology)) {
        self.0.topology.send_if_modified(|topology| {
            let before = topology.clone();
            change(topology);
            self.refuse_foreign(topology);
            *topology != before
        });
    }

    fn refuse_foreign(&self, topology: &Topology) {
        let refusal = |partition: Partition| match topology.shard_of(partition) {
            Some(shard) => NotServing::NotPrimary(shard.roster.primary.as_ref().map(|primary| primary.address.clone())),
            None if topology.others.is_none() => NotServing::NotPrimary(None),
            None => NotServing::Unclaimed(partition.number()),
        };
        let foreign = self.0.maps.partitions().all().filter(|partition| !self.0.partitions.contains(*partition));
        self.0.replica.refuse_foreign(foreign.map(|partition| (partition, refusal(partition))).collect_tree());
    }

    /// The location of each partition, in order.
    pub(crate) fn locations(&self) -> Vec<Location> {
        let topology = self.0.topology.borrow().clone();
        let location = |partition: Partition| {
            let (shard, refusal) = (topology.shard_of(partition), self.0.maps.admit_to(partition).err());
            let is_elsewhere = matches!(refusal, Some(NotServing::NotPrimary(Some(_))));
            let elsewhere = shard.filter(|_| is_elsewhere).and_then(|shard| shard.roster.primary.clone());
            let refusal = refusal.map(|refusal| match (refusal, shard) {
                (NotServing::NotPrimary(None), Some(shard)) => {
                    format!("the group {}, which serves partition {}, has no primary", shard.group, partition.number())
                }
                (refusal, _) => refusal.to_string(),
            });
            Location { is_own: self.0.partitions.contains(partition), elsewhere, refusal }
        };
        self.0.maps.partitions().all().map(location).collect()
    }
}
