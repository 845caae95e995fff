//! Remembers the key ranges in which scans have found only deleted rows, so that later scans can jump over them.
//!
//! A remembered range has no live row at any sequence number from its `since` on. Three rules keep that true:
//!
//! - A writer cuts the key of a new row out of its range before the row becomes visible.
//! - A scan reads an earlier moment, so the keys that were put since then are cut out of the range that it reports.
//! - A scan of a moment before `since` does not use the range.
//!
//! Flushes and compactions do not change which rows are live, so they leave the ranges alone. The ranges are only hints
//! in memory: if one is forgotten, the next scan steps over its rows and reports it again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use bytes::Bytes;
use parking_lot::Mutex;

use super::blocks::SHORT_KEY_BYTES_MAX;
use super::bulk::Bulk;
use super::memtable::SequenceNumber;
use crate::support::receipt::watermark::LogPosition;

/// A jump costs about as much as stepping over this many deleted rows, so shorter runs are not remembered.
pub(super) const JUMP_ROWS: u64 = 16;
/// A scan reports a run each time that its length doubles, and then at this interval.
const REPORT_ROWS_MAX: u64 = 256;
/// A scan cannot report a run if more rows than this were put since its moment.
const RECENT_PUTS_MAX: usize = 1024;
/// A longer chain of adjacent ranges is joined.
const CHAIN_RANGES_MAX: usize = 32;
/// The newest ranges of a chain stay separate. A joined range gets the latest `since` of its parts, so joining all of
/// them would make the chain useless for scans that began a moment ago.
const UNJOINED_RANGES: usize = CHAIN_RANGES_MAX / 4;
/// The memory of all ranges. Beyond it, the ranges that were not used for the longest time are forgotten.
const SIZE_BYTES_MAX: usize = if cfg!(test) { 64 * 1024 } else { 1024 * 1024 };
const RANGE_OVERHEAD_BYTES: usize = 128;

#[derive(Default)]
pub(crate) struct EmptyRanges(Mutex<State>);

#[derive(Default)]
struct State {
    /// The ranges by their first keys. They do not overlap.
    ranges: BTreeMap<Vec<u8>, EmptyRange>,
    size_bytes: usize,
    reports: u64,
    /// All keys that were put after `puts_known_after`, the oldest first.
    recent_puts: VecDeque<(SequenceNumber, Bytes)>,
    puts_known_after: SequenceNumber,
}

#[derive(Clone)]
struct EmptyRange {
    /// The first key behind the range.
    end: Vec<u8>,
    since: SequenceNumber,
    /// The position with which all deletes in the range are durable.
    position: LogPosition,
    /// The number of the last report that used the range.
    used_at: u64,
}

/// The deleted rows that a scan has met since its last live row.
#[derive(Default)]
pub(super) struct DeletedRun {
    first_key: Vec<u8>,
    /// The rows that the scan has stepped over.
    pub(super) rows: u64,
    /// The value of `rows` at the last jump.
    jumped_at: u64,
}

impl DeletedRun {
    /// Adds the next row, as a scan of the moment `sequence` has found it. Returns the key to which the scan can jump.
    /// `seen` must cover the deletes of the run, and is raised to cover those that the jump passes.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        ranges: &EmptyRanges,
        sequence: SequenceNumber,
        seen: &mut LogPosition,
    ) -> Option<Vec<u8>> {
        // If the previous run was long enough for a jump, this one probably is too.
        let follows_jump = self.rows == 0 && self.jumped_at > 0;
        if self.rows == 0 {
            key.clone_into(&mut self.first_key);
            self.jumped_at = 0;
        }
        self.rows += 1;
        let steps = self.rows - self.jumped_at;
        let is_long = steps >= JUMP_ROWS && (steps.is_power_of_two() || steps.is_multiple_of(REPORT_ROWS_MAX));
        if !is_long && !follows_jump {
            return None;
        }
        let target = ranges.0.lock().report(&self.first_key, successor(key), sequence, seen)?;
        self.jumped_at = self.rows;
        Some(target)
    }
}

