//! The interface for reads of rows: of one row by its key, or of a range in order.

use std::ops::{Bound, ControlFlow, Deref};

use bytes::Bytes;

use crate::domain::key::prefix_end;
use crate::support::receipt::StoreError;
use crate::support::slices::share;

/// The rows of one moment.
pub(crate) trait View {
    /// The value of a row.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits the rows of a range in order, until the visitor breaks.
    fn scan(&self, range: Range, visit: &mut Visitor<'_>) -> Result<(), StoreError>;
}

pub(crate) type Visitor<'a> = dyn FnMut(Bytes, Bytes) -> Flow + 'a;

/// The key or the value of a row, or a part of them, as a scan lends it.
#[derive(Clone, Copy)]
pub(crate) struct Borrowed<'a> {
    bytes: &'a [u8],
    /// Memory around the bytes that can be shared, if there is any.
    owner: Option<&'a Bytes>,
}

impl<'a> Borrowed<'a> {
    /// Other bytes, which are usually a part of these.
    pub(crate) fn part(self, bytes: &'a [u8]) -> Self {
        Self { bytes, ..self }
    }

    pub(crate) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// The bytes for keeping. They are copied only if they cannot be shared.
    pub(crate) fn to_bytes(self) -> Bytes {
        self.owner.map_or_else(|| Bytes::copy_from_slice(self.bytes), |owner| share(owner, self.bytes))
    }
}

impl<'a> From<&'a Bytes> for Borrowed<'a> {
    fn from(owner: &'a Bytes) -> Self {
        Self { bytes: owner, owner: Some(owner) }
    }
}

impl<'a> From<&'a [u8]> for Borrowed<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self { bytes, owner: None }
    }
}

impl Deref for Borrowed<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes
    }
}

/// Whether a scan goes on, or why it has failed.
pub(crate) type Flow = Result<ControlFlow<()>, StoreError>;

/// A range of row keys.
#[derive(Clone)]
pub(crate) struct Range {
    pub(crate) start: Bound<Vec<u8>>,
    pub(crate) end: Bound<Vec<u8>>,
}

impl Range {
    /// All keys.
    pub(crate) fn all() -> Self {
        Self { start: Bound::Unbounded, end: Bound::Unbounded }
    }

    /// All keys that begin with the prefix.
    pub(crate) fn prefix(prefix: &[u8]) -> Self {
        let end = prefix_end(prefix).map_or(Bound::Unbounded, Bound::Excluded);
        Self { start: Bound::Included(prefix.to_vec()), end }
    }

    /// The part of the range after a key.
    pub(crate) fn after(self, key: &[u8]) -> Self {
        Self { start: Bound::Excluded(key.to_vec()), ..self }
    }

    /// Whether keys of the range may begin with the prefix.
    pub(crate) fn meets(&self, prefix: &[u8]) -> bool {
        let is_reached = bound_key(&self.end).is_none_or(|end| end >= prefix);
        is_reached && bound_key(&self.start).is_none_or(|start| start < prefix || start.starts_with(prefix))
    }

    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (self.start.as_ref().map(Vec::as_slice), self.end.as_ref().map(Vec::as_slice))
    }
}

/// The key of a bound, if it has one.
pub(crate) fn bound_key(bound: &Bound<Vec<u8>>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

/// Whether a key is before the end of a range.
pub(crate) fn is_before(key: &[u8], end: Bound<&[u8]>) -> bool {
    match end {
        Bound::Unbounded => true,
        Bound::Included(end) => key <= end,
        Bound::Excluded(end) => key < end,
    }
}
