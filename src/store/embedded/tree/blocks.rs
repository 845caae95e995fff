//! The size of table blocks, and the index memory that follows from it.

/// The size of a block of rows before it is compressed, in bytes. A look-up reads one block.
pub(super) const BLOCK_SIZE_BYTES: u32 = 4096;
/// Keys up to this size add almost nothing to the indexes in memory.
pub(crate) const SHORT_KEY_BYTES_MAX: usize = 1024;

/// Estimates the memory that a key adds to the top-level index of its table. That index has the last key of each index
/// block, and an index block has the last key of each data block.
#[inline]
pub(crate) fn pinned_bytes(key_bytes: usize) -> usize {
    if key_bytes <= SHORT_KEY_BYTES_MAX {
        return 0;
    }
    key_bytes / (BLOCK_SIZE_BYTES as usize).div_ceil(key_bytes).pow(2)
}