impl EmptyRanges {
    /// Notes a put of a row that may not have been live. The row must not be visible yet.
    pub(super) fn note_put(&self, key: Bytes, sequence: SequenceNumber) {
        let mut state = self.0.lock();
        state.cut_out(&key);
        state.shrink_to_limit();
        if key.len() > SHORT_KEY_BYTES_MAX {
            return state.forget_puts(sequence);
        }
        if state.recent_puts.len() == RECENT_PUTS_MAX
            && let Some((oldest, _)) = state.recent_puts.pop_front()
        {
            state.puts_known_after = state.puts_known_after.max(oldest);
        }
        state.recent_puts.push_back((sequence, key));
    }

    /// Notes all rows of a bulk, at a cost that does not depend on their number.
    pub(super) fn note_bulk(&self, bulk: &Bulk, sequence: SequenceNumber) {
        let Some((first, last)) = bulk.key(0).zip(bulk.key(bulk.len().saturating_sub(1))) else { return };
        let mut state = self.0.lock();
        let near = state.ranges.range::<[u8], _>((Included(state.start_at(&first)), Included(&last[..])));
        let has_row = |start: &[u8], end: &[u8]| bulk.position(Included(start)) < bulk.position(Included(end));
        let hit: Vec<_> = near.filter(|(start, it)| has_row(start, &it.end)).map(|(start, _)| start.clone()).collect();
        for start in hit {
            state.remove(&start);
        }
        state.forget_puts(sequence);
    }

    /// Remembers that a backward scan has found no live row from `highest` down to `key`. Returns an earlier key if the
    /// known ranges extend that far. `seen` is as in [`DeletedRun::add`].
    pub(super) fn report_backward(
        &self,
        key: &[u8],
        highest: &[u8],
        sequence: SequenceNumber,
        seen: &mut LogPosition,
    ) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        state.report(key, successor(highest), sequence, seen);
        let mut reached = key;
        for (start, range) in state.ranges.range::<[u8], _>((Unbounded, Excluded(key))).rev() {
            if *range.end < *reached || range.since > sequence {
                break;
            }
            *seen = range.position.max(*seen);
            reached = start;
        }
        (reached < key).then(|| reached.to_vec())
    }

    #[cfg(test)]
    pub(crate) fn is_within_limit(&self) -> bool {
        let state = self.0.lock();
        let size_bytes: usize = state.ranges.iter().map(|(start, range)| range.size_bytes(start)).sum();
        size_bytes == state.size_bytes && size_bytes <= SIZE_BYTES_MAX
    }
}

impl EmptyRange {
    fn size_bytes(&self, start: &[u8]) -> usize {
        RANGE_OVERHEAD_BYTES + start.len() + self.end.len()
    }
}

impl State {
    /// The start of the range that contains a key, or else the key itself.
    fn start_at<'a>(&'a self, key: &'a [u8]) -> &'a [u8] {
        self.containing(key).map_or(key, Vec::as_slice)
    }

    fn containing(&self, key: &[u8]) -> Option<&Vec<u8>> {
        let (start, range) = self.ranges.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        (*key < *range.end).then_some(start)
    }

    fn insert(&mut self, start: Vec<u8>, range: EmptyRange) {
        if start < range.end {
            self.size_bytes += range.size_bytes(&start);
            self.ranges.insert(start, range);
        }
    }

    /// Does the same, but extends the range before it if that has the same `since`.
    fn append(&mut self, start: Vec<u8>, mut range: EmptyRange) {
        let before = self.ranges.range::<[u8], _>((Unbounded, Excluded(&start[..]))).next_back();
        let Some((first, before)) = before.filter(|(_, it)| it.end == start && it.since == range.since) else {
            return self.insert(start, range);
        };
        range.position = range.position.max(before.position);
        let first = first.clone();
        self.remove(&first);
        self.insert(first, range);
    }

    fn remove(&mut self, start: &[u8]) -> Option<EmptyRange> {
        self.ranges.remove(start).inspect(|range| self.size_bytes -= range.size_bytes(start))
    }

    fn forget_puts(&mut self, sequence: SequenceNumber) {
        self.recent_puts.clear();
        self.puts_known_after = sequence;
    }

    fn cut_out(&mut self, key: &[u8]) {
        let Some(start) = self.containing(key).cloned() else { return };
        let Some(range) = self.remove(&start) else { return };
        self.insert(start, EmptyRange { end: key.to_vec(), ..range });
        self.insert(successor(key), range);
    }

