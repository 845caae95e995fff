//! Checks the field names of a request against the fields that occur in the index.

use std::collections::BTreeSet;
use std::mem;

use tantivy::schema::IndexRecordOption;

use super::error::IndexError;
use super::files::{Index, View};
use super::markers::live_docs;
use super::meter::Meter;
use super::{layout, terms};
use crate::search::solr::query::{Parser, SUGGESTED_NAME_BYTES_MAX, Target, Usage, Warning};
use crate::search::solr::request::{Dialect, SolrRequest};
use crate::search::solr::value::Scalar;
use crate::support::sorting::DynSort;

/// Limits the time and memory for suggestions. Applies to text fields and other fields separately.
const NAME_LOOKUPS_MAX: usize = 1024;

/// How many values of a sort field are examined in each segment.
const SAMPLE_TERMS: u64 = 32;
const SAMPLE_TERM_BYTES: usize = 64;

impl Index {
    /// Refuses probable mistakes in a request or returns warnings about them, depending on its dialect.
    pub(super) fn review(&self, request: &SolrRequest, meter: &Meter) -> Result<Vec<Warning>, IndexError> {
        if request.dialect == Dialect::Solr {
            return Ok(Vec::new());
        }
        let (view, schema) = (&self.view(), self.schema());
        let (mut review, mut indexed) = (Parser::new(schema, request).review()?, BTreeSet::new());
        mem::take(&mut review.warnings).into_iter().try_for_each(|mistake| review.report(mistake))?;
        for (name, usage) in mem::take(&mut review.fields) {
            meter.check()?;
            if usage == Usage::Sorted
                && let Ok(target) = Target::named(schema, &name)
                && target.scalar == Scalar::Str
                && let Some(warning) = Warning::string_sort(&name, &sample(view, &target)?)
            {
                review.report(warning)?;
            }
            if !review.needs_lookup(schema, &name)
                || Target::named(schema, &name).map_or(Ok(false), |target| has_terms(view, &target))?
            {
                continue;
            }
            if indexed.is_empty() {
                indexed = field_names(view)?;
            }
            review.report_unknown(schema, (&name, usage), &indexed)?;
        }
        Ok(review.warnings)
    }
}

/// The terms of deleted documents count until their segment is merged.
fn has_terms(view: &View, target: &Target) -> Result<bool, IndexError> {
    let range = terms::with_prefix(&target.name, "");
    for segment in &view.segments {
        let index = segment.reader.inverted_index(layout::field_of(target))?;
        if index.terms().range().ge(&range.start).lt(&range.end).into_stream()?.advance() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The beginnings of some non-empty values of a field. They are evenly spaced, from the first to the last.
fn sample(view: &View, target: &Target) -> Result<Vec<String>, IndexError> {
    let (range, mut values, mut term) = (terms::with_prefix(&target.name, ""), Vec::new(), Vec::new());
    for segment in &view.segments {
        let index = segment.reader.inverted_index(layout::field_of(target))?;
        let terms = index.terms();
        let bounds = [terms.range().gt(&range.start), terms.range().ge(&range.end)].map(|after| {
            let mut stream = after.into_stream()?;
            Ok::<_, IndexError>(if stream.advance() { stream.term_ord() } else { terms.num_terms() as u64 })
        });
        let [first, end] = bounds;
        let first = first?;
        let count = end?.saturating_sub(first);
        let steps = count.min(SAMPLE_TERMS);
        for step in 0..steps {
            terms.ord_to_term(first + step * (count - 1) / (steps - 1).max(1), &mut term)?;
            let Some(info) = terms.get(&term)? else { continue };
            let postings = index.read_postings_from_terminfo(&info, IndexRecordOption::Basic)?;
            if live_docs(&segment.reader, postings).next().is_some() {
                let value = &term[range.start.len()..];
                values.push(String::from_utf8_lossy(&value[..value.len().min(SAMPLE_TERM_BYTES)]).into_owned());
            }
        }
    }
    values.dyn_sort();
    values.dedup();
    Ok(values)
}

/// Reads only the first term of each field, so the cost does not depend on the number of documents.
fn field_names(view: &View) -> Result<BTreeSet<String>, IndexError> {
    let mut names = BTreeSet::new();
    for field in [layout::TERMS, layout::WORDS] {
        let mut lookups = 0..NAME_LOOKUPS_MAX;
        for segment in &view.segments {
            let (index, mut start) = (segment.reader.inverted_index(field)?, Vec::new());
            for _ in lookups.by_ref() {
                let mut stream = index.terms().range().ge(&start).into_stream()?;
                let Some(name) = stream.next().and_then(|(term, _)| layout::field_name_of(term)) else { break };
                start = terms::with_prefix(name, "").end;
                if name.len() <= SUGGESTED_NAME_BYTES_MAX {
                    names.insert(name.to_owned());
                }
            }
        }
    }
    Ok(names)
}
