//! Limits on the links, user metadata and index entries of a plain object. They cost far more than their bytes.

use std::ops::Add;

use bytes::Bytes;

use super::content::Content;
use super::datatype::limits::{LimitError, UpdateLimits};
use super::key::ObjectName;

/// The number of elements that an object may have, unless updates of data types may have more.
pub(crate) const ELEMENTS_MAX_DEFAULT: usize = 250_000;
/// The bytes of an index entry's names that count once.
const SHORT_NAMES_BYTES_MAX: usize = 256;
/// How often each further byte counts. Few long rows fill a block of a table, so the table's index repeats them.
const LONG_NAMES_WEIGHT: usize = 8;

/// The bytes of a name in a store, which escapes zeros.
fn stored_bytes(name: &[u8]) -> usize {
    name.len() + memchr::memchr_iter(0, name).count()
}

/// The amount of metadata of one or more values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MetadataSize {
    /// The number of links, pairs of user metadata and index entries.
    pub(crate) elements: usize,
    /// The bytes of the names that the index entries repeat. Each is stored under type, bucket, index and key.
    pub(crate) names_bytes: usize,
}

impl MetadataSize {
    /// The size of a value's metadata, if it has these index entries.
    pub(crate) fn of<T>(name: &ObjectName, content: &Content, indexes: &[(Bytes, T)]) -> Self {
        let elements = content.links.len() + content.user_metadata.len() + indexes.len();
        if indexes.is_empty() {
            return Self { elements, names_bytes: 0 };
        }
        let name_bytes =
            stored_bytes(&name.bucket.bucket_type) + stored_bytes(&name.bucket.bucket) + stored_bytes(&name.key);
        let weighed = indexes.iter().map(|(index, _)| {
            let bytes = name_bytes + stored_bytes(index);
            bytes + bytes.saturating_sub(SHORT_NAMES_BYTES_MAX) * (LONG_NAMES_WEIGHT - 1)
        });
        Self { elements, names_bytes: weighed.fold(0, usize::saturating_add) }
    }
}

impl Add for MetadataSize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            elements: self.elements + other.elements,
            names_bytes: self.names_bytes.saturating_add(other.names_bytes),
        }
    }
}

/// The greatest [`MetadataSize`] of all values of an object together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetadataLimits {
    pub(crate) elements_max: usize,
    names_bytes_max: usize,
}

impl MetadataLimits {
    /// The limits that go with those on updates of data types.
    pub(crate) fn beside(updates: UpdateLimits) -> Self {
        Self {
            elements_max: updates.elements_max.max(ELEMENTS_MAX_DEFAULT),
            // Index entries take a store more memory than cells with the same names.
            names_bytes_max: updates.names_size_bytes_max / 2,
        }
    }

    /// # Errors
    /// When the size exceeds a limit.
    pub(crate) fn check(self, size: MetadataSize) -> Result<(), LimitError> {
        if size.elements > self.elements_max {
            return Err(LimitError::Elements { max: self.elements_max });
        }
        if size.names_bytes > self.names_bytes_max {
            return Err(LimitError::Names { max: self.names_bytes_max });
        }
        Ok(())
    }
}
