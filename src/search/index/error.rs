//! Why an index cannot be read or written.

use std::io::{self, ErrorKind};

use tantivy::TantivyError;
use tantivy::directory::error::{LockError, OpenDirectoryError, OpenReadError, OpenWriteError};
use thiserror::Error;

use crate::search::solr::QueryError;

#[derive(Debug, Error)]
pub(crate) enum IndexError {
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(
        "the query needs more than {0} bytes of memory: ask for fewer rows, fields or values, or use fewer patterns"
    )]
    TooLarge(usize),
    #[error("the query timed out because the server is busy or the query is expensive: retry later, or simplify it")]
    TooSlow,
    /// Only a new build helps.
    #[error("the index is damaged: {0}")]
    Damaged(String),
    #[error("the index files use the format of another version of Ombak")]
    OtherFormat,
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for IndexError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::InvalidData | ErrorKind::UnexpectedEof => Self::Damaged(error.to_string()),
            _ => Self::Io(error),
        }
    }
}

impl From<TantivyError> for IndexError {
    fn from(error: TantivyError) -> Self {
        match &error {
            TantivyError::IoError(io_error)
            | TantivyError::LockFailure(LockError::IoError(io_error), _)
            | TantivyError::OpenDirectoryError(OpenDirectoryError::IoError { io_error, .. })
            | TantivyError::OpenReadError(OpenReadError::IoError { io_error, .. })
            | TantivyError::OpenWriteError(OpenWriteError::IoError { io_error, .. }) => copy(io_error).into(),
            TantivyError::LockFailure(..) | TantivyError::SystemError(_) | TantivyError::ErrorInThread(_) => {
                Self::Io(io::Error::other(error))
            }
            _ => Self::Damaged(error.to_string()),
        }
    }
}

pub(super) fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
