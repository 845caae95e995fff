//! Reads the values that a field has in the matches of a query.
//!
//! Tantivy's aggregations need one column for each field, which `layout` does not have.

use std::collections::BTreeSet;
use std::sync::Arc;

use tantivy::postings::TermInfo;
use tantivy::termdict::TermMerger;
use tantivy::{BitSet, DocAddress, DocId, InvertedIndexReader};

use super::compile::Compiled;
use super::error::IndexError;
use super::files::View;
use super::meter::{Loan, Meter};
use super::{columns, hits, layout, terms};
use crate::domain::dot::Time;
use crate::search::solr::query::{Condition, Query, Target};
use crate::search::solr::{Schema, usage};

/// The memory of a value in a collection, besides its text.
pub(super) const VALUE_BYTES: usize = 64;
/// Reading the values of one match costs about as much as scanning this many terms.
const TERMS_PER_MATCH: u64 = 32;
/// If the matches have more values than this, or a larger document, the field is scanned instead.
const COLLECTED_BYTES_MAX: usize = 2 * 1024 * 1024;
const LOOKUP_ORDINALS_MAX: usize = 1024;

pub(super) struct Matches<'a> {
    pub(super) schema: &'a Schema,
    pub(super) view: &'a Arc<View>,
    /// The matching documents of each segment.
    pub(super) docs: &'a [BitSet],
    pub(super) now: Time,
    pub(super) meter: &'a Arc<Meter>,
}

type Indexes = Vec<Arc<InvertedIndexReader>>;

