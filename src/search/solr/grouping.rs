//! The `group` parameters.

use std::ops::Range;

use super::error::QueryError;
use super::parameters::{Parameters, invalid};

#[derive(Clone, Debug)]
pub(crate) struct Grouping {
    pub(crate) fields: Vec<String>,
    /// The order within a group. It defaults to the request's `sort`.
    pub(crate) sort: String,
    /// The hits to return from each group.
    pub(crate) page: Range<usize>,
    pub(crate) counts_groups: bool,
    pub(crate) format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// One list of hits for each group.
    Grouped,
    /// One list of hits for each field.
    Simple,
    /// The hits of the first field replace the ordinary result.
    Main,
}

impl Grouping {
    pub(super) fn parse(given: Parameters<'_>) -> Result<Self, QueryError> {
        let mut fields: Vec<String> = given.distinct("group.field").into_iter().map(Into::into).collect();
        if fields.is_empty() {
            return Err(QueryError("group=true requires group.field".into()));
        }
        let format = match given.get("group.format") {
            _ if given.flag("group.main")? => Format::Main,
            None | Some("grouped") => Format::Grouped,
            Some("simple") => Format::Simple,
            Some(other) => return Err(invalid("group.format", other)),
        };
        if format == Format::Main {
            fields.truncate(1);
        }
        let offset: usize = given.number("group.offset")?.unwrap_or(0);
        let limit: i64 = given.number("group.limit")?.unwrap_or(1);
        Ok(Self {
            fields,
            sort: given.get("group.sort").or(given.get("sort")).unwrap_or_default().into(),
            page: offset..offset.saturating_add(limit.try_into().unwrap_or(usize::MAX)),
            counts_groups: given.flag("group.ngroups")?,
            format,
        })
    }
}
