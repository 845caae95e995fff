//! Checks the field names of a request against the fields that occur in the index.

use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

use tantivy::schema::{Field, IndexRecordOption};
use tantivy::{DocSet, SegmentReader};

use super::error::IndexError;
use super::files::{Segment, View};
use super::markers::{docs_with, is_in, live_docs};
use super::meter::Meter;
use super::{layout, terms};
use crate::domain::key::BucketName;
use crate::search::solr::QueryError;
use crate::search::solr::map_fields::{MARKS, PREFIX};
use crate::search::solr::query::{Names, Parser, SUGGESTED_NAME_BYTES_MAX, Target, Usage, Warning};
use crate::search::solr::request::{Dialect, SolrRequest};
use crate::search::solr::value::Scalar;
use crate::support::sorting::DynSort;

/// Limits the time and memory for suggestions. Applies to text fields and other fields separately.
const NAME_LOOKUPS_MAX: usize = 1024;

/// How many terms of a field are examined in a segment.
const SAMPLE_TERMS: u64 = 32;
const SAMPLE_DOCS: usize = 1024;
const SAMPLE_TERM_BYTES: usize = 64;

/// Refuses probable mistakes in a request or returns warnings about them, depending on its dialect.
pub(super) fn review(
    view: &View,
    names: Names<'_>,
    request: &SolrRequest,
    meter: &Meter,
) -> Result<Vec<Warning>, IndexError> {
    if request.dialect == Dialect::Solr {
        return Ok(Vec::new());
    }
    if request.words.is_some() && has_only_other_objects(view, request.bucket.as_ref(), meter)? {
        let scope = if request.bucket.is_some() { "bucket" } else { "index" };
        return Err(
            QueryError(format!("`words` searches only maps, but this {scope} has none: query a text field")).into()
        );
    }
    let schema = names.schema;
    let (mut review, mut indexed) = (Parser::new(names, request).review()?, BTreeSet::new());
    // This mistake comes first, because it explains others, such as a range of numbers on a register.
    let partial: Vec<_> = review
        .fields
        .iter()
        .filter(|(_, usage)| **usage > Usage::Returned)
        .filter_map(|(name, _)| names.partial_number(name))
        .collect();
    partial.into_iter().chain(mem::take(&mut review.warnings)).try_for_each(|mistake| review.report(mistake))?;
    for (name, usage) in mem::take(&mut review.fields) {
        meter.check()?;
        let in_document = names.document(&name).filter(|_| usage > Usage::Returned || names.reads_documents);
        if let Some(target) = in_document.as_ref().filter(|_| names.is_used(&name)) {
            match usage {
                Usage::Returned => names.check_returned(&name)?,
                Usage::Sorted if let Some(warning) = Warning::document_sort(&name, &sample(view, target)?) => {
                    review.report(warning)?;
                }
                _ => {}
            }
            continue;
        }
        let is_of_document = usage > Usage::Returned && in_document.is_some();
        if usage == Usage::Sorted
            && let Ok(target) = Target::named(schema, &name)
            && target.scalar == Scalar::Str
            && let Some(warning) = Warning::string_sort(&name, &sample(view, &target)?)
        {
            review.report(warning)?;
        }
        if !review.needs_lookup(schema, &name)
            || Target::named(schema, &name).map_or(Ok(false), |target| has_terms(view, &target, ""))?
        {
            continue;
        }
        if indexed.is_empty() {
            indexed = field_names(view, request.bucket.as_ref(), names.has_terms.is_some() && usage > Usage::Returned)?;
        }
        review.report_unknown(schema, (&name, usage), is_of_document, &indexed)?;
    }
    Ok(review.warnings)
}

/// Whether the bucket, or else the index, has objects but no maps.
fn has_only_other_objects(view: &View, bucket: Option<&BucketName>, meter: &Meter) -> Result<bool, IndexError> {
    let mut has_objects = false;
    for Segment { reader, markers, .. } in &view.segments {
        meter.check()?;
        let docs: Box<dyn Iterator<Item = _>> = match bucket {
            Some(bucket) => {
                let Some(docs) = docs_with(reader, &layout::bucket_term(bucket))? else { continue };
                Box::new(live_docs(reader, docs))
            }
            None => reader.doc_ids_alive(),
        };
        let mut objects = docs.filter(|doc| !markers.contains(*doc)).peekable();
        has_objects |= objects.peek().is_some();
        let index = reader.inverted_index(layout::TERMS)?;
        let Some(info) = index.terms().get(layout::term(MARKS, ""))? else { continue };
        let mut maps = index.read_postings_from_terminfo(&info, IndexRecordOption::Basic)?;
        if objects.any(|doc| maps.doc() <= doc && maps.seek(doc) == doc) {
            return Ok(false);
        }
    }
    Ok(has_objects)
}

/// The terms of deleted documents count until their segment is merged.
pub(super) fn has_terms(view: &View, target: &Target, prefix: &str) -> Result<bool, IndexError> {
    let range = terms::with_prefix(&target.name, prefix);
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
    let docs: u64 = view.segments.iter().map(|segment| u64::from(segment.reader.max_doc())).sum();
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
        // A small segment must not count as much as a large one.
        let share = 2 * SAMPLE_TERMS * u64::from(segment.reader.max_doc()) / docs.max(1);
        let steps = count.min(share.max(2));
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

/// Reads only the first terms of each field, so the cost does not depend on the number of documents.
fn field_names(view: &View, bucket: Option<&BucketName>, with_documents: bool) -> Result<BTreeSet<String>, IndexError> {
    let mut names = BTreeSet::new();
    for field in [layout::TERMS, layout::WORDS] {
        let mut lookups = 0..NAME_LOOKUPS_MAX;
        for segment in &view.segments {
            let (index, mut start) = (segment.reader.inverted_index(field)?, Vec::new());
            for _ in lookups.by_ref() {
                let mut stream = index.terms().range().ge(&start).into_stream()?;
                let Some(name) = stream.next().and_then(|(term, _)| layout::field_name_of(term)) else { break };
                let range = terms::with_prefix(name, "");
                start.clone_from(&range.end);
                if bucket.is_some() && !occurs_in(&segment.reader, bucket, field, range)? {
                    continue;
                }
                let name = name.strip_prefix(PREFIX).filter(|_| with_documents).unwrap_or(name);
                if name.len() <= SUGGESTED_NAME_BYTES_MAX && !name.starts_with(char::is_control) {
                    names.insert(name.to_owned());
                }
            }
        }
    }
    Ok(names)
}

/// Whether one of the first documents that have these terms is in the bucket.
fn occurs_in(
    reader: &SegmentReader,
    bucket: Option<&BucketName>,
    field: Field,
    range: Range<Vec<u8>>,
) -> Result<bool, IndexError> {
    let index = reader.inverted_index(field)?;
    let mut terms = index.terms().range().ge(range.start).lt(range.end).into_stream()?;
    for _ in 0..SAMPLE_TERMS {
        let Some((_, info)) = terms.next() else { break };
        let docs = live_docs(reader, index.read_postings_from_terminfo(info, IndexRecordOption::Basic)?);
        if docs.take(SAMPLE_DOCS).any(is_in(reader, bucket)?) {
            return Ok(true);
        }
    }
    Ok(false)
}
