//! Makes a checkpoint: a data directory whose tables are hard links to those of another.
//!
//! Each list of tables has all writes up to one position of the log, and none after it. So any list is one moment. The
//! checkpoint is built beside its place, and renamed once all of it is on disk. Its source is only read. It gets
//! no table of its own, since the server may use the same number for another one.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};

use super::directory::{self, LOG_DIR, OpenError, TABLES_DIR, remove_dir};
use super::examine::examine;
use super::metadata::{self, NO_LOG};
use super::offline::current_format;
use super::options::EmbeddedOptions;
use super::tree::layers::TreeView;
use super::tree::links::{Linked, has_same_list, link_tables};
use super::tree::table_files::TableFiles;
use super::{identity, log, own_files, unsecured};
use crate::support::receipt::StoreError;

/// An unfinished checkpoint has this after its name.
const PARTIAL_SUFFIX: &str = ".ombak-partial";

/// The state of the directory of which a checkpoint is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// No server runs on it. After a crash, its log has writes that the tables lack.
    Stopped,
    /// Its server has just flushed, so the log has only later writes.
    Flushed,
    /// Its server cannot flush. If the disk was full, it may go on at any time.
    ReadOnly,
}

/// Why there is no checkpoint.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckpointError {
    #[error("{0}")]
    Place(&'static str),
    /// A file was not as listed. If a server has replaced it, another attempt helps.
    #[error("{0}")]
    Changed(String),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Makes a checkpoint of `store.dir` at `to`, which must be missing or empty.
///
/// # Errors
/// When it cannot be made. `to` is as before then.
pub(crate) fn make(store: &EmbeddedOptions, source: Source, to: &Path) -> Result<Linked, CheckpointError> {
    let from = &store.dir;
    let _lock = if source == Source::Stopped { directory::lock_shared(from)? } else { None };
    if let Some(fault) = current_format(from)? {
        return Err(OpenError::incomplete(from, &[fault]).into());
    }
    directory::refuse_half_repaired(from)?;
    if source == Source::Stopped {
        examine(store, &from.join(TABLES_DIR), false)?;
    }
    let to = place(store, to)?;
    let (partial, _building) = begin(&to)?;
    let made = fill(store, source, &partial).and_then(|linked| {
        fs::rename(&partial, &to)?;
        File::open(to.join(".."))?.sync_all()?;
        Ok(linked)
    });
    if made.is_err() {
        // The first error says more. The next attempt removes what stays.
        let _ = remove_dir(&partial);
    }
    made
}

/// Checks the place of a checkpoint, makes its parents, and returns its path without links.
fn place(store: &EmbeddedOptions, to: &Path) -> Result<PathBuf, CheckpointError> {
    let to = std::path::absolute(to)?;
    own_files::refuse(&store.dir, &to).map_err(CheckpointError::Place)?;
    if to.try_exists()? {
        let existing = to.canonicalize()?;
        if !to.is_dir() || fs::read_dir(&to)?.next().is_some() {
            return Err(CheckpointError::Place("the destination exists and is not an empty directory"));
        }
        if existing.metadata()?.dev() != existing.join("..").metadata()?.dev() {
            return Err(CheckpointError::Place("the destination is a mount point: specify a directory inside it"));
        }
        return Ok(existing);
    }
    let (parent, name) =
        to.parent().zip(to.file_name()).ok_or(CheckpointError::Place("the path does not name a directory"))?;
    directory::make_dir(parent, &*store.log_disk)?;
    Ok(parent.canonicalize()?.join(name))
}

/// Makes the directory in which a checkpoint is built, and locks it. It replaces that of a command that was killed.
fn begin(to: &Path) -> Result<(PathBuf, File), CheckpointError> {
    let mut partial = to.to_owned();
    partial.as_mut_os_string().push(PARTIAL_SUFFIX);
    let lock = || {
        let directory = File::open(&partial)?;
        match directory.try_lock() {
            Err(fs::TryLockError::WouldBlock) => {
                Err(CheckpointError::Place("another command is already creating this checkpoint"))
            }
            // Some network file systems cannot lock a directory.
            _ => Ok(directory),
        }
    };
    if partial.try_exists()? {
        let _left = lock()?;
        remove_dir(&partial)?;
    }
    DirBuilder::new().mode(0o700).create(&partial)?;
    let lock = lock()?;
    Ok((partial, lock))
}

fn fill(store: &EmbeddedOptions, source: Source, to: &Path) -> Result<Linked, CheckpointError> {
    let (from, tables) = (&store.dir, to.join(TABLES_DIR));
    let _lock = directory::lock(to)?;
    identity::mark_as_copy(to)?;
    let linked = link_tables(&from.join(TABLES_DIR), &tables)?;
    let linked = linked.map_err(|fault| CheckpointError::Changed(fault.to_string()))?;
    let logged = match source {
        Source::Flushed => write_empty_log(store, to),
        Source::Stopped | Source::ReadOnly => copy_log(&from.join(LOG_DIR), &to.join(LOG_DIR)).map_err(Into::into),
    };
    let copy = EmbeddedOptions { dir: to.to_owned(), ..store.clone() };
    match logged.and_then(|()| Ok(examine(&copy, &tables, false).map(drop)?)) {
        done if source != Source::ReadOnly => done?,
        // The server uses the files of its log again only after a flush, which changes the list.
        _ if !has_same_list(&from.join(TABLES_DIR), &tables)? => {
            return Err(CheckpointError::Changed(
                "the server changed its table files during the checkpoint".to_owned(),
            ));
        }
        Err(error @ CheckpointError::Open(OpenError::Log { .. })) => {
            return Err(CheckpointError::Changed(error.to_string()));
        }
        done => done?,
    }
    unsecured::copy(from, to)?;
    // Without its format, no server starts on the unfinished directory.
    for_each_file(to, &File::sync_all)?;
    directory::write_format(to, &*store.log_disk)?;
    if rustix::process::geteuid().is_root() {
        let owner = from.join(TABLES_DIR).metadata()?;
        for_each_file(to, &|file| hand_over(file, &owner))?;
    }
    Ok(linked)
}

/// Gives the checkpoint the log that its tables name, without entries.
fn write_empty_log(store: &EmbeddedOptions, to: &Path) -> Result<(), CheckpointError> {
    let files = TableFiles::open(&to.join(TABLES_DIR), store.cache_size_bytes);
    let tables = TreeView::of_tables(files.set().ok_or_else(|| OpenError::incomplete(to, &files.faults))?);
    match metadata::log_name(&tables)? {
        None | Some(NO_LOG) => Ok(()),
        Some(name) => Ok(log::write_empty(&to.join(LOG_DIR), name, &*store.log_disk)?),
    }
}

/// The files of a log are written again, so links would not do.
fn copy_log(from: &Path, to: &Path) -> io::Result<()> {
    let files = match fs::read_dir(from) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    fs::create_dir(to)?;
    for file in files {
        let file = file?;
        if file.file_type()?.is_file() {
            match fs::copy(file.path(), to.join(file.file_name())) {
                // A server removes a file that it could not finish. If one is needed, the examination tells.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                copied => drop(copied?),
            }
        }
    }
    Ok(())
}

/// Gives a file to the server's user, where the file system allows it.
fn hand_over(file: &File, owner: &Metadata) -> io::Result<()> {
    if file.metadata()?.uid() == owner.uid() {
        return Ok(());
    }
    match fchown(file, Some(owner.uid()), Some(owner.gid())) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        changed => changed,
    }
}

/// Visits the files in a directory, and then the directory. It follows no symbolic link.
fn for_each_file(path: &Path, visit: &dyn Fn(&File) -> io::Result<()>) -> io::Result<()> {
    let kind = path.symlink_metadata()?.file_type();
    if kind.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| for_each_file(&entry?.path(), visit))?;
    }
    if kind.is_symlink() { Ok(()) } else { visit(&File::open(path)?) }
}
