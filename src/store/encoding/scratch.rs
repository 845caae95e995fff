//! Buffers that a thread reuses between requests.

use std::cell::RefCell;
use std::mem;

/// A write needs one buffer for its log entry and up to two for its cell tree.
const KEPT_MAX: usize = 3;
const KEPT_BYTES_MAX: usize = 16 * 1024;

thread_local! {
    static KEPT: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Returns its buffer to the current thread when it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Scratch(pub(crate) Vec<u8>);

/// An empty buffer with at least this capacity.
#[inline(always)]
pub(crate) fn buffer(capacity: usize) -> Vec<u8> {
    let kept = KEPT.try_with(|kept| kept.borrow_mut().pop()).ok().flatten();
    kept.filter(|buffer| buffer.capacity() >= capacity).unwrap_or_else(|| Vec::with_capacity(capacity))
}

impl Drop for Scratch {
    #[inline]
    fn drop(&mut self) {
        // This fails only while the thread is ending.
        let _ = KEPT.try_with(|kept| {
            let mut kept = kept.borrow_mut();
            if kept.len() < KEPT_MAX && self.0.capacity() <= KEPT_BYTES_MAX {
                self.0.clear();
                kept.push(mem::take(&mut self.0));
            }
        });
    }
}
