//! Skips the first items of a merge of sorted lists, while reading only a few of them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Below this stride, merging item by item is cheaper.
const STRIDE_MIN: usize = 16;

/// Skips up to `count` items. Returns the number skipped in each list, and the small remainder that was not skipped.
/// `read` takes the number of a list and a position in it.
///
/// It reads one stride ahead in each list. At most one stride of each list precedes the smallest of those items. So that
/// item's stride can be skipped, as long as the remainder covers one stride of every list.
pub(super) fn skip<T: Ord, E>(
    lengths: &[usize],
    count: usize,
    read: impl Fn(usize, usize) -> Result<T, E>,
) -> Result<(Vec<usize>, usize), E> {
    if count >= lengths.iter().sum() {
        return Ok((lengths.to_vec(), 0));
    }
    let (mut skipped, mut remainder) = (vec![0; lengths.len()], count);
    while let stride @ STRIDE_MIN.. = remainder / (2 * lengths.len()) {
        let read_ahead = |list: usize, start: usize| {
            let end = lengths[list].min(start + stride);
            (start < end).then(|| read(list, end - 1).map(|item| Reverse((item, list, end)))).transpose()
        };
        let mut ahead = BinaryHeap::new();
        for (list, start) in skipped.iter().enumerate() {
            ahead.extend(read_ahead(list, *start)?);
        }
        while remainder >= stride * lengths.len()
            && let Some(Reverse((_, list, end))) = ahead.pop()
        {
            remainder -= end - skipped[list];
            skipped[list] = end;
            ahead.extend(read_ahead(list, end)?);
        }
    }
    Ok((skipped, remainder))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    #[test]
    fn only_leading_items_are_skipped_and_few_are_read() {
        let (mut rng, mut lists) = (fastrand::Rng::with_seed(1), vec![Vec::new(); 6]);
        (0..50_000).for_each(|item: usize| lists[rng.usize(..=item / 10_000)].push(item));
        let lengths = Vec::from_iter(lists.iter().map(Vec::len));
        for count in (0..=50_000).rev().step_by(997) {
            let reads = Cell::new(0);
            let read = |list: usize, at: usize| {
                reads.set(reads.get() + 1);
                lists[list].get(at).ok_or(())
            };
            let (skipped, remainder) = super::skip(&lengths, count, read).unwrap();
            assert_eq!(skipped.iter().sum::<usize>() + remainder, count);
            assert!(lists.iter().zip(skipped).all(|(list, skipped)| list[..skipped].last() < Some(&count)));
            assert!(reads.get() + remainder < 400, "{reads:?} reads and a remainder of {remainder}");
        }
    }
}
