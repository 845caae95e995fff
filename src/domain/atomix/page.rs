//! The data that a standby gets: the changes of a partition, or its keys with their digests, page by page.

use bytes::Bytes;

use super::{Digest, MapEntry, MapKey};

/// A change of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its number in the order of changes.
    pub position: u64,
    pub key: MapKey,
    /// The entry that was written.
    pub entry: MapEntry,
}

/// Bounds on one page.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// The most changes or keys.
    pub entries_max: usize,
    /// The most bytes of keys and values. The last change or key may exceed it.
    pub size_bytes_max: usize,
}

/// The changes of a partition after a position, as of one moment. Each key is there once, with its last change.
#[derive(Clone, Debug)]
pub(crate) struct ChangePage {
    pub(crate) changes: Vec<Change>,
    /// The position after which the next page begins.
    pub(crate) end: u64,
    /// Whether changes may follow. Then the page may even lack a change before its end: if the key was changed again.
    pub(crate) is_cut: bool,
}

impl ChangePage {
    /// `position` is that of the partition before the changes were read.
    pub(crate) fn new(changes: Vec<Change>, limits: PageLimits, position: u64) -> Self {
        let size_bytes =
            |Change { key, entry, .. }: &Change| key.key.len() + entry.value.as_ref().map_or(0, Bytes::len);
        let is_cut = changes.len() >= limits.entries_max
            || changes.iter().map(size_bytes).sum::<usize>() >= limits.size_bytes_max;
        let last = changes.last().map_or(0, |change| change.position);
        Self { changes, end: if is_cut { last } else { last.max(position) }, is_cut }
    }
}

impl Change {
    /// The key without its value.
    pub(crate) fn into_state(self) -> KeyState {
        KeyState { key: self.key, digest: self.entry.digest, removed: self.entry.value.is_none() }
    }

    /// The bytes of its names, its key and its value.
    pub(crate) fn size_bytes(&self) -> usize {
        self.key.size_bytes() + self.entry.value.as_ref().map_or(0, Bytes::len)
    }
}

/// Some keys of a partition with their digests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    pub keys: Vec<KeyState>,
    /// Where the next page begins. It is empty after the last page. Only the same store can read it.
    pub next: Bytes,
}

/// A key with the digest of its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub key: MapKey,
    /// Its entry's digest.
    pub digest: Digest,
    /// Whether it was removed.
    pub removed: bool,
}

impl KeyState {
    /// The size of the key in a page, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.key.size_bytes()
    }
}
