//! Remembers the tables in which all rows of a data type are *shadowed*: each has a newer version elsewhere. A scan of
//! that data type need not read those tables, so its cost does not depend on how often the object was rewritten.
//!
//! A table never changes, and its number is never reused, so a shadowed row stays shadowed. A scan that has read the
//! whole data type notes the tables from which it has returned nothing. Losing the notes only slows down the next scan.

use std::ops::Bound;

use ahash::HashMap;
use parking_lot::RwLock;

use super::memtable::SequenceNumber;
use super::view::{Range, bound_key};
use crate::store::embedded::row_key::{self, PREFIX_BYTES};

/// The notes take at most 3 MiB.
const NOTES_MAX: usize = 50_000;

/// The beginning of the keys of one data type.
pub(super) type Prefix = [u8; PREFIX_BYTES];

/// For a data type and the number of a table, the first moment at which the table is known to be shadowed.
#[derive(Default)]
pub(crate) struct ShadowedTables(RwLock<HashMap<(Prefix, u64), SequenceNumber>>);

impl ShadowedTables {
    /// Returns a test of whether a table is shadowed for one data type. The test holds a read lock.
    pub(super) fn of(&self, prefix: Prefix, sequence: SequenceNumber) -> impl Fn(u64) -> bool {
        let notes = self.0.read();
        move |table| notes.get(&(prefix, table)).is_some_and(|since| *since <= sequence)
    }

    pub(super) fn add(&self, prefix: Prefix, tables: &[u64], sequence: SequenceNumber) {
        let mut notes = self.0.write();
        if notes.len() + tables.len() > NOTES_MAX {
            notes.clear();
        }
        tables.iter().for_each(|&table| _ = notes.entry((prefix, table)).or_insert(sequence));
    }
}

/// The data type that contains a range, and whether the range is all of it.
pub(super) fn data_type_of(range: &Range) -> Option<(Prefix, bool)> {
    let prefix = *bound_key(&range.start)?.first_chunk().filter(|prefix: &&Prefix| row_key::is_cell(*prefix))?;
    let whole = Range::prefix(&prefix);
    let ends_inside = matches!(&range.end, Bound::Excluded(end) if Some(&end[..]) <= bound_key(&whole.end));
    ends_inside.then(|| (prefix, range.bounds() == whole.bounds()))
}
