//! Chooses the consistency of a request from its quorums.

use super::database::Consistency;
use crate::domain::quorum::Level;

fn majority(replicas: u32) -> u32 {
    replicas / 2 + 1
}

/// Whether a request asks for more than a majority of its bucket's `n_val`. Only then the number of replicas in the
/// keyspace matters. So default quorums never need all nodes, whatever the `n_val` is.
pub(super) fn exceeds_majority(level: Level) -> bool {
    level.wanted > majority(level.replicas)
}

/// The consistency for a request that [exceeds a majority](exceeds_majority), in a keyspace with so many local replicas.
/// A local quorum never includes all replicas if other datacenters have some.
pub(super) fn above_majority(level: Level, replicas: u32, has_other_datacenters: bool) -> Consistency {
    let wanted = if has_other_datacenters { level.wanted } else { level.wanted.min(replicas) };
    if wanted > majority(replicas) { Consistency::All } else { Consistency::Quorum }
}

/// The consistency for any other request. A context is correct only if reads and writes share a replica. So both use more
/// than half of the replicas, unless the configuration says otherwise.
pub(super) fn up_to_majority(level: Level, quorum_floor: bool) -> Consistency {
    let is_one = level.wanted <= 1 && level.wanted < majority(level.replicas);
    if is_one && !quorum_floor { Consistency::One } else { Consistency::Quorum }
}