    /// Remembers that the keys from `from` up to `end` had no live row at `since`. Returns a later key if the known
    /// ranges extend that far.
    fn report(&mut self, from: &[u8], end: Vec<u8>, since: SequenceNumber, seen: &mut LogPosition) -> Option<Vec<u8>> {
        self.reports += 1;
        let first = self.start_at(from).to_vec();
        let position = *seen;
        let mut gaps = Vec::new();
        let mut chain = Vec::new();
        let mut reached = from;
        for (start, range) in self.ranges.range_mut::<[u8], _>((Included(&first[..]), Unbounded)) {
            if **start > *reached {
                if *start > end {
                    break;
                }
                gaps.push((reached.to_vec(), start.clone()));
            }
            if range.end > end {
                if range.since > since {
                    reached = reached.max(&end);
                    break;
                }
                *seen = range.position.max(*seen);
            }
            range.used_at = self.reports;
            chain.push(range.since);
            reached = &range.end;
        }
        gaps.extend((*reached < *end).then(|| (reached.to_vec(), end.clone())));
        let reached = reached.max(&end).to_vec();

        if !gaps.is_empty() && since >= self.puts_known_after {
            for (start, end) in gaps {
                self.append(start, EmptyRange { end, since, position, used_at: self.reports });
            }
            let later = self.recent_puts.iter().rev().take_while(|(sequence, _)| *sequence > since);
            let inside: Vec<_> = later.filter(|(_, key)| *key >= *from && *key < end).cloned().collect();
            inside.iter().for_each(|(_, key)| self.cut_out(key));
        }
        if chain.len() > CHAIN_RANGES_MAX {
            let since_max = nth_smallest(chain.len() - UNJOINED_RANGES - 1, chain);
            self.join((Included(first), Excluded(reached.clone())), since_max);
        }
        self.shrink_to_limit();
        (reached > end).then_some(reached)
    }

    /// Joins the adjacent ranges among `starts` that have been empty since `since_max` or earlier.
    fn join(&mut self, starts: impl RangeBounds<Vec<u8>>, since_max: SequenceNumber) {
        let mut joined: Vec<(Vec<u8>, EmptyRange)> = Vec::new();
        for (start, range) in self.ranges.extract_if(starts, |_, range| range.since <= since_max) {
            self.size_bytes -= range.size_bytes(&start);
            match joined.last_mut().filter(|(_, last)| last.end == start) {
                Some((_, last)) => {
                    last.end = range.end;
                    last.since = last.since.max(range.since);
                    last.position = last.position.max(range.position);
                    last.used_at = last.used_at.max(range.used_at);
                }
                None => joined.push((start, range)),
            }
        }
        joined.into_iter().for_each(|(start, range)| self.insert(start, range));
    }

    fn shrink_to_limit(&mut self) {
        if self.size_bytes <= SIZE_BYTES_MAX {
            return;
        }
        self.join(.., SequenceNumber(u64::MAX));
        while self.size_bytes > SIZE_BYTES_MAX / 4 * 3 {
            let uses: Vec<u64> = self.ranges.values().map(|range| range.used_at).collect();
            let used_at_max = nth_smallest((uses.len() - 1) / 2, uses);
            for (start, range) in self.ranges.extract_if(.., |_, range| range.used_at <= used_at_max) {
                self.size_bytes -= range.size_bytes(&start);
            }
        }
    }
}

/// The first key after `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn nth_smallest<T: Ord + Copy>(index: usize, mut values: Vec<T>) -> T {
    *values.select_nth_unstable(index).1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each key that comes and goes splits an old range, so old and new ranges alternate.
    #[test]
    fn a_queue_with_random_keys_leaves_few_ranges() {
        let mut state = State::default();
        let mut random = fastrand::Rng::with_seed(1);
        for since in 0..1000 {
            state.cut_out(&random.u64(..).to_be_bytes());
            state.report(&[], vec![u8::MAX; 9], SequenceNumber(since), &mut LogPosition(0));
            assert!(state.ranges.len() <= CHAIN_RANGES_MAX + 1, "{} ranges after {since} keys", state.ranges.len());
        }
    }
}
