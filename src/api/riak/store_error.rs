//! Riak's words for the failures of a store.

use crate::engine::EngineError;
use crate::support::receipt::StoreError;

/// The text of a failure. If Riak has none for it, this is the store's own.
pub(crate) fn store_error(error: &StoreError) -> String {
    riak_text(error).unwrap_or_else(|| error.to_string())
}

/// The text of an error that ends a stream or a job.
pub(crate) fn stream_error(error: &EngineError) -> String {
    if let EngineError::Store(error) = error { store_error(error) } else { error.to_string() }
}

/// Riak's text for a failure, if it has one.
pub(crate) fn riak_text(error: &StoreError) -> Option<String> {
    Some(match error {
        StoreError::Unavailable { had: 0, .. } | StoreError::NotGranted => "all_nodes_down".into(),
        StoreError::Unavailable { wanted, had } => format!("{{insufficient_vnodes,{had},need,{wanted}}}"),
        StoreError::Unanswered { .. } => "timeout".into(),
        StoreError::Overloaded => "overload".into(),
        StoreError::TooLarge { size_bytes_max } => format!("{{too_large,{size_bytes_max}}}"),
        StoreError::Shortfall { quorum, wanted, had } => format!("{{{quorum}_val_unsatisfied,{wanted},{had}}}"),
        _ => return None,
    })
}
