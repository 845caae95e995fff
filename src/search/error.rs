//! Why a request of search fails, and why an index cannot be updated.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use super::index::IndexError;
use crate::domain::key::{BucketName, quoted};
use crate::domain::props::PropsError;
use crate::engine::EngineError;
use crate::support::receipt::StoreError;

#[derive(Debug, Error)]
pub(crate) enum SearchError {
    #[error("there is no such search index")]
    NoIndex,
    #[error("there is no schema {}", quoted(.0))]
    NoSchema(Bytes),
    #[error("an index name must be ASCII, must not contain control characters or '/', and must not be _dont_index_")]
    IndexName,
    #[error("a schema name must not be empty or contain '/'")]
    SchemaName,
    #[error("n_val must be a positive integer")]
    NVal,
    /// Riak would not store it.
    #[error("{0}")]
    BadSchema(String),
    /// No index can have it.
    #[error("{0}")]
    UnusableSchema(String),
    #[error("the search index cannot be deleted while buckets are attached to it")]
    Attached(Vec<BucketName>),
    /// The creation goes on.
    #[error("the index did not become ready within {} ms", .0.as_millis())]
    NotCreatedInTime(Duration),
    #[error("{0}")]
    Limit(String),
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Query(IndexError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl From<StoreError> for SearchError {
    fn from(error: StoreError) -> Self {
        Self::Engine(error.into())
    }
}

impl From<PropsError> for SearchError {
    fn from(error: PropsError) -> Self {
        Self::Engine(error.into())
    }
}

#[derive(Debug, Error)]
pub(super) enum UpdateError {
    /// The index must be built anew, for this reason.
    #[error("{0}")]
    Unusable(String),
    /// The index must be opened again.
    #[error("the index files cannot be used: {0}")]
    Files(io::Error),
    #[error("the disk is too full")]
    DiskFull,
    #[error("the index schema cannot be used: {0}")]
    Schema(SearchError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl From<io::Error> for UpdateError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Unusable("the index files are missing".to_owned()),
            _ => Self::Files(error),
        }
    }
}

impl From<IndexError> for UpdateError {
    fn from(error: IndexError) -> Self {
        match error {
            IndexError::Io(error) => error.into(),
            error => Self::Unusable(error.to_string()),
        }
    }
}

impl From<StoreError> for UpdateError {
    fn from(error: StoreError) -> Self {
        Self::Engine(error.into())
    }
}
