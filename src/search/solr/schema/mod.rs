//! Schemas: which fields exist, and how their values are indexed.

mod check;
mod classes;
mod default;
mod fields;
mod parse;

pub(crate) use self::check::check_schema;
pub(crate) use self::default::default_schema;
pub(crate) use self::fields::Schema;
pub(super) use self::fields::{Field, Kind, Text};
