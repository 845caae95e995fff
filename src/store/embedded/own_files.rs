//! The places in a data directory that the server may replace or delete. No backup may go there.

use std::path::{Component, Path, PathBuf};

use super::directory::{BACKLOG_DIR, LOG_DIR, REPAIRED_DIR, STAGING_DIR, TABLES_DIR};
use super::{identity, migrate, unsecured};
use crate::store::{CLOCK_FILE, LAST_BACKUP_FILE, SEARCH_DIR};

/// Each may also have `.new` after it.
const NAMES: [&str; 15] = [
    TABLES_DIR,
    LOG_DIR,
    BACKLOG_DIR,
    REPAIRED_DIR,
    STAGING_DIR,
    SEARCH_DIR,
    LAST_BACKUP_FILE,
    CLOCK_FILE,
    migrate::ENGINE_DIR,
    migrate::TRIAL_DIR,
    identity::NAME,
    unsecured::NAME,
    "FORMAT",
    "LOCK",
    "control.sock",
];

/// # Errors
/// The reason, if `path` is such a place of `data_dir`, or inside one. Neither needs to exist.
pub(crate) fn refuse(data_dir: &Path, path: &Path) -> Result<(), &'static str> {
    let path = resolved(path);
    let mut names = NAMES.into_iter().flat_map(|name| [name.to_owned(), format!("{name}.new")]);
    let is_own = names.any(|name| path.starts_with(resolved(&data_dir.join(name))));
    if is_own { Err("this path is reserved for the store's own files") } else { Ok(()) }
}

/// An absolute path without links and `..`.
fn resolved(path: &Path) -> PathBuf {
    let mut resolved = std::env::current_dir().unwrap_or_default();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    resolved
}
