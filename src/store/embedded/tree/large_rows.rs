//! Knows the large rows of a memtable. A scan that waits for memory keeps these alive, even after the memtable is gone. So it
//! asks for their size first, and begins only once it has the memory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::OnceLock;

use bytes::Bytes;
use parking_lot::Mutex;

/// A row is large if its value has more bytes than this.
const LARGE_BYTES: usize = 1024 * 1024;

/// The greatest size that each large row has had. Most memtables have none, and then take no lock.
#[derive(Default)]
pub(super) struct LargeRows(OnceLock<Mutex<BTreeMap<Bytes, usize>>>);

impl LargeRows {
    #[inline]
    pub(super) fn note(&self, key: &Bytes, value_bytes: usize) {
        if value_bytes > LARGE_BYTES {
            let mut rows = self.0.get_or_init(Mutex::default).lock();
            let size_bytes = rows.entry(key.clone()).or_default();
            *size_bytes = value_bytes.max(*size_bytes);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.get().is_none()
    }

    /// The size of those whose keys begin with a prefix, in bytes.
    pub(super) fn bytes_under(&self, prefix: &[u8]) -> usize {
        let Some(rows) = self.0.get() else { return 0 };
        let rows = rows.lock();
        let from = rows.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|(key, _)| key.starts_with(prefix)).map(|(_, size_bytes)| size_bytes).sum()
    }
}