impl Matches<'_> {
    pub(super) fn count(&self) -> u64 {
        self.docs.iter().map(|docs| docs.len() as u64).sum()
    }

    /// Counts the matches that also match `query`.
    pub(super) fn count_matching(&self, query: Query) -> Result<u64, IndexError> {
        let (query, mut count) = (Compiled::new(query, false, self.now, self.view, self.meter)?, 0);
        for (segment, docs) in self.view.segments.iter().zip(self.docs).filter(|(_, docs)| docs.len() > 0) {
            query.run(segment, |doc, _| {
                count += u64::from(docs.contains(doc));
                Ok(())
            })?;
        }
        Ok(count)
    }

    pub(super) fn count_missing(&self, target: &Target) -> Result<u64, IndexError> {
        Ok(self.count() - self.count_matching(Query::Field(target.clone(), Condition::EXISTS))?)
    }

    /// Calls `take` with each term of a sortable field and its number of matches, separately for each segment.
    pub(super) fn read_column(&self, target: &Target, mut take: impl FnMut(&str, u64)) -> Result<(), IndexError> {
        let range = terms::with_prefix(&target.name, "");
        for (segment, docs) in self.view.segments.iter().zip(self.docs).filter(|(_, docs)| docs.len() > 0) {
            let field = segment.columns.ordinals(&range)?;
            let _loan = self.meter.lend(docs.len() * size_of::<u32>())?;
            let mut ordinals = Vec::with_capacity(docs.len());
            ordinals
                .extend(members(docs).filter_map(|doc| Some(segment.columns.find(doc, &field, self.meter)? as u32)));
            ordinals.sort_unstable();
            let mut runs = ordinals.chunk_by(u32::eq).map(|run| (u64::from(run[0]), run.len() as u64)).peekable();
            while runs.peek().is_some() {
                self.meter.check()?;
                let (ordinals, counts): (Vec<_>, Vec<_>) = runs.by_ref().take(LOOKUP_ORDINALS_MAX).unzip();
                let mut counts = counts.into_iter();
                columns::read_terms(&segment.columns.sort_terms, &ordinals, |term| {
                    take(&String::from_utf8_lossy(&term[range.start.len()..]), counts.next().unwrap_or(0));
                })?;
            }
        }
        self.meter.check()
    }

    /// Calls `take` in order with each term of a live document and its number of matches, until `take` returns false.
    pub(super) fn scan_terms(
        &self,
        target: &Target,
        prefix: &str,
        mut take: impl FnMut(&str, u64) -> Result<bool, IndexError>,
    ) -> Result<(), IndexError> {
        let (range, indexes) = (terms::with_prefix(&target.name, prefix), self.indexes(target)?);
        let streams = indexes.iter().map(|index| index.terms().range().ge(&range.start).lt(&range.end).into_stream());
        let mut merged = TermMerger::new(streams.collect::<Result<_, _>>()?);
        let name_bytes = range.start.len() - prefix.len();
        while merged.advance() {
            self.meter.work(merged.key().len())?;
            if let Some(count) = self.count_postings(&indexes, merged.current_segment_ords_and_term_infos())?
                && !take(&String::from_utf8_lossy(&merged.key()[name_bytes..]), count)?
            {
                break;
            }
        }
        self.meter.check()
    }

    /// Like [`Self::scan_terms`], but omits terms without matches. With few matches, it does not scan the field.
    pub(super) fn matching_terms(
        &self,
        target: &Target,
        prefix: &str,
        mut take: impl FnMut(&str, u64) -> Result<bool, IndexError>,
    ) -> Result<(), IndexError> {
        let mut take = |term: &str, count| if count == 0 { Ok(true) } else { take(term, count) };
        let indexes = self.indexes(target)?;
        let collected = if self.are_few(target, prefix)? { self.collect_values(target, prefix)? } else { None };
        let Some((values, _loan)) = collected else { return self.scan_terms(target, prefix, take) };
        for value in &values {
            let (term, mut postings) = (layout::term(&target.name, value), Vec::new());
            for (at, index) in indexes.iter().enumerate().filter(|(at, _)| self.docs[*at].len() > 0) {
                self.meter.work(term.len())?;
                postings.extend(index.terms().get(&term)?.map(|postings| (at, postings)));
            }
            if !take(value, self.count_postings(&indexes, postings.into_iter())?.unwrap_or(0))? {
                break;
            }
        }
        self.meter.check()
    }

    /// Whether reading the matching documents is cheaper than scanning the field's terms.
    pub(super) fn are_few(&self, target: &Target, prefix: &str) -> Result<bool, IndexError> {
        let (range, mut term_count) = (terms::with_prefix(&target.name, prefix), 0);
        for index in self.indexes(target)? {
            let ordinal = |term: &[u8]| {
                let mut stream = index.terms().range().ge(term).into_stream()?;
                std::io::Result::Ok(if stream.advance() { stream.term_ord() } else { index.terms().num_terms() as u64 })
            };
            term_count += ordinal(&range.end)? - ordinal(&range.start)?;
        }
        Ok(self.count() * TERMS_PER_MATCH < term_count)
    }

    /// Reads the distinct values from the matching documents. Returns `None` if that is impossible or too expensive.
    fn collect_values(&self, target: &Target, prefix: &str) -> Result<Option<(BTreeSet<String>, Loan)>, IndexError> {
        let (mut values, mut bytes, mut loan) = (BTreeSet::new(), 0, self.meter.lend(0)?);
        let mut add = |value: &str| {
            if value.starts_with(prefix) && !values.contains(value) {
                bytes += VALUE_BYTES + value.len();
                if bytes <= COLLECTED_BYTES_MAX && loan.grow(VALUE_BYTES + value.len()).is_ok() {
                    values.insert(value.to_owned());
                }
            }
            bytes <= COLLECTED_BYTES_MAX
        };
        if target.is_sortable {
            self.read_column(target, |term, _| _ = add(term))?;
        } else {
            let has_stored_terms = usage::stores_terms(self.schema, target);
            let addresses = (0..).zip(self.docs).flat_map(|(at, docs)| members(docs).map(move |doc| (at, doc)));
            for address in addresses.map(|(at, doc)| DocAddress::new(at, doc)) {
                let mut fits = has_stored_terms && hits::stored_bytes(self.view, address) <= COLLECTED_BYTES_MAX;
                if fits {
                    hits::for_each_field(self.view, address, self.meter, |field, mut stored| {
                        fits &= field != &*target.name || stored.all(|(_, value)| add(value));
                    })?;
                }
                if !fits {
                    return Ok(None);
                }
            }
        }
        self.meter.check()?;
        Ok((bytes <= COLLECTED_BYTES_MAX).then_some((values, loan)))
    }

    fn indexes(&self, target: &Target) -> tantivy::Result<Indexes> {
        self.view.segments.iter().map(|segment| segment.reader.inverted_index(layout::field_of(target))).collect()
    }

    /// Counts the matches of a term, given its postings by segment. Returns `None` if no live document has it.
    fn count_postings(
        &self,
        indexes: &Indexes,
        postings: impl Iterator<Item = (usize, TermInfo)>,
    ) -> Result<Option<u64>, IndexError> {
        let (mut count, mut is_live) = (0, false);
        for (at, postings) in postings {
            terms::for_each_doc(&indexes[at], &postings, self.meter, |doc| {
                count += u64::from(self.docs[at].contains(doc));
                is_live = is_live || self.view.segments[at].is_live(doc, self.now);
            })?;
        }
        Ok(is_live.then_some(count))
    }
}

fn members(docs: &BitSet) -> impl Iterator<Item = DocId> {
    let words = 0..docs.max_value().div_ceil(u64::BITS);
    words.flat_map(|word| docs.tinyset(word).into_iter().map(move |bit| word * u64::BITS + bit))
}
