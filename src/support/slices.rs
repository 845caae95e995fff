//! Shares parts of a buffer.

use std::ops::Range;

use bytes::{Buf, Bytes};

/// Returns `part` as a share of `whole`, or as a copy if it lies elsewhere.
#[inline]
pub(crate) fn share(whole: &Bytes, part: &[u8]) -> Bytes {
    if whole.as_ptr_range().contains(&part.as_ptr()) { whole.slice_ref(part) } else { Bytes::copy_from_slice(part) }
}

/// The position of `part`, which must lie within `whole`.
#[inline(always)]
pub(crate) fn range_in(whole: &[u8], part: &[u8]) -> Range<usize> {
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    start..start + part.len()
}

/// Like [`Bytes::slice`], but without changing the reference count.
#[inline(always)]
pub(crate) fn narrow(mut whole: Bytes, range: Range<usize>) -> Bytes {
    whole.advance(range.start);
    whole.truncate(range.len());
    whole
}
