//! What a group keeps in etcd, and the transactions that change it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::domain::atomix::PartitionSet;
use crate::support::sorting::DynSort;

pub(super) const MEMBERS_MAX: usize = 5;

/// Who leads, and who has every acknowledged write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct View {
    /// A random number that tells the maps of this group from all others.
    pub(super) group: u64,
    pub(super) partitions: u32,
    /// It rises with each takeover.
    pub(super) term: u64,
    /// It rises with each change within a term.
    pub(super) seq: u64,
    /// The name of the term's primary.
    pub(super) primary: String,
    /// All that have ever been in sync and were not removed.
    pub(super) members: Vec<Member>,
    /// New versions are above this one.
    pub(super) version_floor: u64,
    /// `None` if the group has all partitions. It never changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) share: Option<Share>,
}

/// The part of a cluster's partitions that a group has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) cluster: String,
    pub(crate) partitions: PartitionSet,
}

/// The keys of a cluster at one moment.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The number of partitions.
    pub(super) partitions: Option<u32>,
    /// The revision of the last claim, or 0.
    pub(super) revision: i64,
    pub(super) groups: BTreeMap<String, PartitionSet>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) name: String,
    /// A random number of its data directory. An emptied or copied directory has another one.
    pub(super) incarnation: u64,
    pub(super) in_sync: bool,
}

impl View {
    /// Later views have a greater one.
    pub(super) fn epoch(&self) -> (u64, u64) {
        (self.term, self.seq)
    }

    pub(super) fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    pub(super) fn in_sync(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.in_sync)
    }

    pub(super) fn is_in_sync(&self, incarnation: u64) -> bool {
        self.in_sync().any(|member| member.incarnation == incarnation)
    }

    /// The copies that a write needs. `configured` is 0 unless the operator has chosen.
    pub(super) fn in_sync_min(&self, configured: usize) -> usize {
        match configured {
            0 if self.members.len() > 2 => 2,
            0 => 1,
            chosen => chosen,
        }
    }

    pub(super) fn has_place_for(&self, name: &str) -> bool {
        self.members.len() < MEMBERS_MAX || self.member(name).is_some()
    }

    /// Puts a member in sync, in the place of any other with its name or its data.
    pub(super) fn admit(&mut self, name: &str, incarnation: u64) {
        self.members.retain(|member| member.name != name && member.incarnation != incarnation);
        self.members.push(Member { name: name.to_owned(), incarnation, in_sync: true });
        self.members.dyn_sort_by(|a, b| a.name.cmp(&b.name));
    }
}

/// A running member. Its key ends with its lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Presence {
    pub(crate) incarnation: u64,
    /// Where it serves gRPC, as HOST:PORT.
    pub(crate) address: String,
    pub(crate) tls: bool,
    /// Whether it had seen a view when it wrote the key. Then there is a group, even if etcd has lost it.
    pub(super) has_seen_view: bool,
    /// Its [rules](super::options::Rules), for members that start later.
    #[serde(default)]
    pub(super) in_sync_min: Option<usize>,
    #[serde(default)]
    pub(super) limits: BTreeMap<String, usize>,
}

/// The keys of a group at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    pub(super) view: Option<View>,
    /// The revision of the view's last change, or 0.
    pub(super) revision: i64,
    /// The term in the key `leader`, and the lease with which that key ends.
    pub(super) leader: Option<(u64, i64)>,
    /// The running members by name, with their leases.
    pub(super) present: BTreeMap<String, (Presence, i64)>,
    /// The term of etcd's own leader.
    pub(super) raft_term: u64,
}

/// The answer of etcd that it has granted or renewed a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    pub(super) lease: i64,
    pub(super) ttl: Duration,
    /// The term of etcd's leader, as far as the node that has answered knows.
    pub(super) raft_term: u64,
}

impl Snapshot {
    /// The member, if it runs with the same data.
    pub(super) fn presence(&self, member: &Member) -> Option<&Presence> {
        let (presence, _) = self.present.get(&member.name)?;
        (presence.incarnation == member.incarnation).then_some(presence)
    }

    /// Whether there is no view, although a running member has seen one.
    pub(super) fn lacks_view(&self) -> bool {
        self.view.is_none() && self.present.values().any(|(presence, _)| presence.has_seen_view)
    }

    /// The primary, as long as it has its lease.
    pub(super) fn primary(&self) -> Option<(&Member, &Presence)> {
        let view = self.view.as_ref().filter(|_| self.leader.is_some())?;
        let member = view.member(&view.primary)?;
        Some((member, self.presence(member)?))
    }
}

/// A change of the keys, with its condition. Its outcome shows in a later snapshot. One that etcd has not answered may
/// still happen at any time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Transaction {
    /// Writes the presence of a member, if nobody has its name.
    Register { name: String, presence: Presence, lease: i64 },
    /// Writes the view and the key `leader`, if the view has this revision and there is no leader.
    Claim { revision: i64, view: View, lease: i64 },
    /// Writes the view, if it has this revision.
    Change { revision: i64, view: View },
    /// Deletes the key `leader`, if it has this term.
    Release { term: u64 },
}
