//! The result of an export or import.

use serde::{Deserialize, Serialize};

/// Numbers of objects.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// Exported or imported.
    pub(crate) objects: u64,
    /// Skipped because they have expired.
    pub(crate) expired: u64,
    /// Skipped because their keys exist.
    pub(crate) existing: u64,
    /// Imported with a value in their deadline field that is no deadline.
    #[serde(default)]
    pub(crate) invalid_deadlines: u64,
}
