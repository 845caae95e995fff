//! Divides the shards of the [expiry queue](super::expiry_queue) among the servers.
//!
//! Only its owner adds entries to an overdue shard, and the owner limits its writes while its shards are late. So no
//! shard grows without bound, and a server's limit depends only on its own checks.

use super::expiry_rows::SHARDS_MIN;

/// The stored position of a shard that is on time lags by the pause between two reads of the queue.
const OVERDUE_AFTER_S: u64 = 15;

#[derive(Default)]
pub(super) struct Division {
    /// This server's place among the running servers, and their number.
    rank: Option<(usize, usize)>,
    /// For each shard, all entries before this second have been checked.
    pub(super) positions_s: Vec<u64>,
    /// The entries before this second could have been checked when the positions were read.
    horizon_s: u64,
}

impl Division {
    pub(super) fn new(rank: Option<(usize, usize)>, positions_s: Vec<u64>, horizon_s: u64) -> Self {
        Self { rank, positions_s, horizon_s }
    }

    pub(super) fn is_first_server(&self) -> bool {
        self.rank.is_some_and(|(rank, _)| rank == 0)
    }

    pub(super) fn is_own(&self, shard: usize) -> bool {
        self.rank.is_some_and(|(rank, count)| shard % count == rank)
    }

    fn is_overdue(&self, shard: usize) -> bool {
        self.positions_s.get(shard).is_some_and(|position_s| position_s + OVERDUE_AFTER_S < self.horizon_s)
    }

    /// Each server helps the one before it. Both then check the same entries, and the faster one moves the position.
    pub(super) fn needs_help(&self, shard: usize) -> bool {
        self.is_overdue(shard) && !self.is_own(shard) && self.is_own(shard + 1)
    }

    /// The shard for a new entry. Usually all servers choose the same one, so that equal entries merge.
    pub(super) fn shard_for(&self, hash: usize) -> usize {
        let shards = self.positions_s.len().max(SHARDS_MIN);
        let usual = hash % shards;
        match self.rank {
            Some((rank, count)) if rank < shards && self.is_overdue(usual) && !self.is_own(usual) => {
                rank + count * (hash / shards % (shards - rank).div_ceil(count))
            }
            _ => usual,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_the_owner_adds_entries_to_an_overdue_shard() {
        for (count, overdue) in [1, 2, 3, 8, 20].into_iter().flat_map(|count| [0, 5, 8].map(|it| (count, it))) {
            let shards = SHARDS_MIN.max(count);
            let positions_s: Vec<_> = (0..shards).map(|shard| if shard < overdue { 0 } else { 100 }).collect();
            for rank in 0..count {
                let division = Division::new(Some((rank, count)), positions_s.clone(), 100);
                let used: BTreeSet<_> = (0..1000).map(|hash| division.shard_for(hash)).collect();
                assert!(used.into_iter().eq((0..shards).filter(|it| *it >= overdue || it % count == rank)));
            }
        }
    }
}
