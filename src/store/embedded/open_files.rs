//! The store's share of the files that the process may have open. Connections must leave it to the store.

use rlimit::Resource;

/// Full files of the log that stay open to be used again. All writers wait while further files are deleted, so the
/// memtable is flushed when the log has grown by this many.
pub(super) const LOG_FILES_KEPT_MAX: usize = 32;
/// Files that are open for a while: one for each run in a merge, new tables, the newest files of the log, lists and
/// directories, and tables that are being read while others take their place in the cache.
const PASSING_FILES_MAX: u64 = 96;

/// The number of tables whose files stay open between reads.
pub(super) fn cached_tables_max() -> u64 {
    (Resource::NOFILE.get_soft().unwrap_or_default() / 8).clamp(16, 1024)
}

/// The most files that a store holds open, if it is opened under the current limit of the process.
pub(crate) fn open_files_max() -> u64 {
    cached_tables_max() + LOG_FILES_KEPT_MAX as u64 + PASSING_FILES_MAX
}
