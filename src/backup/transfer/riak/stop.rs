//! The errors that end a pass of an import.

use std::io;

use crate::engine::EngineError;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task::Panicked;
use crate::support::tls::TlsError;

/// The number of bucket types that a file of keys may name.
pub(super) const TYPES_MAX: usize = 1000;

/// Why a pass cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    #[error("cannot read from the source: {0}")]
    Source(String),
    #[error("cannot write the key list to a temporary file: {0}")]
    Spool(#[from] io::Error),
    #[error("the key list contains more than {TYPES_MAX} bucket types: check that each line starts with a bucket type")]
    TooManyTypes,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Panicked(#[from] Panicked),
}
