//! The server as a process: startup, shutdown, standard streams and resource limits.

mod broken_pipes;
mod lifecycle;
mod open_files;
#[cfg(target_os = "linux")]
mod socket_files;
#[cfg(target_os = "linux")]
mod stalls;
