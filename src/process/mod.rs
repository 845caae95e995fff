//! Process-wide setup that needs unsafe code. It belongs to the binary, because the library forbids unsafe code.

pub(crate) mod allocator;
pub(crate) mod memory;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod pread;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) mod standalone;
