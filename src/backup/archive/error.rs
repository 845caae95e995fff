//! Why work on an archive fails.

use crate::backup::dump::DumpError;
use crate::support::receipt::StoreError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    /// The storage of the archive has failed. Another attempt may succeed.
    #[error("{0}")]
    Storage(String),
    /// The archive has nothing to restore so far.
    #[error("the archive {0} has no complete base: check the URL, or wait for the first base of its server")]
    Empty(String),
    #[error("the piece {url} {fault}")]
    Piece { url: String, fault: String },
    #[error("{0}")]
    Refused(String),
    /// A standby cannot go on. A forced promotion makes the advice useless.
    #[error("{reason}: {advice}")]
    Stuck { reason: String, advice: &'static str },
    #[error(transparent)]
    Dump(#[from] DumpError),
    #[error(transparent)]
    Store(#[from] StoreError),
}
