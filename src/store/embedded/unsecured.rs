//! An empty file that says that the store has no record of users and permissions. If damage takes rows, a repair can
//! still tell a server without security from one that has lost it. Without the file, it assumes the latter.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use super::row_key;
use super::tree::view::View;
use crate::store::SECURITY_RECORD;

pub(super) const NAME: &str = "UNSECURED";

pub(super) fn is_marked(dir: &Path) -> bool {
    dir.join(NAME).is_file()
}

/// Makes the file agree with the rows.
pub(super) fn update(dir: &Path, rows: &dyn View) {
    let updated = match rows.get(&row_key::record(SECURITY_RECORD).row) {
        Ok(None) if is_marked(dir) => Ok(()),
        Ok(None) => File::create(dir.join(NAME)).map(drop),
        _ => unmark(dir),
    };
    if let Err(error) = updated {
        tracing::warn!(%error, "the file {NAME} in the data directory cannot be updated");
    }
}

/// Marks a copy like its original. The rows must have been copied before.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if is_marked(from) { File::create(to.join(NAME)).map(drop) } else { Ok(()) }
}

/// Removes the file durably. This must come before the record is written.
pub(super) fn unmark(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(NAME)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        // An earlier call may have removed it, and failed to sync.
        _ => File::open(dir)?.sync_all(),
    }
}
