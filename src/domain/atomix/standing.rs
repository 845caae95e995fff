//! What a member of a group may do with its maps at one moment (`group-design.md`).

use std::time::Duration;

use thiserror::Error;

use super::Partition;

/// The part of a member in its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// It makes all changes.
    Primary,
    /// It takes the changes of the term's primary.
    Backup,
    /// It knows no view, and changes nothing.
    #[default]
    Outside,
}

/// Why a member serves no client. The request was not begun.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NotServing {
    /// It has the address of the primary, if there is one. Clients know this text (`atomix.md#failures`).
    #[error("not the primary")]
    NotPrimary(Option<String>),
    #[error("no group in the cluster serves partition {0}")]
    Unclaimed(u32),
    #[error("the primary is handing over to another member")]
    HandingOver,
    #[error("the primary is waiting for its backups after a failover")]
    TakingOver,
    #[error("the primary could not reach etcd in time")]
    NoLease,
    #[error("the primary cannot update the group's membership")]
    ViewUnchanged,
    #[error("too few members are in sync: {found} of {needed}")]
    TooFew { found: usize, needed: usize },
}

/// What becomes of a request that waits for the backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wait,
    /// Every member in sync has all that the request has made or seen.
    Answer,
    /// The client must not learn the outcome.
    GiveUp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) term: u64,
    pub(crate) role: Role,
    /// Only a primary has none.
    pub(crate) refusal: Option<NotServing>,
    /// Until this time, no other member can be the primary.
    pub(crate) lease_until: Duration,
    /// For each partition, the position up to which all backups in sync have the changes on disk.
    pub(crate) committed: Vec<u64>,
    /// New versions are above this one.
    pub(crate) version_floor: u64,
}

impl Default for Standing {
    fn default() -> Self {
        Self {
            term: 0,
            role: Role::Outside,
            refusal: Some(NotServing::NotPrimary(None)),
            lease_until: Duration::ZERO,
            committed: Vec::new(),
            version_floor: 0,
        }
    }
}

impl Standing {
    /// Returns the term in which a client's request may begin.
    pub(crate) fn admit(&self, now: Duration) -> Result<u64, NotServing> {
        match &self.refusal {
            Some(refusal) => Err(refusal.clone()),
            None if now >= self.lease_until => Err(NotServing::NoLease),
            None => Ok(self.term),
        }
    }

    /// Judges a request of a term that has made or seen the changes of a partition up to a position.
    pub(crate) fn verdict(&self, term: u64, partition: Partition, position: u64, now: Duration) -> Verdict {
        let answers = matches!(self.refusal, None | Some(NotServing::HandingOver));
        match self.committed.get(partition.index()) {
            Some(committed) if answers && self.term == term && now < self.lease_until => {
                if *committed >= position {
                    Verdict::Answer
                } else {
                    Verdict::Wait
                }
            }
            _ => Verdict::GiveUp,
        }
    }
}
