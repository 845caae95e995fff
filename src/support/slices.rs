//! Shares parts of a buffer.

use bytes::{Buf, Bytes};

/// Returns `part` as a share of `whole`, or as a copy if it lies elsewhere. Unlike `Bytes::slice_ref`, this can be
/// inlined, which halves its instructions.
#[inline(always)]
pub(crate) fn share(whole: &Bytes, part: &[u8]) -> Bytes {
    let start = part.as_ptr().addr().wrapping_sub(whole.as_ptr().addr());
    if part.is_empty() || whole.len().checked_sub(start).is_none_or(|rest| rest < part.len()) {
        return Bytes::copy_from_slice(part);
    }
    let mut shared = whole.clone();
    shared.advance(start);
    shared.truncate(part.len());
    shared
}
