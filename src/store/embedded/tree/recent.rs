//! Keeps flushed memtables in memory for a while. Recent rows are read and written more often than others. With these
//! memtables, a look-up does not need the tables, and new tables are mostly not in the cache yet.

use std::sync::Arc;

use bytes::Bytes;

use super::memtable::{Memtable, SequenceNumber};

/// The greatest number of memtables. A look-up searches each of them. Without this limit, there could be many small
/// ones.
const MEMTABLES_MAX: usize = 8;

/// Flushed memtables, the newest first. There is no other memtable between them and the frozen one.
#[derive(Default)]
pub(crate) struct Recent(Vec<Arc<Memtable>>);

impl Recent {
    /// Adds a memtable that was just flushed. If all memtables together are larger than `size_bytes_max`, the oldest
    /// ones are removed, and returned too.
    pub(crate) fn with(&self, memtable: &Arc<Memtable>, size_bytes_max: usize) -> (Self, Vec<Arc<Memtable>>) {
        let mut kept: Vec<_> = [memtable].into_iter().chain(&self.0).cloned().collect();
        let mut bytes = 0;
        let fitting = kept.iter().take(MEMTABLES_MAX).take_while(|memtable| {
            bytes += memtable.size_bytes();
            bytes <= size_bytes_max
        });
        let gone = kept.split_off(fitting.count());
        (Self(kept), gone)
    }

    /// The value of a row in these memtables. The inner `None` means that the row is deleted.
    pub(crate) fn get(&self, key: &[u8], sequence: SequenceNumber) -> Option<Option<Bytes>> {
        self.0.iter().find_map(|memtable| memtable.get(key, sequence)).map(|version| version.value)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        self.0.iter()
    }

    /// The memory of the memtables, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.0.iter().map(|memtable| memtable.size_bytes()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::super::memtable::SequenceNumber;
    use super::*;
    use crate::support::receipt::watermark::LogPosition;

    fn memtable(rows: &[(&'static str, Option<&'static str>)]) -> Arc<Memtable> {
        let memtable = Memtable::default();
        for (key, value) in rows {
            let value = value.map(|value| Bytes::from_static(value.as_bytes()));
            memtable.write(Bytes::from_static(key.as_bytes()), value, SequenceNumber(1), LogPosition(1));
        }
        Arc::new(memtable)
    }

    #[test]
    fn the_newest_overlay_that_has_a_row_says_what_it_is() {
        let older = memtable(&[("a", Some("1")), ("b", Some("1"))]);
        let newer = memtable(&[("b", None)]);
        let (recent, _) = Recent::default().with(&older, usize::MAX);
        let (recent, gone) = recent.with(&newer, usize::MAX);
        assert!(gone.is_empty());
        assert_eq!(recent.get(b"a", SequenceNumber(9)), Some(Some(Bytes::from_static(b"1"))));
        assert_eq!(recent.get(b"b", SequenceNumber(9)), Some(None));
        assert_eq!(recent.get(b"c", SequenceNumber(9)), None);
    }

    #[test]
    fn the_oldest_goes_where_they_would_take_too_much_and_tables_are_asked_for_it() {
        let one = memtable(&[("a", Some("1"))]);
        let for_two = one.size_bytes() * 5 / 2;
        let mut recent = Recent::default();
        for table in 1..=3 {
            let (next, gone) = recent.with(&one, for_two);
            assert_eq!(gone.len(), usize::from(table == 3));
            recent = next;
        }
        assert_eq!(recent.0.len(), 2);
        assert!(recent.size_bytes() <= for_two);
        let (none, gone) = recent.with(&one, 0);
        assert_eq!((gone.len(), none.size_bytes()), (3, 0));
    }

    #[test]
    fn small_overlays_do_not_become_many() {
        let mut recent = Recent::default();
        for _ in 0..100 {
            recent = recent.with(&memtable(&[]), usize::MAX).0;
        }
        assert_eq!(recent.0.len(), MEMTABLES_MAX);
    }
}
