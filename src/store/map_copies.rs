//! The record of the times when the Atomix maps were restored or copied. At each of them the versions jump to the
//! time, and the original may have used those in between.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::partition::PartitionState;
use super::records::{self, MAP_COPY};
use crate::domain::atomix::Partition;
use crate::domain::dot::Time;
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

const COPIES_MAX: usize = 32;
const DAMAGED: StoreError = StoreError::Damaged { what: "map replication record" };

/// The copies from which a store descends, the latest first.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct MapCopies(Vec<MapCopy>);

#[derive(Serialize, Deserialize)]
struct MapCopy {
    /// Microseconds since 1970.
    at_us: u64,
    /// The highest version that the copy had, by the number of the partition.
    versions: BTreeMap<u32, u64>,
}

impl MapCopies {
    /// # Errors
    /// When the record does not decode.
    pub(crate) fn find(records: &[(Bytes, Bytes)]) -> Result<Self, StoreError> {
        let decode = |value: &Bytes| serde_json::from_slice(value).map_err(|_| DAMAGED);
        records::find(records, MAP_COPY).map_or(Ok(Self::default()), decode)
    }

    /// The value of the record after one more copy, which begins now with these partitions.
    pub(crate) fn with_new<'a>(
        mut self,
        partitions: impl IntoIterator<Item = &'a PartitionState>,
    ) -> Result<Bytes, StoreError> {
        let at_us = Time::of(SystemTime::now()).0;
        let versions = partitions.into_iter().map(|state| (state.partition.number(), state.numbers.timestamp));
        self.0.insert(0, MapCopy { at_us, versions: versions.collect_tree() });
        self.0.truncate(COPIES_MAX);
        serde_json::to_vec(&self).map(Bytes::from).map_err(|_| DAMAGED)
    }

    pub(crate) fn without_latest(self) -> Self {
        Self(self.0.into_iter().skip(1).collect())
    }

    /// The time of the latest copy, if there was any.
    pub(crate) fn latest_us(&self) -> Option<u64> {
        self.0.first().map(|copy| copy.at_us)
    }

    /// Whether a copy has jumped over a version.
    pub(crate) fn have_skipped(&self, partition: Partition, version: u64) -> bool {
        let highest = |copy: &MapCopy| copy.versions.get(&partition.number()).copied().unwrap_or_default();
        self.0.iter().any(|copy| highest(copy) < version && version <= copy.at_us)
    }
}
