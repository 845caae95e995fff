//! Ranges of terms, and the documents of a term.

use std::io;
use std::ops::{Bound, Range};

use tantivy::postings::TermInfo;
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, InvertedIndexReader};

use super::layout::{BEHIND_ALL, term};
use super::meter::Meter;

pub(super) type Terms = Range<Vec<u8>>;

fn followed_by(mut term: Vec<u8>, byte: u8) -> Vec<u8> {
    term.push(byte);
    term
}

pub(super) fn with_prefix(field: &str, prefix: &str) -> Terms {
    term(field, prefix)..followed_by(term(field, prefix), BEHIND_ALL)
}

pub(super) fn between(field: &str, lower: Bound<&String>, upper: Bound<&String>) -> Terms {
    let all = with_prefix(field, "");
    let start = match lower {
        Bound::Included(text) => term(field, text),
        Bound::Excluded(text) => followed_by(term(field, text), 0),
        Bound::Unbounded => all.start,
    };
    let end = match upper {
        Bound::Included(text) => followed_by(term(field, text), 0),
        Bound::Excluded(text) => term(field, text),
        Bound::Unbounded => all.end,
    };
    start..end
}

/// Calls `take` with each document of a term, deleted ones too.
pub(super) fn for_each_doc(
    index: &InvertedIndexReader,
    term: &TermInfo,
    meter: &Meter,
    mut take: impl FnMut(DocId),
) -> io::Result<()> {
    let mut postings = index.read_block_postings_from_terminfo(term, IndexRecordOption::Basic)?;
    while !postings.docs().is_empty() && meter.step(postings.docs().len()) {
        postings.docs().iter().copied().for_each(&mut take);
        postings.advance();
    }
    Ok(())
}
