//! Sorting that compiles quickly.
//!
//! The compiler generates the standard library's sort again for each element type and comparison, and again for each
//! iterator that is collected into a B-tree. Use these methods instead, except where the speed of sorting matters.

use std::cmp::Ordering;

/// Stable sorts that share one copy of the sorting code.
pub(crate) trait DynSort<T> {
    fn dyn_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn dyn_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.dyn_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    fn dyn_sort(&mut self)
    where
        T: Ord,
    {
        self.dyn_sort_by(T::cmp);
    }
}

impl<T> DynSort<T> for [T] {
    fn dyn_sort_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &|a, b| compare(&self[a], &self[b]));
        permute(sources, &mut |a, b| self.swap(a, b));
    }
}

/// Returns the indexes of the elements in sorted order, or no indexes if the elements are already sorted.
#[inline(never)]
fn sorted_indexes(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..count).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut indexes: Vec<_> = (0..count).collect();
    indexes.sort_by(|a, b| compare(*a, *b));
    indexes
}

/// Moves the element at `sources[index]` to `index`, by following each cycle of the permutation.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            let source = std::mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

pub(crate) trait CollectTree: Iterator + Sized {
    /// Builds a `BTreeMap`, `BTreeSet` or JSON object by inserting each item. As with `collect`, the last value of a
    /// repeated key wins.
    fn collect_tree<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_order_is_that_of_the_standard_stable_sort(keys in proptest::collection::vec(0..8_u8, 0..60)) {
            let mut items: Vec<_> = keys.into_iter().enumerate().collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.1);
            items.dyn_sort_by_key(|item| item.1);
            assert_eq!(items, expected);
        }
    }
}
