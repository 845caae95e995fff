//! Turns a parsed query into one of tantivy, and runs it on a segment.

use std::collections::HashMap;
use std::sync::Arc;

use tantivy::query::{
    self as lucene, Bm25StatisticsProvider, Bm25Weight, BooleanQuery, BoostQuery, EmptyQuery, EnableScoring, Weight,
};
use tantivy::{DocId, Score, TERMINATED, Term};

use super::automata::{Fuzzy, Pattern};
use super::error::IndexError;
use super::files::{Segment, View};
use super::leaf::{Finder, Leaf};
use super::meter::Meter;
use super::{layout, lengths, terms};
use crate::domain::dot::Time;
use crate::search::solr::query::{Condition, Occur, Query, Target};

/// The buffers of a union.
const CLAUSES_BYTES: usize = 20 * 1024;
/// The table of a weight.
const RELEVANCE_BYTES: usize = 1200;

pub(super) struct Compiled {
    weight: Box<dyn Weight>,
    has_scores: bool,
    now: Time,
    meter: Arc<Meter>,
}

impl Compiled {
    pub(super) fn new(
        query: Query,
        has_scores: bool,
        now: Time,
        view: &Arc<View>,
        meter: &Arc<Meter>,
    ) -> Result<Self, IndexError> {
        let scoring =
            if has_scores { EnableScoring::enabled_from_searcher } else { EnableScoring::disabled_from_searcher };
        let mut compiler = Compiler { view, meter, mean_lengths: HashMap::new() };
        let weight = compiler.query(query, has_scores)?.weight(scoring(&view.searcher))?;
        Ok(Self { weight, has_scores, now, meter: Arc::clone(meter) })
    }

    /// Calls `take` with each live document that matches. Scores are finite and not negative.
    pub(super) fn run(
        &self,
        segment: &Segment,
        mut take: impl FnMut(DocId, Score) -> Result<(), IndexError>,
    ) -> Result<(), IndexError> {
        let mut scorer = self.weight.scorer(&segment.reader, 1.0)?;
        self.meter.check()?;
        let mut doc = scorer.doc();
        while doc != TERMINATED {
            if segment.is_live(doc, self.now) {
                take(doc, if self.has_scores { scorer.score().min(Score::MAX) } else { 0.0 })?;
            }
            doc = scorer.advance();
        }
        self.meter.check()
    }
}

struct Compiler<'a> {
    view: &'a Arc<View>,
    meter: &'a Arc<Meter>,
    mean_lengths: HashMap<Arc<str>, f32>,
}

impl Compiler<'_> {
    fn query(&mut self, query: Query, has_scores: bool) -> Result<Box<dyn lucene::Query>, IndexError> {
        self.meter.check()?;
        let (view, meter) = (self.view, self.meter);
        let leaf = |condition, relevance| {
            Box::new(Leaf { condition, relevance, view: Arc::clone(view), meter: Arc::clone(meter) })
        };
        Ok(match query {
            Query::All => leaf(None, None),
            Query::Nothing => Box::new(EmptyQuery),
            Query::Field(target, condition) => {
                let relevance = if has_scores { self.relevance(&target, &condition)? } else { None };
                let finder = self.finder(&target.name, condition)?;
                leaf(Some(Arc::new((target, finder))), relevance)
            }
            Query::Boost(query, factor) => {
                Box::new(BoostQuery::new(self.query(*query, has_scores && factor > 0.0)?, factor))
            }
            Query::Clauses(clauses) => {
                self.meter.keep(CLAUSES_BYTES)?;
                let mut compiled = Vec::new();
                for (occur, query) in clauses {
                    compiled.push(match occur {
                        Occur::Required => (lucene::Occur::Must, self.query(query, has_scores)?),
                        Occur::Optional => (lucene::Occur::Should, self.query(query, has_scores)?),
                        Occur::Forbidden => (lucene::Occur::MustNot, self.query(query, false)?),
                    });
                }
                Box::new(BooleanQuery::new(compiled))
            }
        })
    }

    fn finder(&self, field: &str, condition: Condition) -> Result<Finder, IndexError> {
        Ok(match condition {
            Condition::Term(term) => Finder::Term(layout::term(field, &term)),
            Condition::Phrase { slots, slop } => Finder::Phrase(slots, slop),
            Condition::Range(lower, upper) => Finder::Range(terms::between(field, lower.as_ref(), upper.as_ref())),
            Condition::Prefix(prefix) => Finder::Range(terms::with_prefix(field, &prefix)),
            Condition::Pattern(pattern) => Finder::Pattern(Box::new(Pattern::new(&pattern, self.meter)?)),
            Condition::Fuzzy { term, edits } => Finder::Fuzzy(Fuzzy::new(&term, edits, self.meter)?),
        })
    }

    /// BM25 for terms and phrases. A phrase counts as its rarest word, once for each of its words.
    fn relevance(&mut self, target: &Target, condition: &Condition) -> Result<Option<Bm25Weight>, IndexError> {
        let words: Vec<_> = match condition {
            Condition::Term(term) => vec![term],
            Condition::Phrase { slots, .. } => slots.iter().filter_map(|slot| slot.terms.first()).collect(),
            _ => return Ok(None),
        };
        self.meter.keep(RELEVANCE_BYTES)?;
        let (searcher, field) = (&self.view.searcher, layout::field_of(target));
        let all = searcher.total_num_docs()? - self.view.marker_count();
        let mut rarest = all;
        for word in &words {
            rarest = rarest.min(searcher.doc_freq(&Term::from_field_bytes(field, &layout::term(&target.name, word)))?);
        }
        if target.is_text && !self.mean_lengths.contains_key(&target.name) {
            self.mean_lengths.insert(Arc::clone(&target.name), lengths::mean(self.view, &target.name)?);
        }
        let mean_length = self.mean_lengths.get(&target.name).copied().unwrap_or(1.0);
        Ok(Some(Bm25Weight::for_one_term_without_explain(rarest, all, mean_length).boost_by(words.len() as f32)))
    }
}
