//! A file that is not as the store has left it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::damage::is_bad_file;

/// A file or directory, and what is wrong with it.
#[derive(Debug, Error)]
#[error("{} {kind}", path.display())]
pub(crate) struct FileFault {
    pub(crate) path: PathBuf,
    pub(crate) kind: FaultKind,
}

/// What is wrong with a file.
#[derive(Debug, Error)]
pub(crate) enum FaultKind {
    #[error("is missing")]
    Missing,
    #[error("is damaged or truncated")]
    Damaged,
    #[error("does not match the checksum in the file `current`: one of the two files is damaged")]
    Mismatched,
    #[error("is older than the other files in its directory")]
    Outdated,
    #[error("does not match the list of tables: it is from another copy or checkpoint")]
    Exchanged,
    #[error("does not belong in this directory")]
    Foreign,
    /// The file may be sound.
    #[error("cannot be read: {0}")]
    Inaccessible(io::Error),
}

impl FileFault {
    pub(crate) fn new(path: impl Into<PathBuf>, kind: FaultKind) -> Self {
        Self { path: path.into(), kind }
    }

    /// The fault behind a failed read. If a directory around the file is missing, the fault names that.
    pub(crate) fn of_read(path: &Path, error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::NotFound => {
                let missing = path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists());
                Self::new(missing.last().unwrap_or(path), FaultKind::Missing)
            }
            _ if is_bad_file(&error) => Self::new(path, FaultKind::Damaged),
            _ => Self::new(path, FaultKind::Inaccessible(error)),
        }
    }
}
