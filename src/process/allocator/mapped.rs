//! Blocks that are mappings of their own. Mimalloc never gives up the addresses of its arenas, and `ulimit -d` counts
//! them. With very large blocks of changing sizes, they would soon be several times the memory in use. A mapping also
//! grows without a copy.

use std::ffi::c_void;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};
use std::time::Duration;
use std::{ptr, thread};

use libc::{MADV_HUGEPAGE, MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, MREMAP_MAYMOVE, PROT_READ, PROT_WRITE};

/// The bounds of the size from which blocks are mapped. The lower one includes the store's pieces of large
/// values: in mimalloc, a cache of them takes up to three times its size. From 80 KiB on, it takes 4 MiB for each size and thread.
const FROM_BYTES_MIN: usize = 64 * 1024;
const FROM_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The system allows four times as many.
const MAPPINGS_MAX: u64 = 16 * 1024;
const PAGE_BYTES_MIN: usize = 4096;
/// The [spares](Spares) of one class take at most this part of the cap, and all together less than 3 %.
const SPARES_PART: u64 = 256;
const SPARES_MAX: usize = 8;
const CLASSES: usize = (FROM_BYTES_MAX / FROM_BYTES_MIN).ilog2() as usize;
/// The largest request and the largest answer each have one more copy for a moment. If a cap has no room for both, the later
/// one waits for up to so many pauses, since a failure ends the process.
const PAUSES_MAX: usize = 500;
const PAUSE: Duration = Duration::from_millis(10);

static FROM_BYTES: AtomicUsize = AtomicUsize::new(FROM_BYTES_MAX);
static SPARES: Spares = Spares::new(0);

/// Maps as many blocks as a process with this cap can afford.
///
/// # Safety
/// No block may be in use for which this changes [`takes`].
pub(super) unsafe fn fit_to(cap_bytes: u64) {
    let from_bytes = usize::try_from(cap_bytes / MAPPINGS_MAX).unwrap_or(usize::MAX);
    FROM_BYTES.store(from_bytes.clamp(FROM_BYTES_MIN, FROM_BYTES_MAX), Ordering::Relaxed);
    SPARES.class_bytes_max.store(usize::try_from(cap_bytes / SPARES_PART).unwrap_or(usize::MAX), Ordering::Relaxed);
}

#[inline]
pub(super) fn takes(size: usize, align: usize) -> bool {
    size >= FROM_BYTES_MIN && size >= FROM_BYTES.load(Ordering::Relaxed) && align <= PAGE_BYTES_MIN
}

/// A block, or null.
#[cold]
pub(super) fn allocate(size: usize) -> *mut u8 {
    SPARES.take(size).unwrap_or_else(|| map(size))
}

/// A block of zeros, or null.
#[cold]
pub(super) fn allocate_zeroed(size: usize) -> *mut u8 {
    SPARES.take_zeroed(size).unwrap_or_else(|| map(size))
}

