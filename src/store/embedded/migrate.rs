//! Migrates data directories of the formats 1 and 2. Their tables belong to the engine fjall, which has a journal of
//! its own. The tables themselves have the same format as ours, so they are only moved.
//!
//! Fjall changes its directory when it opens it, and replaces what it misses. So a migration is first tried on a copy.
//!
//! If a migration crashes, the next start continues it. The tables are moved in one rename. Before it, fjall's
//! directory has all data, and after it our tables have them. But until fjall's directory is removed, the tables may
//! not have the name of the commit log yet.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use fjall::{Database, KeyspaceCreateOptions, PersistMode};

use super::directory::{LOG_DIR, OpenError, TABLES_DIR, remove_dir};
use super::examine::examine;
use super::log;
use super::options::EmbeddedOptions;
use super::tree::file_fault::{FaultKind, FileFault};
use super::tree::table_files::TableFiles;
use super::tree::table_list::FILES_DIR;
use crate::domain::atomix::Partitions;

/// The directory of fjall in a data directory.
pub(super) const ENGINE_DIR: &str = "engine";
/// The copy of it on which a migration is tried.
pub(super) const TRIAL_DIR: &str = "engine.trial";
// The file with fjall's format, and its size in bytes.
const ENGINE_MARKER: &str = "version";
const ENGINE_MARKER_BYTES: u64 = 4;
/// Fjall's directories of tables: its own, and that of the rows.
const KEYSPACE_DIRS: [&str; 2] = ["keyspaces/0", "keyspaces/1"];
const JOURNAL_EXTENSION: &str = "jnl";
/// The interval between checks whether fjall has written its tables. It sends no notification.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The only key space.
const ROWS: &str = "rows";

/// Makes fjall write its journal to its tables, and moves them to our directory.
///
/// # Errors
/// When the directory is incomplete, when its maps have other `partitions`, or when fjall fails.
pub(super) fn migrate(
    options: &EmbeddedOptions,
    has_log: bool,
    partitions: Option<Partitions>,
) -> Result<(), OpenError> {
    let dir = options.dir.as_path();
    let io = |error| OpenError::Io { dir: dir.to_owned(), error };
    let (engine, tables, trial) = (dir.join(ENGINE_DIR), dir.join(TABLES_DIR), dir.join(TRIAL_DIR));
    // An earlier start has moved them, and has crashed after that.
    if tables.try_exists().map_err(io)? {
        return examine(options, &tables, true).map(drop);
    }
    let journal = check_files(options, has_log).map_err(|fault| refused(dir, &fault))?;
    let copied = remove_dir(&trial).and_then(|_| copy_engine(&engine, &trial)).map_err(io);
    let tried = copied.and_then(|()| try_copy(options, &journal, partitions));
    remove_dir(&trial).map_err(io)?;
    tried?;
    tracing::info!("upgrading the data directory from an earlier release");
    let moved = flush_journal(dir, &engine)?;
    fs::rename(&moved, &tables).map_err(io)?;
    for changed in moved.parent().into_iter().chain([dir]) {
        File::open(changed).and_then(|changed| changed.sync_all()).map_err(io)?;
    }
    Ok(())
}

/// Converts the copy, and checks that a server could start on it.
fn try_copy(options: &EmbeddedOptions, journal: &Path, partitions: Option<Partitions>) -> Result<(), OpenError> {
    let dir = &options.dir;
    let examined = examine(options, &flush_journal(dir, &dir.join(TRIAL_DIR))?, true)?;
    // The actor is the first row that a release has written.
    if examined.actor.is_none() {
        return Err(refused(dir, &FileFault::new(journal, FaultKind::Damaged)));
    }
    let found = examined.map_partitions().map_err(|error| OpenError::Log { dir: dir.clone(), error })?;
    match found.filter(|found| partitions.is_some_and(|wanted| wanted != *found)) {
        Some(found) => {
            let reason =
                format!("the stored Atomix maps require map_partitions = {}. Nothing was changed", found.count());
            Err(OpenError::Failed { dir: dir.clone(), reason })
        }
        None => Ok(()),
    }
}

