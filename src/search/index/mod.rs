//! One index on tantivy. All calls block.
//!
//! Tantivy keeps segments, dictionaries and postings, and combines clauses. The conditions on a field, sorting and facets
//! are written here: Solr's fields are not known in advance (`layout`), and each query has limits (`meter`).

mod automata;
mod batch;
mod columns;
mod compile;
mod directory;
mod error;
mod facets;
mod files;
mod groups;
mod hits;
mod integrity;
mod layout;
mod leaf;
mod lengths;
mod markers;
mod matches;
mod merge;
mod meter;
mod phrase;
mod problems;
mod ranking;
mod review;
mod search;
mod skipping;
mod terms;
mod writer;

pub(crate) use self::batch::Batch;
pub(crate) use self::error::IndexError;
pub(crate) use self::files::Index;
pub(crate) use self::meter::Limits;
pub(crate) use self::search::Keys;
pub(crate) use self::writer::Writer;

#[cfg(test)]
mod tests;
