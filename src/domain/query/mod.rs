//! Queries of maps by their fields, and the indexes that serve them (`docs/internals/documents-design.md#indexes`).

pub(crate) mod definition;
pub(crate) mod entries;
mod error;
pub(crate) mod plan;

pub(crate) use self::error::{QueryError, SKIPPED_MAX};
