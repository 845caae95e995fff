//! Limits the memory that one input may take, and the memory that all inputs may leave behind.

use std::alloc::System;
use std::panic;
use std::sync::{Once, OnceLock};

use cap::Cap;

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);

/// The memory that every input may use, even a short one. An engine and a connection allocate some tables when they
/// start.
const TAKEN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The further memory that an input may use for each of its bytes. An empty message in a list has two bytes, but
/// becomes a whole struct.
const TAKEN_BYTES_PER_INPUT_BYTE_MAX: usize = 1024;
/// The memory that may stay allocated after all inputs, compared with the first one. For a million inputs, this is
/// eight bytes for each.
const LEFT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Runs one input. If it allocates too much, the allocation fails and the process ends.
///
/// # Panics
/// When the inputs so far have left too much memory behind.
pub fn bounded(input_bytes: usize, run: impl FnOnce()) {
    static LEFT_BY_FIRST: OnceLock<usize> = OnceLock::new();
    static TELLING: Once = Once::new();
    TELLING.call_once(tell_without_limit);
    let limit = HEAP.allocated() + TAKEN_BYTES_MAX + TAKEN_BYTES_PER_INPUT_BYTE_MAX * input_bytes;
    HEAP.set_limit(limit).expect("the limit lies above what is allocated");
    run();
    HEAP.set_limit(usize::MAX).expect("there is no limit above");
    let left = HEAP.allocated();
    let first = *LEFT_BY_FIRST.get_or_init(|| left);
    assert!(left <= first + LEFT_BYTES_MAX, "{left} bytes remain, {first} did after the first input");
}

/// The message and the backtrace of a panic need more memory than the limit allows.
fn tell_without_limit() {
    let tell = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        HEAP.set_limit(usize::MAX).expect("there is no limit above");
        tell(panic);
    }));
}