fn map(size: usize) -> *mut u8 {
    // SAFETY: a new private mapping touches no memory that is in use. The advice changes no content, and may fail.
    unsafe {
        let block = SPARES.give_way_to(|| {
            libc::mmap(ptr::null_mut(), size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
        });
        if !block.is_null() && size >= FROM_BYTES_MAX {
            libc::madvise(block.cast(), size, MADV_HUGEPAGE);
        }
        block
    }
}

/// # Safety
/// The block must be one of this module with this size, and must not be used afterwards.
#[cold]
pub(super) unsafe fn free(block: *mut u8, size: usize) {
    // SAFETY: the caller guarantees that this is a whole mapping.
    unsafe {
        if !SPARES.keep(block, size) {
            libc::munmap(block.cast(), size);
        }
    }
}

/// # Safety
/// The same, unless the result is null.
#[cold]
pub(super) unsafe fn resize(block: *mut u8, size: usize, new_size: usize) -> *mut u8 {
    // SAFETY: the caller guarantees it.
    SPARES.give_way_to(|| unsafe { remap(block, size, new_size) })
}

/// One attempt to [`resize`].
///
/// # Safety
/// As for [`free`], unless the result is `MAP_FAILED`.
unsafe fn remap(block: *mut u8, size: usize, new_size: usize) -> *mut c_void {
    if size.div_ceil(PAGE_BYTES_MIN) == new_size.div_ceil(PAGE_BYTES_MIN) {
        return block.cast();
    }
    // SAFETY: as in `free`.
    unsafe { libc::mremap(block.cast(), size, new_size, MREMAP_MAYMOVE) }
}

/// A few freed blocks, since each page of a new one costs a fault. Flushes and compactions take and free a block for each
/// piece of a large value.
struct Spares {
    /// A class has the sizes between two powers of two. Each block begins with its size.
    classes: [[AtomicPtr<u8>; SPARES_MAX]; CLASSES],
    class_bytes_max: AtomicUsize,
}

impl Spares {
    const fn new(class_bytes_max: usize) -> Self {
        let classes = [const { [const { AtomicPtr::new(ptr::null_mut()) }; SPARES_MAX] }; CLASSES];
        Self { classes, class_bytes_max: AtomicUsize::new(class_bytes_max) }
    }

    fn slots(&self, size: usize) -> impl Iterator<Item = &AtomicPtr<u8>> {
        let class = (size / FROM_BYTES_MIN).max(1).ilog2() as usize;
        let count = (self.class_bytes_max.load(Ordering::Relaxed) / (2 * FROM_BYTES_MIN)) >> class;
        self.classes.get(class).into_iter().flatten().take(count)
    }

    /// Returns whether there was room.
    ///
    /// # Safety
    /// As for [`free`].
    unsafe fn keep(&self, block: *mut u8, size: usize) -> bool {
        self.slots(size).any(|slot| {
            // SAFETY: the block is the caller's until a slot has it.
            unsafe { block.cast::<usize>().write_unaligned(size) };
            slot.compare_exchange(ptr::null_mut(), block, Ordering::Release, Ordering::Relaxed).is_ok()
        })
    }

    fn take(&self, size: usize) -> Option<*mut u8> {
        let (block, kept_size) = self.slots(size).find_map(empty)?;
        // SAFETY: the block is this thread's alone.
        unsafe {
            let fitted = remap(block, kept_size, size);
            if fitted == MAP_FAILED {
                libc::munmap(block.cast(), kept_size);
                return None;
            }
            Some(fitted.cast())
        }
    }

    /// Asks the system for a mapping. While that fails, this frees all spares and [waits](PAUSES_MAX). Returns the block, or null.
    fn give_way_to(&self, ask: impl Fn() -> *mut c_void) -> *mut u8 {
        self.give_way_with(ask, || thread::sleep(PAUSE))
    }

    fn give_way_with(&self, ask: impl Fn() -> *mut c_void, mut pause: impl FnMut()) -> *mut u8 {
        let (mut block, mut attempts) = (ask(), 0..=PAUSES_MAX);
        while block == MAP_FAILED
            && let Some(attempt) = attempts.next()
        {
            if attempt > 0 {
                pause();
            }
            for (spare, size) in self.classes.iter().flatten().filter_map(empty) {
                // SAFETY: as in `take`.
                unsafe { libc::munmap(spare.cast(), size) };
            }
            block = ask();
        }
        if block == MAP_FAILED { ptr::null_mut() } else { block.cast() }
    }

    fn take_zeroed(&self, size: usize) -> Option<*mut u8> {
        // SAFETY: the block has this size.
        self.take(size).inspect(|block| unsafe { block.write_bytes(0, size) })
    }
}

/// Takes the spare out of a slot, with its size.
fn empty(slot: &AtomicPtr<u8>) -> Option<(*mut u8, usize)> {
    let block = slot.swap(ptr::null_mut(), Ordering::Acquire);
    // SAFETY: the swap has given the block to this thread alone, and `keep` has written its size.
    (!block.is_null()).then(|| (block, unsafe { block.cast::<usize>().read_unaligned() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spares_are_few_and_give_way() {
        let spares = Spares::new(1 << 20);
        // SAFETY: each block is new.
        let kept = |size| (0..20).take_while(|_| unsafe { spares.keep(map(size), size) }).count();
        assert_eq!([64 << 10, 100 << 10, 300 << 10, 1 << 20, 100 << 20].map(kept), [8, 0, 2, 0, 0]);
        assert_eq!(std::iter::from_fn(|| spares.take(500 << 10)).count(), 2);
        assert!(spares.give_way_with(|| MAP_FAILED, || ()).is_null() && spares.take(64 << 10).is_none());
    }

    #[test]
    fn a_mapping_waits_for_room_unless_the_spares_make_it() {
        for (failures, wanted_pauses) in [(0, 0), (1, 0), (10, 9)] {
            let (asked, block, mut pauses) = (AtomicUsize::new(0), map(FROM_BYTES_MIN), 0);
            let ask = || if asked.fetch_add(1, Ordering::Relaxed) < failures { MAP_FAILED } else { block.cast() };
            assert_eq!((Spares::new(0).give_way_with(ask, || pauses += 1), pauses), (block, wanted_pauses));
        }
    }

    #[test]
    fn a_spare_has_one_owner_and_the_wanted_zeros() {
        let spares = Spares::new(usize::MAX);
        let work = |mark: u8| {
            let mut random = fastrand::Rng::with_seed(mark.into());
            for _ in 0..500 {
                let size = random.usize(FROM_BYTES_MIN..4 * FROM_BYTES_MIN);
                let block = spares.take_zeroed(size).unwrap_or_else(|| map(size));
                // SAFETY: the block has this size, and is not used once it is kept.
                unsafe {
                    assert!(std::slice::from_raw_parts(block, size) == vec![0; size]);
                    block.write_bytes(mark, size);
                    std::thread::yield_now();
                    assert!(std::slice::from_raw_parts(block, size) == vec![mark; size]);
                    spares.keep(block, size);
                }
            }
        };
        std::thread::scope(|scope| (1..=4).for_each(|mark| drop(scope.spawn(move || work(mark)))));
    }
}
