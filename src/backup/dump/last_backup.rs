//! The time of the last backup. It is that of an empty file, which can be made even if the store takes no writes.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::UNIX_EPOCH;

use crate::store::LAST_BACKUP_FILE;

/// Notes in a data directory that a backup is complete.
pub(crate) fn note_backup(data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(LAST_BACKUP_FILE);
    // The old file may belong to root, and then its time cannot be set.
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => File::create_new(path).map(drop),
    }
}

/// When the last backup was complete, in seconds since 1970.
pub(crate) fn last_backup_seconds(data_dir: &Path) -> Option<u64> {
    let modified = data_dir.join(LAST_BACKUP_FILE).metadata().ok()?.modified().ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
