//! What a segment knows by document: its name, its size, its expiry time, and the terms that it is sorted by.
//!
//! One column has the terms of all fields, so a client that invents names makes no columns. A term is there as its
//! *ordinal*, its place in the column's dictionary, and the ordinals of a field are a range.

use std::io;
use std::ops::Range;

use tantivy::columnar::{BytesColumn, Column, TermOrdHit};
use tantivy::{DocId, SegmentReader};

use super::error::IndexError;
use super::layout::{EXPIRY_COLUMN, NAME_COLUMN, SIZE_COLUMN, SORT_COLUMN};
use super::meter::Meter;
use crate::domain::dot::Time;

pub(super) struct Columns {
    pub(super) names: BytesColumn,
    pub(super) sort_terms: BytesColumn,
    pub(super) sizes: Column<u64>,
    /// `None` if no document of the segment expires.
    expiries: Option<Column<u64>>,
}

impl Columns {
    pub(super) fn open(reader: &SegmentReader) -> Result<Self, IndexError> {
        let columns = reader.fast_fields();
        let bytes =
            |name| columns.bytes(name)?.ok_or_else(|| IndexError::Damaged(format!("the column '{name}' is missing")));
        let expiries = columns.column_opt::<u64>(EXPIRY_COLUMN)?.filter(|column| column.values.num_vals() > 0);
        Ok(Self {
            names: bytes(NAME_COLUMN)?,
            sort_terms: bytes(SORT_COLUMN)?,
            sizes: columns.u64(SIZE_COLUMN)?,
            expiries,
        })
    }

    pub(super) fn has_expired(&self, doc: DocId, now: Time) -> bool {
        self.expiries.as_ref().and_then(|column| column.first(doc)).is_some_and(|expiry| expiry < now.0)
    }

    /// The ordinals of a range of sort terms.
    pub(super) fn ordinals(&self, terms: &Range<Vec<u8>>) -> io::Result<Range<u64>> {
        let first_from = |term| {
            let (TermOrdHit::Exact(ordinal) | TermOrdHit::Next(ordinal)) =
                self.sort_terms.dictionary().term_ord_or_next(term)?;
            io::Result::Ok(ordinal.min(self.sort_terms.num_terms() as u64))
        };
        Ok(first_from(&terms.start)?..first_from(&terms.end)?)
    }

    /// The document's ordinal in this range, if it has one.
    pub(super) fn find(&self, doc: DocId, ordinals: &Range<u64>, meter: &Meter) -> Option<u64> {
        let mut steps = 1;
        let found = self.sort_terms.term_ords(doc).inspect(|_| steps += 1).find(|ordinal| ordinals.contains(ordinal));
        meter.step(steps);
        found
    }
}

/// Calls `take` with the term of each ordinal. The ordinals must be sorted.
pub(super) fn read_terms(column: &BytesColumn, ordinals: &[u64], take: impl FnMut(&[u8])) -> Result<(), IndexError> {
    let has_all = column.dictionary().sorted_ords_to_term_cb(ordinals, take)?;
    if has_all { Ok(()) } else { Err(IndexError::Damaged("a term is missing from an index column".into())) }
}