fn refused(dir: &Path, fault: &FileFault) -> OpenError {
    let reason = format!("{fault}. Nothing was changed. Fix the problem, or restore the directory from a copy");
    OpenError::Failed { dir: dir.to_owned(), reason }
}

/// Checks that the files of an earlier format are there. Returns the path of a journal.
fn check_files(options: &EmbeddedOptions, has_log: bool) -> Result<PathBuf, FileFault> {
    let (engine, log_dir) = (options.dir.join(ENGINE_DIR), options.dir.join(LOG_DIR));
    let size_bytes =
        |path: &Path| path.metadata().map(|file| file.len()).map_err(|error| FileFault::of_read(path, error));
    if size_bytes(&engine.join(ENGINE_MARKER))? != ENGINE_MARKER_BYTES {
        return Err(FileFault::new(engine.join(ENGINE_MARKER), FaultKind::Damaged));
    }
    size_bytes(&engine.join("lock"))?;
    if has_log {
        size_bytes(&log_dir)?;
        // Only a later file can be one that was being made in advance.
        if let Some(first) = log::files(&log_dir).map_err(|error| FileFault::of_read(&log_dir, error))?.first()
            && size_bytes(first)? < options.log_file_size_bytes
        {
            return Err(FileFault::new(first, FaultKind::Damaged));
        }
    }
    if let Some(fault) = KEYSPACE_DIRS.iter().flat_map(|name| TableFiles::open(&engine.join(name), 0).faults).next() {
        return Err(fault);
    }
    let files = fs::read_dir(&engine).map_err(|error| FileFault::of_read(&engine, error))?;
    let is_journal = |path: &PathBuf| path.extension().is_some_and(|extension| extension == JOURNAL_EXTENSION);
    let journal = files.flatten().map(|file| file.path()).find(is_journal);
    journal.ok_or_else(|| FileFault::new(engine.join(format!("*.{JOURNAL_EXTENSION}")), FaultKind::Missing))
}

/// Copies a directory of fjall. Tables never change, so links do for them.
fn copy_engine(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_engine(&path, &copy)?;
        } else if !from.ends_with(FILES_DIR) || fs::hard_link(&path, &copy).is_err() {
            fs::copy(&path, &copy)?;
        }
    }
    Ok(())
}

/// Makes fjall write its journal to its tables. Returns their directory.
fn flush_journal(dir: &Path, engine: &Path) -> Result<PathBuf, OpenError> {
    let engine_error = |error: fjall::Error| OpenError::Failed { dir: dir.to_owned(), reason: error.to_string() };
    let database = Database::builder(engine).open().map_err(engine_error)?;
    let keyspace = database.keyspace(ROWS, KeyspaceCreateOptions::default).map_err(engine_error)?;
    keyspace.rotate_memtable().map_err(engine_error)?;
    // The journal may have had rows for more than one memtable.
    while keyspace.sealed_memtable_count() > 0 {
        // After a failure, fjall writes nothing more. Only this call reports the failure.
        database.persist(PersistMode::Buffer).map_err(engine_error)?;
        thread::sleep(POLL_INTERVAL);
    }
    Ok(keyspace.path().to_owned())
}

/// Whether fjall's directory still exists. If so, the tables may not have the name of the commit log yet.
pub(super) fn has_engine(dir: &Path) -> io::Result<bool> {
    dir.join(ENGINE_DIR).try_exists()
}

/// Removes fjall's directory. The tables must have the name of the commit log before this.
pub(super) fn remove_engine(dir: &Path) -> io::Result<()> {
    if remove_dir(&dir.join(ENGINE_DIR))? { File::open(dir)?.sync_all() } else { Ok(()) }
}
