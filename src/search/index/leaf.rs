//! The documents of a segment that meet one condition, with their scores.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use tantivy::postings::{Postings, SegmentPostings};
use tantivy::query::{
    AllScorer, BitSetDocSet, Bm25Weight, EmptyScorer, EnableScoring, Explanation, Query, Scorer, Weight,
};
use tantivy::schema::IndexRecordOption;
use tantivy::{BitSet, DocId, DocSet, Score, SeekDangerResult, SegmentReader, TERMINATED, TantivyError};
use tantivy_fst::Automaton;
use tantivy_fst::automaton::AlwaysMatch;

use super::automata::{AfterName, Fuzzy, Pattern};
use super::columns::Columns;
use super::error::IndexError;
use super::files::View;
use super::lengths::Lengths;
use super::meter::{Loan, Meter};
use super::terms::{self, Terms};
use super::{layout, phrase};
use crate::search::solr::query::{Slot, Target};

/// Reading a term's postings costs about as much as looking up so many documents in the column.
const DOCS_PER_TERM: u64 = 16;

pub(super) enum Finder {
    Term(Vec<u8>),
    Phrase(Vec<Slot>, u32),
    Range(Terms),
    Pattern(Box<Pattern>),
    Fuzzy(Fuzzy),
}

#[derive(Clone)]
pub(super) struct Leaf {
    /// `None` finds all documents.
    pub(super) condition: Option<Arc<(Target, Finder)>>,
    /// Without it, each document scores 1, unless the condition is a fuzzy term.
    pub(super) relevance: Option<Bm25Weight>,
    pub(super) view: Arc<View>,
    pub(super) meter: Arc<Meter>,
}

impl Leaf {
    fn open(&self, reader: &SegmentReader, boost: Score) -> Result<Box<dyn Scorer>, IndexError> {
        self.meter.check()?;
        let loan = self.meter.lend(size_of::<SegmentPostings>())?;
        let mut scoring = Scoring { loan, boost, relevance: None, by_distance: Vec::new() };
        let Some((target, finder)) = self.condition.as_deref() else {
            return Ok(scoring.of(AllScorer::new(reader.max_doc()), |_| 1));
        };
        if let Some(relevance) = &self.relevance {
            let lengths = if target.is_text { Lengths::open(reader, &target.name)? } else { None };
            scoring.loan.grow(lengths.as_ref().map_or(0, |_| size_of::<SegmentPostings>()))?;
            scoring.relevance = Some((relevance.clone(), lengths));
        }
        let index = reader.inverted_index(layout::field_of(target))?;
        let all_terms = || terms::with_prefix(&target.name, "");
        match finder {
            Finder::Term(term) => {
                let Some(term) = index.terms().get(term)? else { return Ok(Box::new(EmptyScorer)) };
                let postings = index.read_postings_from_terminfo(&term, IndexRecordOption::WithFreqs)?;
                Ok(scoring.of(postings, SegmentPostings::term_freq))
            }
            Finder::Phrase(slots, slop) => {
                let found = phrase::find(&index, &target.name, slots, *slop, &mut scoring.loan)?;
                Ok(scoring.of(Listed(found.into_iter()), |listed| listed.current().1))
            }
            Finder::Range(range) if range.is_empty() => Ok(Box::new(EmptyScorer)),
            Finder::Range(range) => match self.in_column(reader, target, range)? {
                Some(docs) => Ok(scoring.of(docs, |_| 1)),
                None => scoring.of_terms(reader, target, range, AlwaysMatch, |_| Some(0)),
            },
            Finder::Pattern(pattern) => scoring.of_terms(reader, target, &all_terms(), &**pattern, |_| Some(0)),
            Finder::Fuzzy(fuzzy) => {
                scoring.loan.grow(fuzzy.edits * reader.max_doc() as usize / 8)?;
                scoring.by_distance = vec![BitSet::with_max_value(reader.max_doc()); fuzzy.edits];
                scoring.of_terms(reader, target, &all_terms(), fuzzy, |term| fuzzy.distance(term, &self.meter))
            }
        }
    }

    /// For a range of many terms, such as one of timestamps.
    fn in_column(
        &self,
        reader: &SegmentReader,
        target: &Target,
        range: &Terms,
    ) -> Result<Option<InColumn>, IndexError> {
        let segment = self.view.segments.iter().find(|segment| segment.reader.segment_id() == reader.segment_id());
        let Some(segment) = segment.filter(|_| target.is_sortable) else { return Ok(None) };
        let (ordinals, end) = (segment.columns.ordinals(range)?, reader.max_doc());
        if (ordinals.end - ordinals.start) * DOCS_PER_TERM < u64::from(end) {
            return Ok(None);
        }
        let mut docs =
            InColumn { columns: Arc::clone(&segment.columns), ordinals, doc: 0, end, meter: Arc::clone(&self.meter) };
        docs.seek(0);
        Ok(Some(docs))
    }
}

impl fmt::Debug for Leaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leaf").finish_non_exhaustive()
    }
}

impl Query for Leaf {
    fn weight(&self, _: EnableScoring<'_>) -> tantivy::Result<Box<dyn Weight>> {
        Ok(Box::new(self.clone()))
    }
}

impl Weight for Leaf {
    fn scorer(&self, reader: &SegmentReader, boost: Score) -> tantivy::Result<Box<dyn Scorer>> {
        self.open(reader, boost).or_else(|error| match error {
            // The meter remembers these.
            IndexError::TooLarge(_) | IndexError::TooSlow => Ok(Box::new(EmptyScorer)),
            IndexError::Io(error) => Err(error.into()),
            error => Err(TantivyError::InternalError(error.to_string())),
        })
    }

