//! What a query has found, before a front end words it.

use std::io::{self, Write};
use std::sync::Arc;

use super::packed::{Fields, Items};
use super::problem::ProblemCounts;
use super::query::Warning;
use super::schema::{Field, Schema};
use super::stats::Figure;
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
    /// A field has no figures if no match has a value in it.
    pub(crate) stats: Option<Vec<(String, Vec<Figure>)>>,
    /// If this is not empty, it replaces `hits`.
    pub(crate) grouped: Vec<GroupedField>,
    pub(crate) next_cursor: Option<String>,
    pub(crate) problems: ProblemCounts,
    pub(crate) warnings: Vec<Warning>,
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
    /// The type of each of `fields`.
    pub(crate) scalars: Vec<Scalar>,
    pub(crate) dates: Vec<(String, RangeCounts)>,
    pub(crate) ranges: Vec<(String, RangeCounts)>,
}

#[derive(Debug)]
pub(crate) struct RangeCounts {
    /// Each step is labelled with its lower bound.
    pub(crate) counts: ValueCounts,
    /// `gap`, `start` and `end`, followed by the counts that the option `other` requests.
    pub(crate) figures: Vec<Figure>,
}

#[derive(Debug)]
pub(crate) struct GroupedField {
    pub(crate) name: String,
    pub(crate) scalar: Scalar,
    pub(crate) group_count: Option<u64>,
    /// The number of hits that were skipped in each group.
    pub(crate) offset: usize,
    pub(crate) groups: Vec<Group>,
    /// In the simple format, this replaces `groups`.
    pub(crate) flat_hits: Option<Vec<Hit>>,
}

#[derive(Debug, Default)]
pub(crate) struct Group {
    /// `None` for the documents without a value.
    pub(crate) value: Option<String>,
    pub(crate) found: u64,
    pub(crate) max_score: f32,
    pub(crate) hits: Vec<Hit>,
}

/// `None` stands for the documents without a value.
pub(crate) type ValueCounts = Vec<(Option<String>, u64)>;

#[derive(Clone, Copy)]
pub(crate) struct StoredField<'a> {
    pub(crate) name: &'a str,
    pub(crate) scalar: Scalar,
    pub(crate) is_multi_valued: bool,
    values: &'a str,
}

impl<'a> StoredField<'a> {
    pub(crate) fn values(self) -> impl Iterator<Item = &'a str> {
        Items(self.values).map(|(_, value)| value)
    }

    /// Writes it as a member of a JSON object. Integers beyond `integer_max` become strings, as do infinite floats.
    pub(crate) fn write_json(&self, out: &mut dyn Write, integer_max: u64) -> io::Result<()> {
        serde_json::to_writer(&mut *out, self.name)?;
        out.write_all(if self.is_multi_valued { b":[" } else { b":" })?;
        separated(out, self.values(), |out, value| write_json_value(out, self.scalar, value, integer_max))?;
        out.write_all(if self.is_multi_valued { b"]" } else { b"" })
    }
}

pub(crate) fn write_json_value(out: &mut dyn Write, scalar: Scalar, value: &str, integer_max: u64) -> io::Result<()> {
    let is_string = match scalar {
        Scalar::Str | Scalar::Date => true,
        Scalar::Bool | Scalar::Int | Scalar::Json => false,
        Scalar::Long => !value.parse().is_ok_and(|integer: i64| integer.unsigned_abs() <= integer_max),
        Scalar::Float | Scalar::Double => value.ends_with(char::is_alphabetic),
    };
    if is_string { Ok(serde_json::to_writer(out, value)?) } else { out.write_all(value.as_bytes()) }
}

impl Answer {
    pub(crate) fn fields<'a>(&'a self, hit: &'a Hit) -> impl Iterator<Item = StoredField<'a>> {
        Fields(&hit.stored).map(|(name, Items(values))| {
            let field = self.schema.field(name);
            let is_multi_valued = field.is_none_or(|field| field.is_multi_valued);
            StoredField { name, scalar: field.map_or(Scalar::Str, Field::scalar), is_multi_valued, values }
        })
    }
}

/// Writes items with commas between them.
pub(crate) fn separated<T>(
    out: &mut dyn Write,
    items: impl IntoIterator<Item = T>,
    mut write: impl FnMut(&mut dyn Write, T) -> io::Result<()>,
) -> io::Result<()> {
    items.into_iter().enumerate().try_for_each(|(at, item)| {
        out.write_all(if at > 0 { b"," } else { b"" })?;
        write(out, item)
    })
}
