//! Which fields can be used for grouping, statistics and facets.

use super::error::{QueryError, excerpt};
use super::query::Target;
use super::schema::Schema;
use super::value::Scalar;

pub(crate) fn for_grouping(schema: &Schema, name: &str) -> Result<Target, QueryError> {
    require(schema, name, "group.field", "single-valued, untokenized", |target| target.is_sortable)
}

pub(crate) fn for_stats(schema: &Schema, name: &str) -> Result<Target, QueryError> {
    let is_suitable = |target: &Target| !target.is_text && target.scalar != Scalar::Bool;
    require(schema, name, "stats.field", "number, date or string", is_suitable)
}

pub(crate) fn for_ranges(schema: &Schema, name: &str, is_date_facet: bool) -> Result<Target, QueryError> {
    if is_date_facet {
        require(schema, name, "facet.date", "date", |target| target.scalar == Scalar::Date)
    } else {
        require(schema, name, "facet.range", "number or date", |target| target.scalar.is_numeric())
    }
}

/// Whether the stored values of a field are identical to its terms.
pub(crate) fn stores_terms(schema: &Schema, target: &Target) -> bool {
    !target.is_text && target.scalar == Scalar::Str && schema.field(&target.name).is_some_and(|field| field.is_stored)
}

fn require(
    schema: &Schema,
    name: &str,
    parameter: &str,
    kind: &str,
    is_suitable: fn(&Target) -> bool,
) -> Result<Target, QueryError> {
    let target = Target::named(schema, name)?;
    if schema.searchable(name)?.is_indexed && is_suitable(&target) {
        Ok(target)
    } else {
        Err(QueryError(format!("{parameter} requires an indexed {kind} field: {}", excerpt(name))))
    }
}
