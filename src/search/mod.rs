//! Job: keep search indexes in step with their buckets, and run queries on them (`docs/internals/search-design.md`).
//! Knows: the engine, the domain, Solr's schemas and queries, tantivy.
//! Must not know: messages, connections, permissions, which store it is.

pub(crate) mod catalog;
mod documents;
mod error;
mod folder;
mod follower;
mod handle;
mod index;
mod indexer;
mod limits;
mod plan;
mod query;
pub(crate) mod solr;
mod status;
mod update;
mod watermark;
mod window;
mod writing;

pub(crate) use self::catalog::IndexInfo;
pub(crate) use self::error::SearchError;
pub(crate) use self::handle::{Search, SearchOptions};
pub(crate) use self::index::{IndexError, Keys};
pub(crate) use self::query::Output;
pub(crate) use self::solr::problem::{ObjectProblem, ProblemPage};
