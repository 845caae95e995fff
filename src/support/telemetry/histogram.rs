//! Histograms of durations and sizes. Each thread has counters of its own, so counting is cheap. They are only added up
//! when somebody reads them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use thread_local::ThreadLocal;

/// The number of groups. Each power of two has eight groups.
const GROUPS: usize = 256;
const GROUPS_PER_POWER: usize = 8;

/// The unit of durations is this part of a millisecond. It is a power of two, so that some groups end with a whole
/// millisecond.
const PARTS_PER_MS: u64 = 1024;
const NS_PER_MS: u64 = 1_000_000;

/// The counters of one thread. No other thread writes them.
struct Counts {
    groups: [AtomicU64; GROUPS],
    /// The sum of the sizes, or of the durations in nanoseconds.
    sum: AtomicU64,
}

impl Default for Counts {
    fn default() -> Self {
        Self { groups: std::array::from_fn(|_| AtomicU64::new(0)), sum: AtomicU64::new(0) }
    }
}

impl Counts {
    fn add(&self, group: usize, amount: u64) {
        let raise = |counter: &AtomicU64, by| {
            counter.store(counter.load(Ordering::Relaxed).wrapping_add(by), Ordering::Relaxed);
        };
        raise(&self.groups[group], 1);
        raise(&self.sum, amount);
    }
}

/// `N` histograms of durations or sizes.
pub(crate) struct Histogram<const N: usize = 1>(ThreadLocal<[OnceLock<Box<Counts>>; N]>);

impl<const N: usize> Default for Histogram<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl<const N: usize> Histogram<N> {
    /// New histograms. All are empty.
    pub(crate) const fn new() -> Self {
        Self(ThreadLocal::new())
    }

    /// The counters of this thread. A histogram takes memory only in threads that use it.
    fn own(&self) -> &[OnceLock<Box<Counts>>; N] {
        self.0.get_or(|| std::array::from_fn(|_| OnceLock::new()))
    }

    /// Counts a size.
    pub(crate) fn add(&self, series: usize, size: u64) {
        self.add_each([(series, size)]);
    }

    /// Counts several sizes, each in its histogram. This is cheaper than one call for each.
    pub(crate) fn add_each<const M: usize>(&self, sizes: [(usize, u64); M]) {
        let own = self.own();
        for (series, size) in sizes {
            own[series].get_or_init(Box::default).add(group_of(size), size);
        }
    }

    /// Counts a duration of less than 30 years.
    pub(crate) fn add_time(&self, series: usize, time: Duration) {
        let ns = time.as_secs().wrapping_mul(1_000_000_000).wrapping_add(time.subsec_nanos().into());
        self.own()[series].get_or_init(Box::default).add(group_of(parts_of(ns)), ns);
    }

    /// The sum of all histograms since the start.
    pub(crate) fn read_all(&self) -> Distribution {
        (0..N).fold(Distribution::default(), |mut all, series| {
            all.join(&self.read(series));
            all
        })
    }

    /// One of the histograms since the start.
    pub(crate) fn read(&self, series: usize) -> Distribution {
        let mut read = Distribution::default();
        for counts in self.0.iter().filter_map(|own| own[series].get()) {
            read.sum = read.sum.wrapping_add(counts.sum.load(Ordering::Relaxed));
            read.take_in(counts.groups.iter().map(|count| count.load(Ordering::Relaxed)));
        }
        read
    }
}

fn parts_of(ns: u64) -> u64 {
    // Both factors are divided by 64, so that the product does not overflow.
    ns.wrapping_mul(PARTS_PER_MS / 64) / (NS_PER_MS / 64)
}

/// The group of a number. Powers of two are the last numbers of their groups.
fn group_of(number: u64) -> usize {
    let before = number.saturating_sub(1);
    if before < GROUPS_PER_POWER as u64 {
        return before as usize;
    }
    let power = before.ilog2();
    let part = (before >> (power - 3)) as usize & (GROUPS_PER_POWER - 1);
    ((power as usize - 2) * GROUPS_PER_POWER + part).min(GROUPS - 1)
}

/// The smallest number of a group.
fn number_of(group: usize) -> u64 {
    if group < GROUPS_PER_POWER {
        return group as u64 + 1;
    }
    let (power, part) = (group / GROUPS_PER_POWER + 2, group % GROUPS_PER_POWER);
    (((GROUPS_PER_POWER + part) as u64) << (power - 3)) + 1
}

/// A distribution of durations or sizes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// The counts of the groups, without empty groups at the end.
    groups: Vec<u64>,
    /// The sum of the sizes, or of the durations in nanoseconds.
    sum: u64,
}

