//! The texts for puts with too much metadata. Riak has no such limits.

use crate::domain::datatype::limits::LimitError;

/// The text for a limit that a put exceeds.
pub(crate) fn metadata_limit(error: LimitError) -> String {
    match error {
        LimitError::Elements { max } => format!("an object is limited to {max} links, metadata and index entries"),
        LimitError::Names { max } => {
            format!(
                "the object's index entries are too large: their bucket, key and index names are limited to \
                 {max} bytes in total"
            )
        }
        LimitError::Member { .. } | LimitError::FieldName { .. } => error.to_string(),
    }
}
