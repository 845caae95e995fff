//! The members as clients see them.

use serde::{Deserialize, Serialize};

use super::machine::Machine;
use super::view::{Snapshot, View};
use crate::domain::atomix::{Partition, PartitionSet};

/// What the discovery services tell of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    pub(crate) term: u64,
    pub(crate) primary: Option<Primary>,
    /// The names and addresses of the members that run and are in sync, by name.
    pub(crate) members: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Primary {
    pub(crate) name: String,
    /// Where it serves gRPC, as HOST:PORT.
    pub(crate) address: String,
    pub(crate) tls: bool,
}

/// A group with its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    pub(crate) group: String,
    pub(crate) partitions: PartitionSet,
    pub(crate) roster: Roster,
}

/// The groups that serve the maps, as far as a member knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topology {
    pub(crate) own: Shard,
    /// The other groups of its cluster by name. `None` until they have been read.
    pub(crate) others: Option<Vec<Shard>>,
}

impl Roster {
    pub(super) fn of(machine: &Machine) -> Self {
        Self::in_snapshot(machine.view(), &machine.seen)
    }

    pub(super) fn in_snapshot(view: Option<&View>, seen: &Snapshot) -> Self {
        let Some(view) = view else { return Self::default() };
        let running =
            view.in_sync().filter_map(|member| Some((member.name.clone(), seen.presence(member)?.address.clone())));
        let primary = seen.primary().map(|(member, found)| Primary {
            name: member.name.clone(),
            address: found.address.clone(),
            tls: found.tls,
        });
        Self { term: view.term, primary, members: running.collect() }
    }
}

impl Topology {
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> {
        [&self.own].into_iter().chain(self.others.iter().flatten())
    }

    /// The group that has a partition, if any.
    pub(crate) fn shard_of(&self, partition: Partition) -> Option<&Shard> {
        self.shards().find(|shard| shard.partitions.contains(partition))
    }
}
