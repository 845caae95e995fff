//! Simulates power failures. A server runs, and a journal records all its changes to files. For many points of the
//! journal, the test makes a directory that a disk may have if the power fails there. A server starts on this
//! directory. It must show all writes that were acknowledged by then, and no write in part. It must also accept further
//! writes.
#![cfg(target_os = "linux")]

#[path = "../support/archives.rs"]
mod archives;
mod cleanup;
#[path = "../support/grpc_client.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod client;
mod disk;
#[path = "../support/dumps.rs"]
mod dumps;
mod failures;
mod journal;
#[path = "../support/load.rs"]
mod load;
mod maps;
mod points;
#[path = "../support/requests.rs"]
mod requests;
mod run;
mod strace;
mod stranded;
#[path = "../support/mod.rs"]
mod support;
mod transactions;
#[path = "../support/v1.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod v1;

use tempfile::TempDir;

/// The place for temporary directories. It is in memory if possible, since their content does not have to survive.
fn scratch() -> TempDir {
    // In a container, /dev/shm often has only 64 MiB.
    let has_space = |dir: &TempDir| rustix::fs::statvfs(dir.path()).is_ok_and(|fs| fs.f_bavail * fs.f_frsize > 1 << 30);
    tempfile::tempdir_in("/dev/shm").ok().filter(has_space).unwrap_or_else(|| tempfile::tempdir().unwrap())
}
