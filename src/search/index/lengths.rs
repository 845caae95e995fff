//! The length of each text field of a document, for scoring.
//!
//! Tantivy records one length for each of its own fields, but all of Solr's text fields share one tantivy field. So
//! `layout` indexes two extra terms for each text field. The frequency of the empty term is the field's length code, in
//! tantivy's one-byte encoding. The other term is that code as a decimal number; its document frequencies give the mean.

use tantivy::fieldnorm::FieldNormReader;
use tantivy::postings::{Postings, SegmentPostings};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, DocSet, SegmentReader};

use super::error::IndexError;
use super::files::View;
use super::{layout, terms};

/// The lengths of one field in one segment.
pub(super) struct Lengths(Box<SegmentPostings>);

impl Lengths {
    /// Returns `None` if no document of the segment has text in the field.
    pub(super) fn open(reader: &SegmentReader, field: &str) -> Result<Option<Self>, IndexError> {
        let index = reader.inverted_index(layout::LENGTHS)?;
        let Some(term) = index.terms().get(layout::term(field, ""))? else { return Ok(None) };
        Ok(Some(Self(Box::new(index.read_postings_from_terminfo(&term, IndexRecordOption::WithFreqs)?))))
    }

    /// The length code of a document that has the field. Documents must be requested in ascending order.
    pub(super) fn code(&mut self, doc: DocId) -> u8 {
        if self.0.doc() < doc && self.0.advance() < doc {
            self.0.seek(doc);
        }
        self.0.term_freq() as u8
    }
}

/// The mean length of a field in the documents that have it.
pub(super) fn mean(view: &View, field: &str) -> Result<f32, IndexError> {
    let (range, mut tokens, mut documents) = (terms::with_prefix(field, ""), 0, 0);
    for segment in &view.segments {
        let index = segment.reader.inverted_index(layout::LENGTHS)?;
        let mut stream = index.terms().range().gt(&range.start).lt(&range.end).into_stream()?;
        while let Some((term, postings)) = stream.next() {
            let code = String::from_utf8_lossy(&term[range.start.len()..]).parse().unwrap_or(1);
            tokens += u64::from(FieldNormReader::id_to_fieldnorm(code)) * u64::from(postings.doc_freq);
            documents += u64::from(postings.doc_freq);
        }
    }
    Ok(if documents == 0 { 1.0 } else { tokens as f32 / documents as f32 })
}
