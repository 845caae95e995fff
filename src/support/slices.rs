//! Shares parts of a buffer.

use bytes::Bytes;

/// Returns `part` as a share of `whole`, or as a copy if it lies elsewhere.
#[inline]
pub(crate) fn share(whole: &Bytes, part: &[u8]) -> Bytes {
    if whole.as_ptr_range().contains(&part.as_ptr()) { whole.slice_ref(part) } else { Bytes::copy_from_slice(part) }
}