    fn explain(&self, _: &SegmentReader, _: DocId) -> tantivy::Result<Explanation> {
        Err(TantivyError::InvalidArgument("score explanations are not supported".into()))
    }
}

struct Scoring {
    loan: Loan,
    boost: Score,
    relevance: Option<(Bm25Weight, Option<Lengths>)>,
    /// For a fuzzy term, the documents at each edit distance below the maximum. A document scores 1 / (1 + distance).
    by_distance: Vec<BitSet>,
}

impl Scoring {
    fn of<D: DocSet + 'static>(self, docs: D, frequency: fn(&D) -> u32) -> Box<dyn Scorer> {
        Box::new(Scored { doc: docs.doc(), docs, frequency, scoring: self })
    }

    /// The documents of all terms in a range that the automaton accepts, and for which `distance` returns a value.
    fn of_terms(
        mut self,
        reader: &SegmentReader,
        target: &Target,
        range: &Terms,
        automaton: impl Automaton<State: Clone>,
        distance: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Box<dyn Scorer>, IndexError> {
        self.loan.grow(reader.max_doc() as usize / 8)?;
        let mut docs = BitSet::with_max_value(reader.max_doc());
        let (index, meter) = (reader.inverted_index(layout::field_of(target))?, Arc::clone(&self.loan.meter));
        let name_bytes = layout::term(&target.name, "").len();
        let automaton = AfterName { name_bytes, inner: automaton, meter: &meter };
        let mut stream = index.terms().search(automaton).ge(&range.start).lt(&range.end).into_stream()?;
        while let Some((term, postings)) = stream.next() {
            if let Some(distance) = distance(&term[name_bytes..]) {
                terms::for_each_doc(&index, postings, &meter, |doc| _ = docs.insert(doc))?;
                if let Some(docs) = self.by_distance.get_mut(distance) {
                    terms::for_each_doc(&index, postings, &meter, |doc| _ = docs.insert(doc))?;
                }
            }
        }
        Ok(self.of(BitSetDocSet::from(docs), |_| 1))
    }
}

/// Documents that end early when the time is up.
struct Scored<D> {
    docs: D,
    doc: DocId,
    frequency: fn(&D) -> u32,
    scoring: Scoring,
}

impl<D: DocSet> DocSet for Scored<D> {
    fn advance(&mut self) -> DocId {
        self.doc = if self.scoring.loan.meter.step(1) { self.docs.advance() } else { TERMINATED };
        self.doc
    }

    fn seek(&mut self, target: DocId) -> DocId {
        if target > self.doc {
            self.doc = if self.scoring.loan.meter.step(1) { self.docs.seek(target) } else { TERMINATED };
        }
        self.doc
    }

    fn seek_danger(&mut self, target: DocId) -> SeekDangerResult {
        if !self.scoring.loan.meter.step(1) {
            self.doc = TERMINATED;
            return SeekDangerResult::SeekLowerBound(TERMINATED);
        }
        let result = self.docs.seek_danger(target);
        self.doc = self.docs.doc();
        result
    }

    fn doc(&self) -> DocId {
        self.doc
    }

    fn size_hint(&self) -> u32 {
        self.docs.size_hint()
    }
}

impl<D: DocSet + 'static> Scorer for Scored<D> {
    fn score(&mut self) -> Score {
        let Scoring { boost, relevance, by_distance, .. } = &mut self.scoring;
        match relevance {
            _ if self.doc == TERMINATED => *boost,
            Some((weight, lengths)) => {
                let length = lengths.as_mut().map_or(1, |lengths| lengths.code(self.doc));
                *boost * weight.score(length, (self.frequency)(&self.docs))
            }
            None if by_distance.is_empty() => *boost,
            None => *boost / (1 + by_distance.iter().take_while(|docs| !docs.contains(self.doc)).count()) as Score,
        }
    }
}

/// Documents with their frequencies.
struct Listed(std::vec::IntoIter<(DocId, u32)>);

impl Listed {
    fn current(&self) -> (DocId, u32) {
        self.0.as_slice().first().copied().unwrap_or((TERMINATED, 0))
    }
}

impl DocSet for Listed {
    fn advance(&mut self) -> DocId {
        self.0.next();
        self.doc()
    }

    fn doc(&self) -> DocId {
        self.current().0
    }

    fn size_hint(&self) -> u32 {
        self.0.len() as u32
    }
}

/// The documents whose sort term is in a range. Beside a rarer condition, it only looks at the documents of that one.
struct InColumn {
    columns: Arc<Columns>,
    ordinals: Range<u64>,
    doc: DocId,
    end: DocId,
    meter: Arc<Meter>,
}

impl InColumn {
    fn has(&self, doc: DocId) -> bool {
        self.columns.find(doc, &self.ordinals, &self.meter).is_some()
    }
}

impl DocSet for InColumn {
    fn advance(&mut self) -> DocId {
        self.seek(self.doc + 1)
    }

    fn seek(&mut self, target: DocId) -> DocId {
        self.doc = (target..self.end).find(|doc| self.has(*doc)).unwrap_or(TERMINATED);
        self.doc
    }

    fn seek_danger(&mut self, target: DocId) -> SeekDangerResult {
        if target >= self.end {
            SeekDangerResult::SeekLowerBound(TERMINATED)
        } else if target >= self.doc && self.has(target) {
            self.doc = target;
            SeekDangerResult::Found
        } else {
            SeekDangerResult::SeekLowerBound(self.doc.max(target + 1))
        }
    }

    fn doc(&self) -> DocId {
        self.doc
    }

    fn size_hint(&self) -> u32 {
        self.end
    }
}
