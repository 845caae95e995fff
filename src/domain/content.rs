//! A plain value with its metadata, as one sibling of an object holds it.

use std::time::Duration;

use bytes::Bytes;

use super::index::{self, IndexEntry};

/// A plain value with its metadata. A tombstone is one too: an empty value that is marked as `deleted`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Content {
    pub value: Bytes,
    /// The media type, if the writer gave one.
    pub content_type: Option<Bytes>,
    /// The character set, if the writer gave one.
    pub charset: Option<Bytes>,
    /// The encoding, if the writer gave one. The server neither compresses nor expands values.
    pub content_encoding: Option<Bytes>,
    /// Links to other objects, as the writer gave them.
    pub links: Vec<Link>,
    /// Names and values of user metadata, as the writer gave them.
    pub user_metadata: Vec<(Bytes, Bytes)>,
    /// The entries of secondary indexes, as [`index::normalize`] returns them.
    pub indexes: Vec<(Bytes, Bytes)>,
    /// Whether the entries are unchecked. Buckets that are written once keep them as the writer gave them, and queries
    /// do not find the value.
    pub indexes_unchecked: bool,
    /// The time of the write on the server's wall clock, since 1970.
    pub modified: Duration,
    /// Whether this is a tombstone.
    pub deleted: bool,
    /// How much of the value was left out, in bytes. A store may leave out what only counts by its size: the old values that a
    /// write replaces.
    pub unread_bytes: usize,
}

/// A link to another object. The writer may leave out any part.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The bucket of the other object.
    pub bucket: Option<Bytes>,
    /// The key of the other object.
    pub key: Option<Bytes>,
    /// The link's tag.
    pub tag: Option<Bytes>,
}

impl Content {
    /// A tombstone that was written at this time.
    pub fn tombstone(modified: Duration) -> Self {
        Self { modified, deleted: true, ..Self::default() }
    }

    /// The size of the value, in bytes, whether it was read or not.
    pub fn value_bytes(&self) -> usize {
        self.value.len() + self.unread_bytes
    }

    /// The entries under which index queries find the value. A tombstone has none.
    pub fn index_entries(&self) -> impl Iterator<Item = IndexEntry> {
        let is_found = !self.deleted && !self.indexes_unchecked;
        index::entries(if is_found { &self.indexes } else { &[] })
    }
}
