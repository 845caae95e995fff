//! The memory allocator of the program.
#![allow(unsafe_code)]

#[cfg(target_os = "linux")]
mod mapped;

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;

use libmimalloc_sys as mimalloc;

/// The alignment that `malloc` guarantees for blocks of at least this size.
const NATURAL_ALIGNMENT: usize = 16;

/// Mimalloc. Memory is often allocated on one thread and freed on another, for which the system's allocator needs three
/// times as long.
///
/// The crate `mimalloc` does the same, but always asks for an alignment. For most sizes that are not a power of two,
/// mimalloc then leaves its fast path. With that crate, a put spends 3,000 of its 26,000 instructions on allocation.
/// Here it spends 1,500.
///
/// On Linux, [very large](mapped) blocks come from the system.
pub struct Allocator;

/// The default of mimalloc's option `purge_delay`.
const PURGE_DELAY_DEFAULT_MS: c_long = 1000;
/// Its value while the server runs.
const PURGE_DELAY_SERVING_MS: c_long = 60_000;

/// The default of mimalloc's option `arena_reserve`.
#[cfg(target_os = "linux")]
const ARENA_RESERVE_DEFAULT_KIB: c_long = 1024 * 1024;

/// The system runs this before mimalloc's own constructor, which takes the first arena.
#[cfg(target_os = "linux")]
#[used]
#[unsafe(link_section = ".init_array.00099")]
static FIT_TO_CAP: unsafe extern "C" fn() = fit_to_cap;

/// Makes the addresses that the process holds follow the memory that it uses, if `ulimit -d` limits them. Otherwise a
/// process with half of its cap in use may find no more memory. Under a tight cap, this costs more system calls.
///
/// # Safety
/// No block may be in use.
#[cfg(target_os = "linux")]
unsafe extern "C" fn fit_to_cap() {
    const TIGHT_CAP_BYTES: u64 = 2 << 30;
    const ARENAS: u64 = 32;
    let Some(cap) = rlimit::Resource::DATA.get_soft().ok().filter(|&cap| cap != rlimit::INFINITY) else { return };
    let arena_kib = if cap <= TIGHT_CAP_BYTES { 0 } else { cap / ARENAS / 1024 };
    // SAFETY: the caller guarantees what `fit_to` needs. For the option, see `give_back_late`.
    unsafe {
        mapped::fit_to(cap);
        if mimalloc::mi_option_get(mimalloc::mi_option_arena_reserve) == ARENA_RESERVE_DEFAULT_KIB {
            let arena_kib = c_long::try_from(arena_kib).unwrap_or(c_long::MAX);
            mimalloc::mi_option_set(mimalloc::mi_option_arena_reserve, arena_kib.min(ARENA_RESERVE_DEFAULT_KIB));
        }
    }
}

/// Returns freed memory to the system after a minute, and not after a second. The store allocates and frees megabytes
/// all the time, and memory that was returned must be cleared when it is used again. Under a full load of puts, that
/// took a twentieth of the processor's time.
pub fn give_back_late() {
    // SAFETY: options may be read and set at any time. If the value is not the default, the user has set it
    // (`MIMALLOC_PURGE_DELAY`).
    unsafe {
        if mimalloc::mi_option_get(mimalloc::mi_option_purge_delay) == PURGE_DELAY_DEFAULT_MS {
            mimalloc::mi_option_set(mimalloc::mi_option_purge_delay, PURGE_DELAY_SERVING_MS);
        }
    }
}

/// Returns the memory that mimalloc has freed to the system now. This takes some milliseconds for 100 MB.
pub fn give_back() {
    // SAFETY: every thread may call this at any time.
    unsafe { mimalloc::mi_collect(true) }
}

fn is_natural(size: usize, align: usize) -> bool {
    align <= NATURAL_ALIGNMENT && align <= size
}

