//! The parts of replies that describe bucket types.

use serde::{Deserialize, Serialize};

/// A bucket type in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketTypeEntry {
    /// The name of the type.
    pub name: String,
    /// Whether the type is active.
    pub active: bool,
}

/// The state of a bucket type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketTypeState {
    /// Clients may use the type.
    Active,
    /// The type exists, but is not active.
    Ready,
    /// There is no such type.
    Undefined,
}
