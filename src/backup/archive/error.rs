//! Why work on an archive fails.

use super::problem::Obstacle;
use crate::backup::dump::DumpError;
use crate::engine::EngineError;
use crate::support::receipt::StoreError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    /// The storage of the archive has failed. Another attempt may succeed.
    #[error("{0}")]
    Storage(String),
    /// The archive has nothing to restore so far.
    #[error("the archive {0} has no complete base backup: check the URL, or wait for the server to upload one")]
    Empty(String),
    #[error("the file {url} {fault}")]
    Piece { url: String, fault: String },
    #[error("{0}")]
    Refused(String),
    /// Writes are missing until the primary uploads a new base backup.
    #[error("{0}")]
    Gap(String),
    #[error("the archive {url} has no history {id:016x}: see `ombak archive status`")]
    NoHistory { url: String, id: u64 },
    #[error("cannot use the backlog in the data directory: {0}")]
    Backlog(std::io::Error),
    #[error(transparent)]
    Obstacle(Obstacle),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Dump(#[from] DumpError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The jobs of a primary that can fail, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    Segment,
    Base,
    Handover,
    Poll,
    Survey,
    Retention,
}

impl ArchiveError {
    /// Whether waiting may help.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Storage(_) | Self::Empty(_) | Self::Gap(_))
    }
}

/// Adds a missing or damaged file to `faults`, and returns any other error.
pub(super) fn collect_fault<T>(
    result: Result<T, ArchiveError>,
    faults: &mut Vec<String>,
) -> Result<Option<T>, ArchiveError> {
    match result {
        Err(fault @ ArchiveError::Piece { .. }) => {
            faults.push(fault.to_string());
            Ok(None)
        }
        result => result.map(Some),
    }
}
