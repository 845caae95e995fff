//! A schema as it is used.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use crate::search::solr::analysis::Analyzer;
use crate::search::solr::error::{QueryError, excerpt};
use crate::search::solr::value::Scalar;
use crate::support::sorting::DynSort;

#[derive(Debug, Default)]
pub(crate) struct Schema {
    pub(super) named: HashMap<String, Field>,
    /// The longest pattern comes first.
    pub(super) dynamic: Vec<(String, Field)>,
    pub(super) copies: Vec<CopyField>,
    /// The fields that each document must have, with their defaults.
    pub(in crate::search::solr) required: Vec<(String, Option<String>)>,
    pub(in crate::search::solr) default_field: Option<String>,
    /// Whether the default operator is `AND`.
    pub(in crate::search::solr) requires_all: bool,
}

#[derive(Debug)]
pub(in crate::search::solr) struct Field {
    pub(in crate::search::solr) kind: Arc<Kind>,
    pub(in crate::search::solr) is_indexed: bool,
    pub(in crate::search::solr) is_stored: bool,
    pub(in crate::search::solr) is_multi_valued: bool,
    pub(in crate::search::solr) sorts_missing_first: bool,
    pub(in crate::search::solr) sorts_missing_last: bool,
}

#[derive(Debug)]
pub(in crate::search::solr) enum Kind {
    Scalar(Scalar),
    /// A string that is converted to lowercase.
    Uuid,
    Text(Box<Text>),
    /// `lat,lon`. With a suffix, its halves go to fields of their own.
    Place {
        suffix: Option<String>,
    },
    /// It needs this class, which is not implemented. Its values are only stored.
    Unsupported(String),
}

#[derive(Debug)]
pub(in crate::search::solr) struct Text {
    pub(in crate::search::solr) index: Analyzer,
    pub(in crate::search::solr) query: Analyzer,
    /// For patterns and bounds.
    pub(in crate::search::solr) multi_term: Analyzer,
    /// The positions between two values.
    pub(in crate::search::solr) gap: usize,
    /// Whether the tokens of a word in a query are a phrase.
    pub(in crate::search::solr) makes_phrases: bool,
}

#[derive(Debug)]
pub(super) struct CopyField {
    pub(super) source: String,
    pub(super) destination: String,
    pub(super) characters_max: usize,
}

impl Schema {
    pub(in crate::search::solr) fn field(&self, name: &str) -> Option<&Field> {
        // The default schema's `random_*` is longer than these suffixes, and would make such map fields unsearchable.
        let hides_map_field = |field: &Field| {
            matches!(&*field.kind, Kind::Unsupported(class) if class.contains("RandomSortField"))
                && ["_flag", "_set"].iter().any(|suffix| name.ends_with(suffix))
        };
        let by_pattern =
            || self.dynamic.iter().find(|(pattern, field)| starred(pattern, name).is_some() && !hides_map_field(field));
        self.named.get(name).or_else(|| by_pattern().map(|(_, field)| field))
    }

    /// A field that a request wants the terms of.
    pub(in crate::search::solr) fn searchable(&self, name: &str) -> Result<&Field, QueryError> {
        let field = self.field(name).ok_or_else(|| QueryError(format!("undefined field {}", excerpt(name))))?;
        match &*field.kind {
            Kind::Place { .. } => {
                Err(QueryError::unsupported(format_args!("spatial search on the field {}", excerpt(name))))
            }
            Kind::Unsupported(class) => {
                Err(QueryError::unsupported(format_args!("the field {} needs {class}, which", excerpt(name))))
            }
            _ => Ok(field),
        }
    }

    /// Describes the named, indexed fields that cannot be searched because they need an unsupported class.
    pub(crate) fn unsupported_fields(&self) -> Option<String> {
        const LISTED_MAX: usize = 20;
        let mut fields = Vec::from_iter(self.named.iter().filter_map(|(name, field)| match &*field.kind {
            Kind::Unsupported(class) if field.is_indexed => Some(format!("{} needs {class}", excerpt(name))),
            _ => None,
        }));
        fields.dyn_sort();
        if fields.len() > LISTED_MAX {
            let omitted = fields.split_off(LISTED_MAX).len();
            fields.push(format!("and {omitted} more"));
        }
        (!fields.is_empty()).then(|| fields.join("; "))
    }

    /// The other fields that get a value of this one, each with its part of the value.
    pub(in crate::search::solr) fn copies<'a>(
        &'a self,
        name: &'a str,
        value: &'a str,
    ) -> impl Iterator<Item = (Cow<'a, str>, &'a str)> {
        self.copies.iter().filter_map(move |CopyField { source, destination, characters_max }| {
            let part = starred(source, name)?;
            let name =
                if destination.contains('*') { destination.replacen('*', part, 1).into() } else { destination.into() };
            Some((name, value.char_indices().nth(*characters_max).map_or(value, |(end, _)| &value[..end])))
        })
    }
}

/// If a name fits a pattern: the part for which the star at its beginning or end stands, or else the whole name.
fn starred<'a>(pattern: &str, name: &'a str) -> Option<&'a str> {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(suffix), _) => name.strip_suffix(suffix),
        (_, Some(prefix)) => name.strip_prefix(prefix),
        _ => (pattern == name).then_some(name),
    }
}

impl Field {
    /// A field that no schema declares, whose values are its terms.
    pub(in crate::search::solr) fn hidden(is_multi_valued: bool) -> Self {
        let kind = Arc::new(Kind::Scalar(Scalar::Str));
        Self {
            kind,
            is_indexed: true,
            is_stored: false,
            is_multi_valued,
            sorts_missing_first: false,
            sorts_missing_last: true,
        }
    }

    /// The type of its stored values and of its terms.
    pub(in crate::search::solr) fn scalar(&self) -> Scalar {
        if let Kind::Scalar(scalar) = *self.kind { scalar } else { Scalar::Str }
    }

    pub(in crate::search::solr) fn text(&self) -> Option<&Text> {
        if let Kind::Text(text) = &*self.kind { Some(text) } else { None }
    }

    /// The form of a document's value that is stored and indexed.
    pub(in crate::search::solr) fn canonical_value<'a>(&self, value: &'a str) -> Cow<'a, str> {
        match (&*self.kind, value) {
            (Kind::Uuid, "" | "NEW") => {
                uuid::Builder::from_random_bytes(fastrand::u128(..).to_le_bytes()).into_uuid().to_string().into()
            }
            (Kind::Uuid, _) => self.normalize(value).into(),
            _ => value.into(),
        }
    }

    /// Normalizes query text that is not tokenized, such as a pattern or a range bound.
    pub(in crate::search::solr) fn normalize(&self, value: &str) -> String {
        match &*self.kind {
            Kind::Text(text) => text.multi_term.normalize(value),
            Kind::Uuid => value.to_ascii_lowercase(),
            _ => value.into(),
        }
    }

    /// Whether a document has at most one term in it.
    pub(in crate::search::solr) fn is_sortable(&self) -> bool {
        !self.is_multi_valued && self.text().is_none_or(|text| text.index.gives_one_token())
    }
}
