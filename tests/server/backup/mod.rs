//! `ombak backup` and `ombak restore` with the embedded store.

mod failures;
mod format;
mod round_trip;

use tempfile::TempDir;

use crate::dumps::{embedded, restore, succeeded};
use crate::support::Server;

/// A server on a restored dump, after its directory.
#[track_caller]
fn restored(dump: &[u8]) -> (TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    succeeded(restore(embedded(&data), dump, &[]));
    (dir, Server::start_on(&data, &[]))
}