impl Distribution {
    fn take_in(&mut self, groups: impl Iterator<Item = u64>) {
        for (group, count) in groups.enumerate().filter(|(_, count)| *count > 0) {
            if self.groups.len() <= group {
                self.groups.resize(group + 1, 0);
            }
            self.groups[group] += count;
        }
    }

    /// Adds another distribution.
    pub(crate) fn join(&mut self, other: &Self) {
        self.take_in(other.groups.iter().copied());
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// The difference to an earlier distribution.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let before = earlier.groups.iter().copied().chain(std::iter::repeat(0));
        let mut since = Self { groups: Vec::new(), sum: self.sum.wrapping_sub(earlier.sum) };
        since.take_in(self.groups.iter().zip(before).map(|(now, before)| now.saturating_sub(before)));
        since
    }

    /// The number of values.
    pub fn count(&self) -> u64 {
        self.groups.iter().sum()
    }

    /// The sum of all durations, in seconds.
    pub fn seconds(&self) -> f64 {
        self.sum as f64 / 1e9
    }

    /// The sum of all sizes.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// The number of durations up to each bound. The bounds are in seconds.
    pub fn up_to_seconds(&self) -> Vec<(f64, u64)> {
        // The bounds go from 62.5 µs to about a minute.
        let in_seconds = |(parts, count)| (parts as f64 / (PARTS_PER_MS * 1000) as f64, count);
        self.up_to(6..=26).map(in_seconds).collect()
    }

    /// The number of sizes up to each power of two.
    pub fn up_to_sizes(&self, powers: std::ops::RangeInclusive<u32>) -> Vec<(f64, u64)> {
        self.up_to(powers).map(|(size, count)| (size as f64, count)).collect()
    }

    fn up_to(&self, powers: std::ops::RangeInclusive<u32>) -> impl Iterator<Item = (u64, u64)> {
        powers.map(|power| {
            let bound = 1 << power;
            (bound, self.groups.iter().take(group_of(bound) + 1).sum())
        })
    }

    /// A percentile of the durations, in microseconds. The error is an eighth at most.
    pub(crate) fn us_of(&self, percent: u64) -> u64 {
        self.number_of(percent) * 1000 / PARTS_PER_MS
    }

    /// A percentile of the sizes. The error is an eighth at most.
    pub(crate) fn size_of(&self, percent: u64) -> u64 {
        self.number_of(percent)
    }

    fn number_of(&self, percent: u64) -> u64 {
        let mut left = (self.count() * percent).div_ceil(100);
        let group = self.groups.iter().position(|in_group| {
            left = left.saturating_sub(*in_group);
            left == 0
        });
        group.filter(|_| self.count() > 0).map_or(0, number_of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_to_an_eighth_and_groups_end_with_powers_of_two() {
        let mut last = 0;
        for number in (1..5000).chain([1 << 20, 1 << 30, (1 << 33) - 1]) {
            let group = group_of(number);
            let least = number_of(group);
            assert!(group >= last && least <= number && number - least <= number / 8, "{number} {least}");
            last = group;
        }
        for power in 0..33 {
            assert!(group_of(1 << power) < group_of((1 << power) + 1), "2^{power} is the last of its group");
        }
        assert_eq!((group_of(0), group_of(u64::MAX)), (0, GROUPS - 1));
    }

    #[test]
    fn threads_count_for_themselves_and_are_read_together() {
        static TIMES: Histogram<2> = Histogram::new();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| TIMES.add_time(1, Duration::from_millis(1)));
            }
        });
        let read = TIMES.read(1);
        assert_eq!((TIMES.read(0).count(), read.count(), read.seconds()), (0, 4, 0.004));
        let up_to: Vec<_> = read.up_to_seconds().into_iter().skip_while(|(_, count)| *count == 0).collect();
        assert_eq!((up_to[0], up_to.len()), ((0.001, 4), 17), "a bound is a time that it takes in");
        assert_eq!(read.since(&read), Distribution::default());
    }

    #[test]
    fn so_many_of_a_hundred_are_no_larger() {
        let sizes = Histogram::<1>::new();
        (0..97).for_each(|_| sizes.add(0, 3));
        (0..3).for_each(|_| sizes.add(0, 1000));
        let before = sizes.read(0);
        assert_eq!([50, 95, 99, 100].map(|percent| before.size_of(percent)), [3, 3, 961, 961]);
        assert_eq!(before.up_to_sizes(0..=10)[1..3], [(2.0, 0), (4.0, 97)]);
        sizes.add(0, 7);
        let since = sizes.read(0).since(&before);
        assert_eq!((since.count(), since.sum(), since.size_of(100)), (1, 7, 7));
        assert_eq!(Distribution::default().size_of(100), 0);
    }
}
