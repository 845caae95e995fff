//! Collects the warnings and field names of a request, and suggests replacements for unknown fields.

use std::collections::{BTreeMap, BTreeSet};

use strsim::{normalized_damerau_levenshtein as similarity, osa_distance};

use super::mistakes::Warning;
use crate::search::solr::error::{QueryError, excerpt};
use crate::search::solr::request::SolrRequest;
use crate::search::solr::schema::Schema;

const WARNINGS_MAX: usize = 10;
/// Longer names are not compared, because the cost is quadratic.
pub(crate) const SUGGESTED_NAME_BYTES_MAX: usize = 128;
const SIMILARITY_MIN: f64 = 0.6;
const BUILT_IN_PREFIX: &str = "_yz_";
const BUILT_IN_ALIASES: [(&str, &str); 5] =
    [("key", "_yz_rk"), ("id", "_yz_rk"), ("bucket", "_yz_rb"), ("type", "_yz_rt"), ("bucket_type", "_yz_rt")];

/// How a request uses a field, from the least to the most demanding use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    Returned,
    Searched,
    Sorted,
}

#[derive(Default)]
pub(crate) struct Review {
    pub(crate) warnings: Vec<Warning>,
    is_strict: bool,
    pub(crate) fields: BTreeMap<String, Usage>,
}

impl Review {
    /// Starts with the fields that the request names outside its queries.
    pub(super) fn new(schema: &Schema, request: &SolrRequest) -> Self {
        let mut review = Self { is_strict: request.dialect.is_strict(), ..Self::default() };
        for name in request.fields.patterns.iter().filter(|name| !name.contains(['*', '?'])) {
            review.add_field(schema, name, Usage::Returned);
        }
        for facet in request.facets.iter().flat_map(|facets| &facets.fields) {
            review.add_field(schema, &facet.name, Usage::Searched);
        }
        // Sorting by a function is refused with its own message.
        if !request.sort.contains(['(', '{']) {
            let names = request.sort.split(',').filter_map(|key| key.split_whitespace().next());
            names.filter(|name| *name != "score").for_each(|name| review.add_field(schema, name, Usage::Sorted));
        }
        review
    }

    fn is_full(&self) -> bool {
        self.warnings.len() == WARNINGS_MAX
    }

    pub(super) fn warn(&mut self, warning: Warning) {
        if !self.is_full() && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Whether it would change the response if the index lacked this field.
    pub(crate) fn needs_lookup(&self, schema: &Schema, name: &str) -> bool {
        !self.is_full() || (self.is_strict && schema.field(name).is_none_or(|field| !field.is_indexed))
    }

    /// Refuses a strict request with a mistake, and warns about any other.
    pub(crate) fn report(&mut self, mistake: Warning) -> Result<(), QueryError> {
        if self.is_strict {
            return Err(mistake.refusal());
        }
        self.warn(mistake);
        Ok(())
    }

    /// Records a field that must be looked up in the index.
    pub(super) fn add_field(&mut self, schema: &Schema, name: &str, usage: Usage) {
        let is_known = schema.field(name).is_some_and(|field| {
            // The index has no terms for these fields, even if objects have them.
            let is_only_stored = field.is_stored && !field.is_indexed && usage == Usage::Returned;
            is_only_stored
                || schema.searchable(name).is_err()
                || (field.is_indexed && name.starts_with(BUILT_IN_PREFIX))
        });
        if !is_known {
            self.fields.entry(name.into()).and_modify(|known| *known = usage.max(*known)).or_insert(usage);
        }
    }

    /// Reports a field that has no terms in the index. If the schema indexes the field, the result is correct,
    /// so that is only a warning.
    pub(crate) fn report_unknown(
        &mut self,
        schema: &Schema,
        (name, usage): (&str, Usage),
        is_of_document: bool,
        indexed: &BTreeSet<String>,
    ) -> Result<(), QueryError> {
        let shown = excerpt(name);
        let (mut message, is_error) = match schema.field(name) {
            _ if is_of_document => (format!("no indexed map has a value named '{shown}'"), false),
            None => (format!("undefined field {shown}"), usage >= Usage::Searched),
            Some(field) if field.is_indexed => (format!("no indexed object has the field '{shown}'"), false),
            Some(_) => (format!("the field '{shown}' is not indexed"), usage == Usage::Sorted),
        };
        let is_indexed = |name: &str| schema.field(name).is_some_and(|field| field.is_indexed);
        let candidates = indexed.iter().map(String::as_str).filter(|known| !known.starts_with(BUILT_IN_PREFIX));
        let prefix = format!("{name}.");
        let nested = indexed.iter().find(|known| known.starts_with(&prefix));
        if let Some(nested) = nested {
            message += &format!(": name a nested field as '{shown}.FIELD', such as '{}'", excerpt(nested));
        } else if let Some(nearest) = nearest(name, candidates) {
            message += &format!(": did you mean '{}'?", excerpt(nearest));
        } else if name.ends_with("_map") {
            message += &format!(": name a nested field as '{shown}.FIELD'");
        } else if !is_of_document
            && !is_indexed(name)
            && ["_s", "_i"].iter().all(|suffix| is_indexed(&format!("{name}{suffix}")))
        {
            message += &format!(
                ": the schema requires a type suffix in the object's field name, such as '{shown}_s' for a string or \
                 '{shown}_i' for an integer"
            );
        }
        if is_error {
            return Err(QueryError(message));
        }
        let warning = Warning { code: "unknown_field", message };
        if !is_indexed(name) && (!is_of_document || nested.is_some()) {
            return self.report(warning);
        }
        self.warn(warning);
        Ok(())
    }
}

/// The last component of a field's path, with and without its type suffix.
fn short_forms(name: &str) -> [&str; 2] {
    let last = name.rsplit('.').next().unwrap_or(name);
    [last, last.rsplit_once('_').map_or(last, |(stem, _)| stem)]
}

/// Compares names without their type suffixes first. Otherwise, all fields of one type would look alike.
fn nearest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > SUGGESTED_NAME_BYTES_MAX {
        return None;
    }
    let name = name.to_lowercase();
    let score = |candidate: &str| {
        let candidate = candidate.to_lowercase();
        let (whole, [_, stem]) = (similarity(&name, &candidate), short_forms(&candidate));
        let of_typo = if osa_distance(&name, &candidate) <= 1 { whole } else { 0.0 };
        (short_forms(&name).into_iter().map(|form| similarity(form, stem)).fold(of_typo, f64::max), whole)
    };
    let bare = name.trim_start_matches(BUILT_IN_PREFIX).trim_start_matches(['_', '$']);
    let aliases =
        BUILT_IN_ALIASES.into_iter().filter(|(alias, _)| *alias == bare).map(|(_, field)| ((1.0, 0.0), field));
    let scored = candidates.map(|candidate| (score(candidate), candidate)).chain(aliases);
    let best = scored.max_by(|(a, _), (b, _)| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
    best.filter(|((score, _), _)| *score >= SIMILARITY_MIN).map(|(_, candidate)| candidate)
}
