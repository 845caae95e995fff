//! What a data directory remembers of its group.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::options::Rules;
use super::view::{MEMBERS_MAX, Share, Snapshot, View};
use crate::domain::atomix::PartitionSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Membership {
    /// The group of the maps. Until they have one, it is the number that a group gets which they found.
    pub(super) group: u64,
    pub(super) incarnation: u64,
    /// The epoch of the latest view that this member has seen. It is on disk before the member acts on that view.
    pub(super) epoch: (u64, u64),
    /// The epoch of the latest view in which this member was in sync.
    pub(super) in_sync_epoch: (u64, u64),
    /// For other incarnations, a position of each of our partitions. If our last change of a key is at or before it,
    /// the other has that change on disk, or a later one. Entries only rise, so a mark stays true.
    pub(super) marks: BTreeMap<u64, Vec<u64>>,
}

/// Why a server cannot be a member of a group.
#[derive(Debug, PartialEq, Eq, Error)]
pub(super) enum Unfit {
    #[error(
        "this data directory contains maps that do not belong to the group. Nothing was changed. Join with an empty \
         directory, or create a new group from these maps. If the group was created by mistake, stop all members, \
         empty their data directories, and delete the group's keys under /ombak/groups/ in etcd"
    )]
    OtherMaps,
    #[error("the group has {0} partitions: set map_partitions to {0}")]
    OtherPartitions(u32),
    #[error("the group has the maximum of {MEMBERS_MAX} members: remove one with `ombak map group remove`")]
    Full,
    #[error("{}", match .0 {
        Some(Share { cluster, partitions }) => format!(
            "the group is part of a cluster, but this server's settings do not match the group's: set group_cluster = \
             \"{cluster}\" and group_partitions = \"{partitions}\""
        ),
        None => "the group owns all partitions and is not part of a cluster, but this server sets group_cluster. A \
             group's partitions cannot be changed. To split the group, restore a backup into new groups with `ombak \
             restore --only-partitions`".to_owned(),
    })]
    OtherShare(Option<Share>),
    #[error(
        "the member {member} runs with group_in_sync_min = {theirs}, which differs from this server's value. Use the \
         same value, or stop all members before you change the setting"
    )]
    OtherInSyncMin { member: String, theirs: usize },
    #[error("the cluster has {0} partitions: set map_partitions to {0}")]
    ClusterPartitions(u32),
    #[error(
        "the group has claimed the partitions {partitions} (the key {key} in etcd), but this server is configured \
         with different partitions: set group_partitions to match"
    )]
    OtherClaim { partitions: PartitionSet, key: String },
    #[error(
        "the group {group} already owns the partitions {both}: correct group_partitions. If that group is \
         permanently stopped, delete the key {key} in etcd"
    )]
    Overlap { group: String, both: PartitionSet, key: String },
}

impl Membership {
    pub(super) fn new(group: u64, incarnation: u64) -> Self {
        Self { group, incarnation, epoch: (0, 0), in_sync_epoch: (0, 0), marks: BTreeMap::new() }
    }

    /// Notes a snapshot, and returns whether that must be stored before the member goes on.
    pub(super) fn see(&mut self, snapshot: &Snapshot, rules: &Rules, positions: &[u64]) -> Result<bool, Unfit> {
        let Some(view) = &snapshot.view else { return Ok(false) };
        if view.partitions as usize != positions.len() {
            return Err(Unfit::OtherPartitions(view.partitions));
        }
        if view.share != rules.share {
            return Err(Unfit::OtherShare(view.share.clone()));
        }
        if view.group != self.group {
            if positions.iter().any(|position| *position > 0) {
                return Err(Unfit::OtherMaps);
            }
            *self = Self::new(view.group, self.incarnation);
        }
        if !view.has_place_for(&rules.name) {
            return Err(Unfit::Full);
        }
        let is_known = |incarnation: &u64| {
            view.members.iter().any(|member| member.incarnation == *incarnation)
                || snapshot.present.values().any(|(presence, _)| presence.incarnation == *incarnation)
        };
        self.marks.retain(|incarnation, _| is_known(incarnation));
        let is_later = view.epoch() > self.epoch;
        self.epoch = self.epoch.max(view.epoch());
        if is_later && view.is_in_sync(self.incarnation) {
            self.in_sync_epoch = view.epoch();
        }
        Ok(is_later)
    }

    pub(super) fn was_in_sync(&self) -> bool {
        self.has_seen_view() && self.in_sync_epoch == self.epoch
    }

    pub(super) fn has_seen_view(&self) -> bool {
        self.is_ahead_of(None)
    }

    /// Whether etcd has lost a view that this member has seen. Then its word on who is in sync is worthless.
    pub(super) fn is_ahead_of(&self, view: Option<&View>) -> bool {
        self.epoch > view.map_or((0, 0), View::epoch)
    }

    pub(super) fn mark(&self, incarnation: u64, partition: usize) -> u64 {
        self.marks.get(&incarnation).and_then(|mark| mark.get(partition)).copied().unwrap_or_default()
    }

    /// For a backup that has forgotten removals which its primary may lack. It may get older entries of these keys, and
    /// the marks of other members for it would hide that. Without its own marks for them, they compare all keys.
    /// This must be on disk before any such entry.
    pub(super) fn drop_marks(&mut self, partition: usize, primary: u64) {
        let others = self.marks.iter_mut().filter(|(incarnation, _)| **incarnation != primary);
        others.filter_map(|(_, mark)| mark.get_mut(partition)).for_each(|mark| *mark = 0);
    }

    pub(super) fn raise_mark(&mut self, incarnation: u64, positions: &[u64]) {
        let mark = self.marks.entry(incarnation).or_default();
        mark.resize(positions.len(), 0);
        mark.iter_mut().zip(positions).for_each(|(mark, position)| *mark = (*mark).max(*position));
    }
}
