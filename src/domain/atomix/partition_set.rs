//! Some of the partitions, such as those of one group.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Partition, Partitions};
use crate::support::sorting::CollectTree;

/// It is stored as a list of numbers, and shown as ranges, such as `1-4,7`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartitionSet(BTreeSet<u32>);

impl PartitionSet {
    pub(crate) fn all(partitions: Partitions) -> Self {
        partitions.all().map(Partition::number).collect()
    }

    pub(crate) fn contains(&self, partition: Partition) -> bool {
        self.0.contains(&partition.number())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        Self(&self.0 & &other.0)
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        Self(&self.0 - &other.0)
    }

    pub(crate) fn numbers(&self) -> impl Iterator<Item = u32> {
        self.0.iter().copied()
    }
}

impl FromIterator<u32> for PartitionSet {
    fn from_iter<T: IntoIterator<Item = u32>>(numbers: T) -> Self {
        Self(numbers.into_iter().collect_tree())
    }
}

impl fmt::Display for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<u32> = self.numbers().collect();
        let range = |run: &[u32]| match run {
            [first, .., last] => format!("{first}-{last}"),
            one => one[0].to_string(),
        };
        f.write_str(&numbers.chunk_by(|a, b| b - a == 1).map(range).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_shown_as_ranges() {
        assert_eq!(PartitionSet::from_iter([9, 1, 2, 3, 5, 8, 2]).to_string(), "1-3,5,8-9");
    }
}
