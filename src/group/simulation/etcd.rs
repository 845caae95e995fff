//! A simulated etcd.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::group::view::{Renewal, Snapshot, Transaction};

pub(super) const LEASE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Etcd {
    pub(super) keys: Snapshot,
    /// The end of each lease.
    leases: BTreeMap<i64, Duration>,
    granted: i64,
}

impl Etcd {
    pub(super) fn expire(&mut self, now: Duration) {
        self.leases.retain(|_, end| *end > now);
        self.keys.leader.take_if(|(_, lease)| !self.leases.contains_key(lease));
        self.keys.present.retain(|_, (_, lease)| self.leases.contains_key(lease));
    }

    pub(super) fn keep(&mut self, lease: Option<i64>, now: Duration) -> Option<Renewal> {
        self.granted += 1;
        let lease = lease.map_or(Some(self.granted), |lease| self.leases.contains_key(&lease).then_some(lease))?;
        self.leases.insert(lease, now + LEASE);
        Some(Renewal { lease, ttl: LEASE, raft_term: self.keys.raft_term })
    }

    pub(super) fn revoke(&mut self, lease: i64) {
        self.leases.remove(&lease);
    }

    /// Returns whether the condition held.
    pub(super) fn commit(&mut self, transaction: Transaction) -> bool {
        let (keys, lasts) = (&mut self.keys, |lease| self.leases.contains_key(&lease));
        match transaction {
            Transaction::Register { name, presence, lease } if lasts(lease) && !keys.present.contains_key(&name) => {
                keys.present.insert(name, (presence, lease));
            }
            Transaction::Claim { revision, view, lease }
                if lasts(lease) && revision == keys.revision && keys.leader.is_none() =>
            {
                (keys.leader, keys.view, keys.revision) = (Some((view.term, lease)), Some(view), revision + 1);
            }
            Transaction::Change { revision, view } if revision == keys.revision => {
                (keys.view, keys.revision) = (Some(view), revision + 1);
            }
            Transaction::Release { term } => return keys.leader.take_if(|(found, _)| *found == term).is_some(),
            _ => return false,
        }
        true
    }
}
