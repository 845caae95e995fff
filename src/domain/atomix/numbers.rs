//! The numbers of a partition. The digest of the next mutation follows from them.

use super::{Digest, KeyState, MapEntry};

/// The counters of a partition. They are stored with every change, and never go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// The greatest term in any digest so far. The digest can be from this server or from another primary.
    pub term: u64,
    /// The greatest timestamp in any digest so far. It does not begin anew with a term.
    pub timestamp: u64,
    /// Whether another primary's entries have come since our last mutation. If so, our next mutation begins a new term.
    pub follows: bool,
    /// Entries of a lower term than this are refused. They come from a primary that this server has replaced.
    pub fence: u64,
    /// The number of the last change. Followers get changes in this order. It is not the timestamp, because another
    /// primary's entries need not come in the order of their digests.
    pub position: u64,
}

/// The first term of a server that has never been a backup (`atomix.md#fail-over-to-the-standby`).
const FIRST_TERM: u64 = 1;

impl Default for Numbers {
    fn default() -> Self {
        Self { term: FIRST_TERM, timestamp: 0, follows: false, fence: 0, position: 0 }
    }
}

impl Numbers {
    /// Makes the digest of our next mutation. After entries of another primary, it has a term above all of theirs. From
    /// then on entries of that primary are refused, so the two never use the same digest.
    ///
    /// `None` means that the numbers have run out. That cannot happen unless a peer sends absurd ones.
    pub fn draw(&mut self) -> Option<Digest> {
        let term = if self.follows { self.term.checked_add(1)? } else { self.term };
        let timestamp = self.timestamp.checked_add(1)?;
        if self.follows {
            self.fence = term;
        }
        *self = Self { term, timestamp, follows: false, ..*self };
        self.position += 1;
        Some(Digest { term, timestamp })
    }

    /// Makes the next digests those of the primary of a group: they have its term, and versions above a floor.
    pub(crate) fn lead(&mut self, term: u64, version_floor: u64) {
        *self = Self { term, timestamp: self.timestamp.max(version_floor), follows: false, ..*self };
    }

    /// Returns the entry that the primary must write if a backup's entry of the key would otherwise stay. Such an
    /// entry is a write of an earlier term that nobody has acknowledged, or one whose removal the primary has forgotten.
    ///
    /// The primary's own entry keeps its value and version, and wins by its new term.
    pub(crate) fn overrule(&mut self, ours: Option<MapEntry>, theirs: &KeyState) -> Option<MapEntry> {
        match ours {
            Some(ours) if ours.digest < theirs.digest => {
                self.position += 1;
                Some(MapEntry { digest: Digest { term: self.term, ..ours.digest }, ..ours })
            }
            None if !theirs.removed => Some(MapEntry { digest: self.draw()?, value: None }),
            _ => None,
        }
    }

    /// Whether an entry with this digest comes from a primary that this server has replaced.
    pub fn is_stale(&self, digest: Digest) -> bool {
        digest.term < self.fence
    }

    /// Notes an entry that another primary has sent. `stored` says whether the entry was a change.
    pub fn see(&mut self, digest: Digest, stored: bool) {
        self.follows = true;
        self.term = self.term.max(digest.term);
        self.timestamp = self.timestamp.max(digest.timestamp);
        self.position += u64::from(stored);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn digest(term: u64, timestamp: u64) -> Digest {
        Digest { term, timestamp }
    }

    #[test]
    fn own_mutations_are_counted_in_one_term() {
        let mut numbers = Numbers::default();
        assert_eq!([numbers.draw(), numbers.draw()], [Some(digest(1, 1)), Some(digest(1, 2))]);
        assert!(!numbers.is_stale(digest(0, 1)), "nobody has been replaced");
    }

    #[test]
    fn the_first_mutation_after_a_stream_begins_a_term_and_shuts_older_ones_out() {
        let mut numbers = Numbers::default();
        numbers.draw();
        numbers.see(digest(3, 40), true);
        numbers.see(digest(2, 90), true);
        assert!(!numbers.is_stale(digest(1, 1)), "a primary may send old entries again");
        assert_eq!(numbers.draw(), Some(digest(4, 91)));
        assert_eq!(numbers.draw(), Some(digest(4, 92)));
        assert!(numbers.is_stale(digest(3, 200)));
        assert!(!numbers.is_stale(digest(4, 1)));
        numbers.see(digest(7, 1), false);
        assert_eq!(numbers.draw(), Some(digest(8, 93)));
    }

    #[test]
    fn numbers_that_have_run_out_are_no_overflow() {
        let mut numbers = Numbers::default();
        numbers.see(digest(u64::MAX, 1), true);
        let before = numbers;
        assert_eq!((numbers.draw(), numbers), (None, before));
        let mut numbers = Numbers::default();
        numbers.see(digest(1, u64::MAX), true);
        assert_eq!(numbers.draw(), None);
    }

    proptest! {
        #[test]
        fn what_is_drawn_is_above_all_that_was_seen(
            steps in proptest::collection::vec(proptest::option::of((0_u64..9, 0_u64..99)), 0..40),
        ) {
            let mut numbers = Numbers::default();
            let (mut greatest, mut positions) = (digest(0, 0), 0);
            for step in steps {
                let seen = match step {
                    Some((term, timestamp)) => {
                        numbers.see(digest(term, timestamp), true);
                        digest(term, timestamp)
                    }
                    None => {
                        let drawn = numbers.draw().unwrap();
                        prop_assert!(drawn.timestamp > greatest.timestamp && drawn.term >= greatest.term);
                        drawn
                    }
                };
                greatest = digest(greatest.term.max(seen.term), greatest.timestamp.max(seen.timestamp));
                positions += 1;
                prop_assert_eq!(numbers.position, positions);
            }
        }
    }
}
