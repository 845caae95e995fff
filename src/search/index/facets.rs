//! Counts the matches by query and by value. The values of a field are read in order from all segments at once, so only
//! those of the answer take memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use tantivy::BitSet;
use tantivy::termdict::TermMerger;

use super::compile::Compiled;
use super::error::IndexError;
use super::files::View;
use super::meter::Meter;
use super::{layout, terms};
use crate::search::solr::answer::{FacetCounts, ValueCounts};
use crate::search::solr::query::{Condition, Parser, Query, Target};
use crate::search::solr::request::{Facets, FieldFacet};
use crate::search::solr::value::Scalar;
use crate::search::solr::{QueryError, Schema};

/// The memory of a value in the heap, besides its text.
const VALUE_BYTES: usize = 64;

pub(super) struct Counter<'a> {
    pub(super) view: &'a Arc<View>,
    /// The matches of each segment.
    pub(super) matches: &'a [BitSet],
    pub(super) meter: &'a Arc<Meter>,
}

impl Counter<'_> {
    pub(super) fn count(
        &self,
        facets: &Facets,
        schema: &Schema,
        parser: &mut Parser<'_>,
    ) -> Result<FacetCounts, IndexError> {
        let mut counts = FacetCounts::default();
        for query in &facets.queries {
            counts.queries.push((query.clone(), self.of_query(parser.parse(query)?)?));
        }
        for facet in &facets.fields {
            let target = Target::named(schema, &facet.name)?;
            let mut values = self.of_values(&target, facet)?;
            if facet.counts_missing {
                let all: u64 = self.matches.iter().map(|matches| matches.len() as u64).sum();
                values.push((None, all - self.of_query(Query::Field(target, Condition::EXISTS))?));
            }
            counts.fields.push((facet.name.clone(), values));
        }
        Ok(counts)
    }

    fn of_query(&self, query: Query) -> Result<u64, IndexError> {
        let (query, mut count) = (Compiled::new(query, false, self.view, self.meter)?, 0);
        for (segment, matches) in self.view.segments.iter().zip(self.matches) {
            query.run(segment, |doc, _| {
                count += u64::from(matches.contains(doc));
                Ok(())
            })?;
        }
        Ok(count)
    }

    fn of_values(&self, target: &Target, facet: &FieldFacet) -> Result<ValueCounts, IndexError> {
        if !facet.prefix.is_empty() && target.scalar != Scalar::Str {
            return Err(QueryError("facet.prefix requires a string or text field".into()).into());
        }
        let (range, segments) = (terms::with_prefix(&target.name, &facet.prefix), &self.view.segments);
        let indexes = segments.iter().map(|segment| segment.reader.inverted_index(layout::field_of(target)));
        let indexes: Vec<_> = indexes.collect::<Result<_, _>>()?;
        let streams = indexes.iter().map(|index| index.terms().range().ge(&range.start).lt(&range.end).into_stream());
        let mut merged = TermMerger::new(streams.collect::<Result<_, _>>()?);
        let (name_bytes, wanted) = (range.start.len() - facet.prefix.len(), facet.offset.saturating_add(facet.limit));
        // The worst value is on top.
        let mut best: BinaryHeap<(Reverse<u64>, Box<str>, u64)> = BinaryHeap::new();
        while (facet.is_by_count || best.len() < wanted) && merged.advance() {
            self.meter.work(merged.key().len())?;
            let (mut count, mut is_live) = (0, false);
            for (at, postings) in merged.current_segment_ords_and_term_infos() {
                terms::for_each_doc(&indexes[at], &postings, self.meter, |doc| {
                    count += u64::from(self.matches[at].contains(doc));
                    is_live = is_live || !segments[at].reader.is_deleted(doc);
                })?;
            }
            let rank = Reverse(if facet.is_by_count { count } else { 0 });
            let is_wanted = best.len() < wanted || best.peek().is_some_and(|worst| rank < worst.0);
            if is_live && count >= facet.count_min && is_wanted {
                let term = String::from_utf8_lossy(&merged.key()[name_bytes..]);
                self.meter.keep(VALUE_BYTES + term.len())?;
                best.push((rank, term.into(), count));
                if best.len() > wanted {
                    self.meter.give_back(best.pop().map_or(0, |(_, term, _)| VALUE_BYTES + term.len()));
                }
            }
        }
        self.meter.check()?;
        let values = best.into_sorted_vec().into_iter().skip(facet.offset);
        Ok(values.map(|(_, term, count)| (Some(target.scalar.text(&term).into()), count)).collect())
    }
}
