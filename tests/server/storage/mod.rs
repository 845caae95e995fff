//! Full disks, damaged files and maintenance of the data directory.

mod full_disk;
mod maintenance;
#[cfg(target_os = "linux")]
mod room;
