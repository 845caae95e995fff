//! A row of a [memtable](super::memtable), with the versions that readers may still need.
//!
//! Most updates keep the size of a row, and overwrite its value in place. The replaced version gets the new allocation,
//! which is freed while it is still in the processor's cache. If the old allocation were freed instead, the allocator
//! would hand out uncached memory to all requests.

use std::mem;

use bytes::Bytes;
use parking_lot::RwLock;

use super::memtable::SequenceNumber;
use super::view::Borrowed;
use crate::support::receipt::watermark::LogPosition;

/// The memory for another version of a row, without its value, in bytes.
pub(super) const VERSION_OVERHEAD_BYTES: usize = 96;
/// A larger value is not overwritten in place, because each reader would have to copy it.
const IN_PLACE_BYTES_MAX: usize = 1024;

/// The state of a row after a change. Without a value, the row is deleted.
#[derive(Clone)]
pub(crate) struct Version {
    pub(super) sequence: SequenceNumber,
    /// The position of the write with which this version becomes durable.
    pub(crate) position: LogPosition,
    pub(crate) value: Option<Bytes>,
}

impl Version {
    pub(super) fn size_bytes(&self) -> usize {
        VERSION_OVERHEAD_BYTES + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// A row. Its key is next to its versions, since whoever compares the key usually reads a version next.
pub(super) struct Row {
    pub(super) key: Bytes,
    versions: RwLock<Versions>,
}

struct Versions {
    sequence: SequenceNumber,
    position: LogPosition,
    value: LastValue,
    /// The versions before the last one, the oldest first.
    earlier: Vec<Version>,
    /// Whether the row is in the ordered list. A [transient](super::transient) row leaves it.
    is_listed: bool,
}

enum LastValue {
    /// Readers share the value, if the row has one.
    Shared(Option<Bytes>),
    /// Readers copy the value.
    InPlace(Box<[u8]>),
}

impl LastValue {
    fn get(&self) -> Option<Borrowed<'_>> {
        match self {
            Self::Shared(value) => value.as_ref().map(Borrowed::from),
            Self::InPlace(value) => Some(value[..].into()),
        }
    }

    /// Returns the replaced value.
    fn replace(&mut self, value: Option<Bytes>) -> Option<Bytes> {
        let size_bytes = self.get().map(|own| own.len());
        let next = match (value, &mut *self) {
            (Some(value), Self::InPlace(own)) if value.len() == own.len() => {
                let mut swapped = Vec::from(value);
                swapped.swap_with_slice(own);
                return Some(swapped.into());
            }
            (Some(value), _) if Some(value.len()) == size_bytes && value.len() <= IN_PLACE_BYTES_MAX => {
                Self::InPlace(value[..].into())
            }
            (value, _) => Self::Shared(value),
        };
        match mem::replace(self, next) {
            Self::Shared(value) => value,
            Self::InPlace(value) => Some(value.into()),
        }
    }
}

impl Row {
    pub(super) fn new(key: Bytes, Version { sequence, position, value }: Version) -> Self {
        let versions =
            Versions { sequence, position, value: LastValue::Shared(value), earlier: Vec::new(), is_listed: true };
        Self { key, versions: RwLock::new(versions) }
    }

    /// The version of the row as of a sequence number.
    pub(super) fn at(&self, sequence: SequenceNumber) -> Option<Version> {
        self.read(sequence, |sequence, position, value| Version {
            sequence,
            position,
            value: value.map(Borrowed::to_bytes),
        })
    }

    /// Lends the parts of that version. A writer of the row waits meanwhile.
    #[inline]
    pub(super) fn read<T>(
        &self,
        sequence: SequenceNumber,
        read: impl FnOnce(SequenceNumber, LogPosition, Option<Borrowed<'_>>) -> T,
    ) -> Option<T> {
        let versions = self.versions.read();
        if versions.sequence <= sequence {
            return Some(read(versions.sequence, versions.position, versions.value.get()));
        }
        let version = versions.earlier.iter().rfind(|version| version.sequence <= sequence)?;
        Some(read(version.sequence, version.position, version.value.as_ref().map(Borrowed::from)))
    }

    pub(super) fn last_written(&self) -> SequenceNumber {
        self.versions.read().sequence
    }

    /// The number of the oldest version that is kept besides the last one.
    pub(super) fn first_replaced(&self) -> Option<SequenceNumber> {
        self.versions.read().earlier.first().map(|version| version.sequence)
    }

    /// Notes that the row has left the ordered list.
    pub(super) fn unlist(&self) {
        self.versions.write().is_listed = false;
    }

    /// Returns whether the row was live, and whether it must be added to the ordered list again.
    pub(super) fn write(&self, version: Version) -> (bool, bool) {
        let versions = &mut *self.versions.write();
        let before = Version {
            sequence: mem::replace(&mut versions.sequence, version.sequence),
            position: mem::replace(&mut versions.position, version.position),
            value: versions.value.replace(version.value),
        };
        let was_live = before.value.is_some();
        if versions.earlier.is_empty() {
            versions.earlier = vec![before];
        } else {
            versions.earlier.push(before);
        }
        (was_live, !mem::replace(&mut versions.is_listed, true))
    }

    /// Frees the versions that are visible only before `oldest`. Returns the freed bytes.
    pub(super) fn let_go(&self, oldest: SequenceNumber) -> usize {
        let Versions { sequence, earlier, .. } = &mut *self.versions.write();
        if *sequence <= oldest {
            return mem::take(earlier).iter().map(Version::size_bytes).sum();
        }
        let seen_from = earlier.iter().rposition(|version| version.sequence <= oldest).unwrap_or(0);
        earlier.drain(..seen_from).map(|version| version.size_bytes()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwriting_a_value_changes_neither_earlier_versions_nor_values_that_were_read() {
        let values = [Some("a"), Some("b"), Some("c"), Some("d"), Some("longer"), None, Some("e"), Some("f"), None];
        let mut versions = (0..).zip(values).map(|(number, value)| Version {
            sequence: SequenceNumber(number),
            position: LogPosition(number),
            value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        });
        let row = Row::new(Bytes::new(), versions.next().unwrap());
        let value_at = |number| row.at(SequenceNumber(number)).unwrap().value;
        let mut read = vec![value_at(0)];
        for version in versions {
            row.write(version);
            read.push(value_at(u64::MAX));
        }
        let expected = values.map(|value| value.map(Bytes::from));
        assert_eq!(read, expected);
        assert!((0..9).map(value_at).eq(expected));
    }
}
