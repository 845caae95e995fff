//! A query after parsing and analysis. It speaks only of terms.

use std::ops::Bound;
use std::sync::Arc;

use crate::search::solr::error::QueryError;
use crate::search::solr::schema::{Field, Schema};
use crate::search::solr::value::Scalar;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Query {
    All,
    Nothing,
    Field(Target, Condition),
    /// Optional clauses select only if none is required. Forbidden ones alone find nothing.
    Clauses(Vec<(Occur, Query)>),
    Boost(Box<Query>, f32),
}

impl Query {
    /// Whether any list of clauses has only forbidden ones, and so matches nothing.
    pub(super) fn has_negative_group(&self) -> bool {
        match self {
            Self::Boost(query, _) => query.has_negative_group(),
            Self::Clauses(clauses) => {
                clauses.iter().all(|(occur, _)| *occur == Occur::Forbidden)
                    || clauses.iter().any(|(_, query)| query.has_negative_group())
            }
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occur {
    Required,
    Optional,
    Forbidden,
}

/// A field, with the parts of a document that have its terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) name: Arc<str>,
    pub(crate) scalar: Scalar,
    pub(crate) is_text: bool,
    pub(crate) is_sortable: bool,
}

impl Target {
    pub(crate) fn named(schema: &Schema, name: &str) -> Result<Self, QueryError> {
        schema.searchable(name).map(|field| Self::new(name, field))
    }

    pub(super) fn new(name: &str, field: &Field) -> Self {
        Self {
            name: name.into(),
            scalar: field.scalar(),
            is_text: field.text().is_some(),
            is_sortable: field.is_sortable(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Term(String),
    /// At least two slots, which may be `slop` moves from their positions.
    Phrase {
        slots: Vec<Slot>,
        slop: u32,
    },
    Range(Bound<String>, Bound<String>),
    Prefix(String),
    /// An expression for the whole term, in the syntax of the crate `regex`.
    Pattern(String),
    /// One or two edits.
    Fuzzy {
        term: String,
        edits: u8,
    },
}

impl Condition {
    pub(crate) const EXISTS: Self = Self::Range(Bound::Unbounded, Bound::Unbounded);
}

/// A position in a phrase, with the terms that may be there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) position: usize,
    pub(crate) terms: Vec<String>,
}
