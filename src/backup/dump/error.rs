//! Why a backup or a restore fails.

use crate::domain::key::{ObjectName, quoted};
use crate::support::receipt::StoreError;

/// Why a backup or a restore fails.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DumpError {
    /// The dump is cut off, damaged, or of a later release.
    #[error("the dump cannot be read at byte {offset}: {reason}")]
    Unreadable {
        /// Where the dump ends, or where the part with the fault begins.
        offset: u64,
        /// The fault.
        reason: String,
    },
    /// The store is not fit for the work.
    #[error("{0}")]
    Refused(String),
    /// An object cannot be read or written.
    #[error("{object}: {cause}")]
    Object {
        /// The object, in words.
        object: String,
        /// What failed.
        cause: StoreError,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The thread that reads has panicked, or nobody takes what it reads.
    #[error("the operation was interrupted")]
    Ended,
}

/// A name as it is safe to show in a terminal.
pub(super) fn shown(name: &[u8]) -> String {
    quoted(name).escape_debug().to_string()
}

pub(crate) fn shown_object(name: &ObjectName) -> String {
    format!("the key \"{}\" in {}/{}", shown(&name.key), shown(&name.bucket.bucket_type), shown(&name.bucket.bucket))
}
