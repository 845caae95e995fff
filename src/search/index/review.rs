//! Checks the field names of a request against the fields that occur in the index.

use std::collections::BTreeSet;
use std::mem;

use super::error::IndexError;
use super::files::{Index, View};
use super::meter::Meter;
use super::{layout, terms};
use crate::search::solr::query::{Parser, SUGGESTED_NAME_BYTES_MAX, Target, Usage, Warning};
use crate::search::solr::request::{Dialect, Request};
use crate::search::solr::value::Scalar;

/// Limits the time and memory for suggestions. Applies to text fields and other fields separately.
const NAME_LOOKUPS_MAX: usize = 1024;

/// How many values of a sort field are examined in each segment.
const SAMPLE_TERMS: usize = 32;
const SAMPLE_TERM_BYTES: usize = 64;

impl Index {
    /// Returns warnings about probable mistakes in a request, if its dialect has warnings.
    pub(super) fn review(&self, request: &Request, meter: &Meter) -> Result<Vec<Warning>, IndexError> {
        if request.dialect == Dialect::Solr {
            return Ok(Vec::new());
        }
        let (view, schema) = (&self.view(), self.schema());
        let (mut review, mut indexed) = (Parser::new(schema, request).review()?, BTreeSet::new());
        for (name, usage) in mem::take(&mut review.fields) {
            meter.check()?;
            if usage == Usage::Sorted
                && let Ok(target) = Target::named(schema, &name)
                && target.scalar == Scalar::Str
                && let Some(warning) = Warning::string_sort(&name, &first_values(view, &target)?)
            {
                review.warn(warning);
            }
            if review.is_full() || Target::named(schema, &name).map_or(Ok(false), |target| has_terms(view, &target))? {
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

/// The beginnings of the first non-empty values of a field. Digits sort before letters.
fn first_values(view: &View, target: &Target) -> Result<Vec<String>, IndexError> {
    let (range, mut values) = (terms::with_prefix(&target.name, ""), Vec::new());
    for segment in &view.segments {
        let index = segment.reader.inverted_index(layout::field_of(target))?;
        let mut stream = index.terms().range().gt(&range.start).lt(&range.end).into_stream()?;
        for _ in 0..SAMPLE_TERMS {
            let Some((term, _)) = stream.next() else { break };
            let value = &term[range.start.len()..];
            values.push(String::from_utf8_lossy(&value[..value.len().min(SAMPLE_TERM_BYTES)]).into_owned());
        }
    }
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
