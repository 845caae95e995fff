//! Finds the most frequent items of a stream in bounded memory (Misra and Gries, *Finding Repeated Elements*).

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use ahash::RandomState;

use crate::support::sorting::DynSort;

/// Every item that makes up more than one in this many of the stream is kept.
const ITEMS_MAX: usize = 1024;

pub(super) struct Sketch<T> {
    /// The items and their counts, by the hashes of their identities.
    items: HashMap<u64, (T, u64), RandomState>,
    undercount_max: u64,
}

impl<T> Default for Sketch<T> {
    fn default() -> Self {
        Self { items: HashMap::default(), undercount_max: 0 }
    }
}

impl<T> Sketch<T> {
    /// Counts one occurrence. Only the item is stored, so it may be a shortened form of its `identity`.
    pub(super) fn count(&mut self, identity: impl Hash, item: impl FnOnce() -> T) {
        let hash = BuildHasher::hash_one(self.items.hasher(), identity);
        if let Some((_, count)) = self.items.get_mut(&hash) {
            *count += 1;
        } else if self.items.len() < ITEMS_MAX {
            self.items.insert(hash, (item(), 1));
        } else {
            // Each decrement cancels an earlier increment, so the average cost of a call is constant.
            self.undercount_max += 1;
            self.items.retain(|_, (_, count)| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// The amount by which any count may be too low. An item that is missing occurred at most this often.
    pub(super) fn undercount_max(&self) -> u64 {
        self.undercount_max
    }

    /// The items and their counts, most frequent first.
    pub(super) fn into_sorted(self) -> Vec<(T, u64)>
    where
        T: Ord,
    {
        let mut items: Vec<_> = self.items.into_values().collect();
        items.dyn_sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        items
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_items_are_found_among_many_rare_ones_in_bounded_memory() {
        let mut sketch = Sketch::default();
        for number in 10..200_010_u64 {
            // The frequent items appear only after the sketch is full.
            let frequent = [(0, 50), (1, 100), (2, 200)].into_iter();
            let frequent = frequent.filter(|(_, one_in)| number >= 100_000 && number % one_in == 0);
            for item in frequent.map(|(item, _)| item).chain([number]) {
                sketch.count(item, || item);
            }
            assert!(sketch.items.len() <= ITEMS_MAX);
        }
        let undercount_max = sketch.undercount_max();
        assert!(undercount_max <= 200, "{undercount_max}");
        let found = sketch.into_sorted();
        for (rank, expected) in [2001, 1001, 501].into_iter().enumerate() {
            let (item, count) = found[rank];
            assert_eq!(item, rank as u64);
            assert!(count <= expected && count + undercount_max >= expected, "{count} for {item}");
        }
    }
}