// SAFETY: the layout of a block decides whether it is mapped, and callers give the same layout back. A mapping is
// aligned to a page. Mimalloc allocates, moves and frees all other blocks. `mi_free` and `mi_realloc*` accept blocks from all of its
// `mi_*alloc*` functions, whatever their alignment. The functions without an alignment guarantee the same as C's
// `malloc`: the alignment of any type that fits into the block, up to 16 bytes on 64-bit systems. `is_natural` checks
// for this case, and `mi_realloc` keeps the guarantee. All of them return null when there is no memory, and none
// unwinds.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        if size <= mimalloc::MI_SMALL_SIZE_MAX && is_natural(size, align) {
            // SAFETY: the size is within this function's limit.
            return unsafe { mimalloc::mi_malloc_small(size).cast() };
        }
        #[cfg(target_os = "linux")]
        if mapped::takes(size, align) {
            return mapped::allocate(size);
        }
        // SAFETY: these functions accept any size, and any power of two as the alignment.
        unsafe {
            if is_natural(size, align) { mimalloc::mi_malloc(size) } else { mimalloc::mi_malloc_aligned(size, align) }
                .cast()
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        #[cfg(target_os = "linux")]
        if mapped::takes(size, align) {
            return mapped::allocate_zeroed(size);
        }
        // SAFETY: as above.
        unsafe {
            if is_natural(size, align) { mimalloc::mi_zalloc(size) } else { mimalloc::mi_zalloc_aligned(size, align) }
                .cast()
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, #[cfg_attr(not(target_os = "linux"), expect(unused))] layout: Layout) {
        #[cfg(target_os = "linux")]
        if mapped::takes(layout.size(), layout.align()) {
            // SAFETY: as below.
            return unsafe { mapped::free(block, layout.size()) };
        }
        // SAFETY: the caller guarantees that the block was allocated here and is not freed yet.
        unsafe { mimalloc::mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let align = layout.align();
        #[cfg(target_os = "linux")]
        match [layout.size(), new_size].map(|size| mapped::takes(size, align)) {
            [false, false] => {}
            // SAFETY: as in `dealloc`.
            [true, true] => return unsafe { mapped::resize(block, layout.size(), new_size) },
            // SAFETY: the caller guarantees that the new size makes a layout. Both blocks have the copied bytes.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(new_size, align));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
                    self.dealloc(block, layout);
                }
                return moved;
            },
        }
        // SAFETY: as in `dealloc`. If there is no memory for a new block, the old one stays valid.
        unsafe {
            if is_natural(new_size, align) {
                mimalloc::mi_realloc(block.cast(), new_size)
            } else {
                mimalloc::mi_realloc_aligned(block.cast(), new_size, align)
            }
            .cast()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn very_large_blocks_keep_what_they_hold_when_they_grow_and_shrink() {
        let mut block = vec![7_u8; 1 << 20];
        for size in [9 << 20, 40 << 20, 10 << 20, 1 << 20] {
            block.resize(size, 7);
            block.shrink_to_fit();
            assert!(block == vec![7; size] && vec![0_u8; size].iter().step_by(4096).all(|&byte| byte == 0));
        }
    }

    #[test]
    fn blocks_are_aligned_and_keep_what_they_hold_when_they_grow() {
        for align in [1, 2, 8, 16, 32, 4096] {
            for size in [1, 7, 8, 15, 16, 17, 24, 48, 100, 1023, 1100, 70_000] {
                let layout = Layout::from_size_align(size, align).unwrap();
                // SAFETY: the size of the layout is not zero, and the block is used only within it.
                unsafe {
                    let block = Allocator.alloc_zeroed(layout);
                    assert!(block.addr().is_multiple_of(align), "{size} bytes aligned to {align}");
                    assert!(std::slice::from_raw_parts(block, size).iter().all(|&byte| byte == 0));
                    block.write_bytes(7, size);
                    let grown = Allocator.realloc(block, layout, 3 * size);
                    assert!(grown.addr().is_multiple_of(align), "{size} bytes aligned to {align}, grown");
                    assert!(std::slice::from_raw_parts(grown, size).iter().all(|&byte| byte == 7));
                    Allocator.dealloc(grown, Layout::from_size_align(3 * size, align).unwrap());
                }
            }
        }
    }

    #[test]
    fn the_options_have_the_assumed_defaults() {
        // SAFETY: this only reads an option.
        let delay = unsafe { mimalloc::mi_option_get(mimalloc::mi_option_purge_delay) };
        assert!([PURGE_DELAY_DEFAULT_MS, PURGE_DELAY_SERVING_MS].contains(&delay), "{delay}");
        give_back_late();
        // SAFETY: this only reads an option.
        assert_eq!(unsafe { mimalloc::mi_option_get(mimalloc::mi_option_purge_delay) }, PURGE_DELAY_SERVING_MS);
        #[cfg(target_os = "linux")]
        {
            // SAFETY: the same.
            assert_eq!(
                unsafe { mimalloc::mi_option_get(mimalloc::mi_option_arena_reserve) },
                ARENA_RESERVE_DEFAULT_KIB
            );
        }
    }
}
