//! The program. It has only what needs unsafe code, and leaves the rest to the library.
#![deny(unsafe_code)]
// `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]

mod process;

use self::process::{allocator, memory};

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> std::process::ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    process::standalone::prepare();
    // The process also needs memory for requests, and the allocator cannot use every byte.
    ombak::internals::program::run(|store_memory_bytes| memory::keep_freed(store_memory_bytes / 4 * 5))
}
