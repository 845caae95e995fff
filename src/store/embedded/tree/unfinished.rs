//! Finds the files that a failed flush or compaction has left.
//!
//! Both draw the numbers of their tables from one counter, and the crate does not tell who has drawn which. So a file
//! is left over if no list has ever had it, and its number is older than all work that still runs.

use std::collections::BTreeSet;

/// The numbers of tables that may be unfinished.
#[derive(Default)]
pub(super) struct Unfinished {
    /// For each flush or compaction that runs, the next number at its beginning.
    running: Vec<u64>,
    /// Numbers that were drawn, and were not seen in a list.
    unlisted: BTreeSet<u64>,
    /// The next number at the last look.
    next: u64,
}

impl Unfinished {
    /// Notes that work begins while `next` is the next number, and the list has these tables.
    pub(super) fn begin(&mut self, next: u64, listed: impl Iterator<Item = u64>) {
        if self.running.is_empty() {
            self.next = next;
        }
        self.look(next, listed);
        self.running.push(next);
    }

    /// Notes that the work which began at `first` has ended. Returns the numbers whose files can be removed.
    pub(super) fn end(&mut self, first: u64, next: u64, listed: impl Iterator<Item = u64>) -> Vec<u64> {
        self.look(next, listed);
        if let Some(at) = self.running.iter().position(|&running| running == first) {
            self.running.swap_remove(at);
        }
        let in_use_from = self.running.iter().copied().min().unwrap_or(next);
        self.unlisted.extract_if(..in_use_from, |_| true).collect()
    }

    fn look(&mut self, next: u64, listed: impl Iterator<Item = u64>) {
        self.unlisted.extend(self.next..next);
        self.next = next;
        listed.for_each(|number| _ = self.unlisted.remove(&number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_frees_its_files_without_waiting_for_a_flush() {
        let mut unfinished = Unfinished::default();
        unfinished.begin(5, 1..5);
        unfinished.begin(8, 1..5);
        assert_eq!(unfinished.end(5, 10, 1..5), [5, 6, 7]);
        assert_eq!(unfinished.end(8, 10, (1..5).chain([8])), [9]);
    }

    #[test]
    fn a_failed_flush_leaves_the_files_of_a_compaction_and_those_that_readers_may_hold() {
        let mut unfinished = Unfinished::default();
        unfinished.begin(5, 1..5);
        // One compaction makes the table 6, and the next one replaces it with 7.
        unfinished.begin(6, 1..5);
        assert_eq!(unfinished.end(6, 7, 6..7), [0; 0]);
        unfinished.begin(7, 6..7);
        assert_eq!(unfinished.end(5, 9, 6..7), [5]);
        assert_eq!(unfinished.end(7, 9, 7..8), [8]);
    }
}
