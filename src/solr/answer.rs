//! What a query has found, before a front end words it.

use std::sync::Arc;

use super::packed::{Fields, Items};
use super::schema::{Field, Schema};
use super::value::Scalar;
use crate::domain::key::ObjectName;

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) schema: Arc<Schema>,
    /// The number of all matching documents.
    pub(crate) found: u64,
    pub(crate) start: usize,
    /// `None` if the request needs no scores.
    pub(crate) max_score: Option<f32>,
    pub(crate) hits: Vec<Hit>,
    pub(crate) facets: Option<FacetCounts>,
}

#[derive(Debug)]
pub(crate) struct Hit {
    pub(crate) name: ObjectName,
    /// `None` unless `fl` lists it.
    pub(crate) score: Option<f32>,
    /// The stored [fields](Fields) that `fl` lists.
    pub(crate) stored: String,
}

#[derive(Debug, Default)]
pub(crate) struct FacetCounts {
    pub(crate) queries: Vec<(String, u64)>,
    pub(crate) fields: Vec<(String, ValueCounts)>,
}

/// `None` stands for the documents without a value.
pub(crate) type ValueCounts = Vec<(Option<String>, u64)>;

pub(crate) struct StoredField<'a> {
    pub(crate) name: &'a str,
    pub(crate) scalar: Scalar,
    pub(crate) is_multi_valued: bool,
    values: Items<'a>,
}

impl StoredField<'_> {
    pub(crate) fn values(&self) -> impl Iterator<Item = &str> {
        self.values.clone().map(|(_, value)| value)
    }
}

impl Answer {
    pub(crate) fn fields<'a>(&'a self, hit: &'a Hit) -> impl Iterator<Item = StoredField<'a>> {
        Fields(&hit.stored).map(|(name, values)| {
            let field = self.schema.field(name);
            let is_multi_valued = field.is_none_or(|field| field.is_multi_valued);
            StoredField { name, scalar: field.map_or(Scalar::Str, Field::scalar), is_multi_valued, values }
        })
    }
}
