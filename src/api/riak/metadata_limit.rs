//! The texts for puts with too much metadata. Riak has no such limits.

use crate::domain::datatype::limits::LimitError;

/// The text for a limit that a put exceeds.
pub(crate) fn metadata_limit(error: LimitError) -> String {
    match error {
        LimitError::Elements { max } => format!("an object may have {max} links, metadata and index entries"),
        LimitError::Names { max } => {
            format!("the names of bucket, key and index may have {max} bytes in all, counted for each index entry")
        }
        LimitError::Member { .. } | LimitError::FieldName { .. } => error.to_string(),
    }
}
