//! Computes facets and statistics over the matches of a query.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;

use super::error::IndexError;
use super::matches::{Matches, VALUE_BYTES};
use crate::search::solr::answer::{FacetCounts, RangeCounts, ValueCounts};
use crate::search::solr::query::{Condition, Parser, Query, Target};
use crate::search::solr::ranges::{Interval, RangeFacet};
use crate::search::solr::request::{Facets, FieldFacet};
use crate::search::solr::stats::{Figure, Stats};
use crate::search::solr::value::Scalar;
use crate::search::solr::{QueryError, local_params, usage};

/// The memory of one step of a range facet, or of one statistic, until the response is written.
const ENTRY_BYTES: usize = 256;

pub(super) fn count(
    matches: &Matches<'_>,
    facets: &Facets,
    parser: &mut Parser<'_>,
) -> Result<FacetCounts, IndexError> {
    let mut counts = FacetCounts::default();
    for query in &facets.queries {
        counts.queries.push((query.clone(), matches.count_matching(parser.parse(local_params::strip_hints(query))?)?));
    }
    for facet in &facets.fields {
        let target =
            parser.names.only_document(&facet.name)?.map_or_else(|| Target::named(matches.schema, &facet.name), Ok)?;
        counts.scalars.push(target.scalar);
        let mut values = count_values(matches, &target, facet)?;
        if facet.counts_missing {
            values.push((None, matches.count_missing(&target)?));
        }
        counts.fields.push((facet.name.clone(), values));
    }
    for facet in &facets.ranges {
        let list = if facet.is_date_facet { &mut counts.dates } else { &mut counts.ranges };
        list.push((facet.name.clone(), count_ranges(matches, facet)?));
    }
    Ok(counts)
}

fn count_values(matches: &Matches<'_>, target: &Target, facet: &FieldFacet) -> Result<ValueCounts, IndexError> {
    if !facet.prefix.is_empty() && target.scalar != Scalar::Str {
        return Err(QueryError("facet.prefix requires a string or text field".into()).into());
    }
    let (meter, wanted) = (matches.meter, facet.offset.saturating_add(facet.limit));
    // The worst value is on top.
    let mut best: BinaryHeap<(Reverse<u64>, Box<str>, u64)> = BinaryHeap::new();
    // Returns whether the heap has room for more values.
    let mut offer = |term: &str, count: u64| {
        let rank = Reverse(if facet.is_by_count { count } else { 0 });
        if count >= facet.count_min && (best.len() < wanted || best.peek().is_some_and(|worst| rank < worst.0)) {
            meter.keep(VALUE_BYTES + term.len())?;
            best.push((rank, term.into(), count));
            if best.len() > wanted {
                meter.give_back(best.pop().map_or(0, |(_, term, _)| VALUE_BYTES + term.len()));
            }
        }
        Ok::<_, IndexError>(best.len() < wanted)
    };
    let lists_zeros = facet.count_min == 0;
    if lists_zeros && !(facet.is_by_count && matches.are_few(target, &facet.prefix)?) {
        matches.scan_terms(target, &facet.prefix, |term, count| Ok(offer(term, count)? || facet.is_by_count))?;
    } else {
        matches.matching_terms(target, &facet.prefix, |term, count| Ok(offer(term, count)? || facet.is_by_count))?;
        if lists_zeros {
            matches.scan_terms(target, &facet.prefix, |term, count| Ok(count > 0 || offer(term, 0)?))?;
        }
    }
    let values = best.into_sorted_vec().into_iter().skip(facet.offset);
    Ok(values.map(|(_, term, count)| (Some(target.scalar.text(&term).into()), count)).collect())
}

fn count_ranges(matches: &Matches<'_>, facet: &RangeFacet) -> Result<RangeCounts, IndexError> {
    let target = usage::for_ranges(matches.schema, &facet.name, facet.is_date_facet)?;
    let (scalar, boundaries) = (target.scalar, facet.boundaries(target.scalar)?);
    matches.meter.keep(boundaries.len() * ENTRY_BYTES)?;
    // Odd slots count the values that equal a boundary, and even slots count the values in between.
    let (mut slots, slot_of) = (vec![0_u64; 2 * boundaries.len() + 1], |boundary: usize| 2 * boundary + 1);
    if target.is_sortable {
        matches.read_column(&target, |term, count| {
            let place = boundaries.binary_search_by(|boundary| boundary.as_str().cmp(term));
            slots[place.map_or_else(|next| slot_of(next) - 1, slot_of)] += count;
        })?;
    }
    let count = |(lower, upper): Interval| {
        if target.is_sortable {
            return Ok(slots.get((lower.map(slot_of), upper.map(slot_of))).map_or(0, |slots| slots.iter().sum()));
        }
        // A document with several values in the interval counts once.
        let term = |bound: Bound<usize>| bound.map(|at| boundaries[at].clone());
        matches.count_matching(Query::Field(target.clone(), Condition::Range(term(lower), term(upper))))
    };
    let (steps, text) = (boundaries.len() - 1, |at: usize| scalar.text(&boundaries[at]).into_owned());
    let mut counts = ValueCounts::new();
    for at in 0..steps {
        let count = count(facet.step(at, steps))?;
        counts.extend((count >= facet.count_min).then(|| (Some(text(at)), count)));
    }
    let (gap_type, gap) = facet.gap(scalar)?;
    let mut figures = vec![("gap", gap_type, gap), ("start", scalar, text(0)), ("end", scalar, text(steps))];
    for (name, interval) in facet.others(steps) {
        figures.push((name, Scalar::Int, count(interval)?.to_string()));
    }
    Ok(RangeCounts { counts, figures })
}

pub(super) fn stats(matches: &Matches<'_>, field: &str) -> Result<Vec<Figure>, IndexError> {
    let target = usage::for_stats(matches.schema, field)?;
    let mut stats = Stats::new(target.scalar);
    let missing = if target.is_sortable {
        matches.read_column(&target, |term, count| stats.add(term, count))?;
        matches.count() - stats.count
    } else {
        matches.matching_terms(&target, "", |term, count| {
            stats.add(term, count);
            Ok(true)
        })?;
        matches.count_missing(&target)?
    };
    let figures = stats.figures(missing);
    matches.meter.keep(figures.iter().map(|(.., text)| ENTRY_BYTES + text.len()).sum())?;
    Ok(figures)
}
