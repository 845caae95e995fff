//! Job: say what Riak Search means, as pure functions: schemas, the documents of an object, queries and their answers.
//! Knows: the rules of Solr 4.10 and of Riak's extractors (`search.md`).
//! Must not know: how an index is kept, I/O, clocks, front ends.

mod analysis;
pub(crate) mod answer;
pub(crate) mod cursor;
mod date;
pub(crate) mod document;
mod error;
pub(crate) mod extract;
pub(crate) mod grouping;
pub(crate) mod local_params;
pub(crate) mod map_fields;
pub(crate) mod packed;
mod parameters;
pub(crate) mod problem;
pub(crate) mod query;
pub(crate) mod ranges;
pub(crate) mod request;
pub(crate) mod response;
mod schema;
pub(crate) mod sort;
pub(crate) mod stats;
pub(crate) mod usage;
pub(crate) mod value;
mod xml;

pub(crate) use self::answer::Answer;
pub(crate) use self::error::{BadDocument, QueryError};
pub(crate) use self::extract::{DataTypeExtractor, Documents};
pub(crate) use self::request::SolrRequest;
pub(crate) use self::schema::{Schema, check_schema, default_schema};

#[cfg(test)]
mod tests;
