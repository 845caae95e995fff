//! The data directory: its lock, which only one process can have, and its format.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::log::LogError;
use super::log::disk::Disk;
use super::tree::file_fault::FileFault;
use super::tree::table_list::FILES_DIR;
use crate::store::{CLOCK_FILE, LAST_BACKUP_FILE};
use crate::support::file_lock::FileLock;
use crate::support::receipt::StoreError;

/// The format of this release. Formats of later releases are refused.
const FORMAT: &str = "ombak 7\n";
/// The formats whose rows this release reads as they are, but whose programs could not read the rows of this one.
const FORMATS_EXTENDED: [&[u8]; 4] = [b"ombak 3\n", b"ombak 4\n", b"ombak 5\n", b"ombak 6\n"];

/// Earlier formats, whose tables were written by the engine fjall. The first one had no commit log.
const FORMATS_MIGRATED: [&str; 2] = ["ombak 1\n", "ombak 2\n"];

/// The directory of the tables in a data directory.
pub(super) const TABLES_DIR: &str = "rows";
/// The complete result of a repair, until it replaces the tables.
pub(super) const REPAIRED_DIR: &str = "repair";
/// The store that a restore builds, until it is complete.
pub(super) const STAGING_DIR: &str = "restoring";
/// The directory of the commit log.
pub(super) const LOG_DIR: &str = "log";
/// The directory of the [backlog](super::backlog).
pub(super) const BACKLOG_DIR: &str = "backlog";

/// Files that a directory without a format may have: the lock, a format that was not written completely, the
/// directory that file systems have at their roots, and the files of a server that used Cassandra.
/// A server also binds its control socket before its first restore.
const NOT_FOREIGN: [&str; 6] = ["LOCK", "FORMAT.new", "lost+found", LAST_BACKUP_FILE, CLOCK_FILE, "control.sock"];

/// The part of an unknown format that an error shows, in bytes.
const FORMAT_SHOWN_BYTES_MAX: usize = 64;

/// The number of files that an error names.
const FAULTS_SHOWN_MAX: usize = 5;

/// The reason why a data directory could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The directory cannot be made, read or written.
    #[error("cannot use the data directory {}: {error}", dir.display())]
    Io {
        /// The directory.
        dir: PathBuf,
        /// The error of the system.
        error: io::Error,
    },
    /// Another process uses it.
    #[error("the data directory {} is in use by another process", dir.display())]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// Its format is unknown.
    #[error("the data directory {} has the format {found:?} in its FORMAT file, but this release supports only \
             {FORMAT:?}", dir.display())]
    Format {
        /// The directory.
        dir: PathBuf,
        /// The first bytes of the file with the format.
        found: String,
    },
    /// It has files but no format. So it is not a data directory.
    #[error("{} is not empty and is not an Ombak data directory (it has no FORMAT file)", dir.display())]
    NotOurs {
        /// The directory.
        dir: PathBuf,
    },
    /// Its commit log cannot be read, or a new one cannot be made.
    #[error("cannot use the data directory {}: {error}", dir.display())]
    Log {
        /// The directory.
        dir: PathBuf,
        /// The error of the log.
        error: LogError,
    },
    /// The tables cannot be opened, or the system cannot start a thread.
    #[error("the storage engine cannot open {}: {reason}", dir.display())]
    Failed {
        /// The directory.
        dir: PathBuf,
        reason: String,
    },
    /// A row that the store needs for its start is damaged.
    #[error("the data directory {} is damaged: {error}", dir.display())]
    Damaged {
        /// The directory.
        dir: PathBuf,
        /// The damage.
        error: StoreError,
    },
}

impl OpenError {
    /// The refusal of a directory with files that are not in order.
    pub(super) fn incomplete(dir: &Path, faults: &[FileFault]) -> Self {
        let faults: Vec<_> = faults.iter().take(FAULTS_SHOWN_MAX).map(FileFault::to_string).collect();
        let advice =
            "Nothing was changed. Fix the problem, restore the directory from a copy, or see `ombak repair --help`";
        Self::Failed { dir: dir.to_owned(), reason: format!("{}. {advice}", faults.join("; ")) }
    }
}

/// A data directory that this process has locked.
pub(super) struct Claim {
    /// The open file of the lock. The directory is locked until it is closed.
    pub(super) lock: FileLock,
    pub(super) format: Format,
}

/// The format of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// There is no format yet, so there are no data.
    None,
    /// The format that this release writes, or one that it only [extends](extend_format).
    Current,
    /// A format that must be [migrated](super::migrate).
    Earlier { has_log: bool },
}

/// Locks a directory for this process, and checks that it is a data directory.
pub(super) fn claim(dir: &Path, disk: &dyn Disk) -> Result<Claim, OpenError> {
    let io = |error| OpenError::Io { dir: dir.to_owned(), error };
    make_dir(dir, disk).map_err(io)?;
    refuse_half_restored(dir)?;
    // This check comes before the lock, because the lock is a file, and no file may be made in a foreign directory.
    // Another process may hold the lock and make its first files now. The format is the first of them.
    if is_foreign(dir).map_err(io)? {
        return Err(OpenError::NotOurs { dir: dir.to_owned() });
    }
    Ok(Claim { lock: lock(dir)?, format: read_format(dir)? })
}

/// Locks a data directory for writing until the result is dropped, and makes it private.
pub(super) fn lock(dir: &Path) -> Result<FileLock, OpenError> {
    let file = File::options().create(true).truncate(false).write(true).open(dir.join("LOCK"));
    let lock = take_lock(dir, file, File::try_lock)?;
    make_private(dir).map_err(|error| OpenError::Io { dir: dir.to_owned(), error })?;
    Ok(lock)
}

/// Removes the access of users other than the owner and the group, which protects all files in the directory.
fn make_private(dir: &Path) -> io::Result<()> {
    const OTHERS: u32 = 0o007;
    let mode = dir.metadata()?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(dir, fs::Permissions::from_mode(mode & !OTHERS)).map_err(|error| {
        let advice = "make this user its owner, or use a new directory inside it";
        io::Error::new(error.kind(), format!("all users can access it, and that cannot be changed ({error}): {advice}"))
    })
}

/// Takes the lock for a reader, without changing the directory. Without the file of the lock, nobody uses the directory.
pub(super) fn lock_shared(dir: &Path) -> Result<Option<FileLock>, OpenError> {
    match File::open(dir.join("LOCK")) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => take_lock(dir, file, File::try_lock_shared).map(Some),
    }
}

fn take_lock(
    dir: &Path,
    file: io::Result<File>,
    take: fn(&File) -> Result<(), TryLockError>,
) -> Result<FileLock, OpenError> {
    match file.map_err(TryLockError::Error).and_then(|file| take(&file).map(|()| file)) {
        Ok(file) => Ok(file.into()),
        Err(TryLockError::WouldBlock) => Err(OpenError::Locked { dir: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Err(OpenError::Io { dir: dir.to_owned(), error }),
    }
}

/// The format of a directory.
pub(super) fn read_format(dir: &Path) -> Result<Format, OpenError> {
    Ok(match fs::read(dir.join("FORMAT")) {
        Ok(found) if found == FORMAT.as_bytes() || FORMATS_EXTENDED.contains(&&found[..]) => Format::Current,
        Ok(found) if FORMATS_MIGRATED.iter().any(|format| found == format.as_bytes()) => {
            Format::Earlier { has_log: found != FORMATS_MIGRATED[0].as_bytes() }
        }
        Ok(mut found) => {
            found.truncate(FORMAT_SHOWN_BYTES_MAX);
            return Err(OpenError::Format { dir: dir.to_owned(), found: String::from_utf8_lossy(&found).into_owned() });
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Format::None,
        Err(error) => return Err(OpenError::Io { dir: dir.to_owned(), error }),
    })
}

/// # Errors
/// When a repair has moved the old tables aside, and the new ones are not in their place yet.
pub(super) fn refuse_half_repaired(dir: &Path) -> Result<(), OpenError> {
    if dir.join(REPAIRED_DIR).join(TABLES_DIR).is_dir() && dir.join(TABLES_DIR).try_exists().is_ok_and(|is| !is) {
        let reason = format!("{TABLES_DIR} is missing because a repair was interrupted: run `ombak repair` again");
        return Err(OpenError::Failed { dir: dir.to_owned(), reason });
    }
    Ok(())
}

/// Whether a restore has begun in a directory, and is not complete.
pub(super) fn is_half_restored(dir: &Path) -> bool {
    dir.join(STAGING_DIR).is_dir() && dir.join("LOCK").is_file() && dir.join("FORMAT").try_exists().is_ok_and(|is| !is)
}

pub(super) fn refuse_half_restored(dir: &Path) -> Result<(), OpenError> {
    let reason =
        "a restore is in progress or was cut off: run `ombak restore` again, or empty the directory".to_owned();
    if is_half_restored(dir) { Err(OpenError::Failed { dir: dir.to_owned(), reason }) } else { Ok(()) }
}

/// Whether a directory has files but no format.
fn is_foreign(dir: &Path) -> io::Result<bool> {
    let has_tables = fs::read_dir(dir.join(TABLES_DIR).join(FILES_DIR)).is_ok_and(|mut files| files.next().is_some());
    let mut foreign = false;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let is_of_first_start = name == TABLES_DIR && !has_tables && dir.join("FORMAT.new").try_exists()?;
        foreign |= !is_of_first_start && !NOT_FOREIGN.iter().any(|known| name == *known);
    }
    Ok(foreign && !dir.join("FORMAT").try_exists()?)
}

/// Marks a directory whose first start has begun. Its empty list of tables comes next, and then the format. So a
/// directory with a format and without that list has lost it.
pub(super) fn begin_format(dir: &Path, disk: &dyn Disk) -> io::Result<()> {
    File::create(dir.join("FORMAT.new"))?;
    disk.sync_dir(dir)
}

/// Writes the current format completely, before any data. After a crash, the directory has a known format, or no data.
pub(super) fn write_format(dir: &Path, disk: &dyn Disk) -> io::Result<()> {
    let new = dir.join("FORMAT.new");
    let mut file = File::create(&new)?;
    file.write_all(FORMAT.as_bytes())?;
    file.sync_all()?;
    // The directory of the tables must be on disk first.
    disk.sync_dir(dir)?;
    fs::rename(&new, dir.join("FORMAT"))?;
    disk.sync_dir(dir)
}

/// Names the current format in a directory that has one which it extends. This must come before any row is written.
pub(super) fn extend_format(dir: &Path) -> io::Result<()> {
    // One byte changes in place, so this works on a full disk too, and a crash leaves either text.
    let file = dir.join("FORMAT");
    if FORMATS_EXTENDED.contains(&&fs::read(&file)?[..]) {
        let file = File::options().write(true).open(file)?;
        file.write_all_at(FORMAT.as_bytes(), 0)?;
        file.sync_all()?;
    }
    Ok(())
}

/// Makes a directory and its missing parents. All of them are on disk when this returns.
pub(super) fn make_dir(dir: &Path, disk: &dyn Disk) -> io::Result<()> {
    // The loop below starts at the root. A relative path ends with an empty name, which means the current directory.
    let mut above: Vec<&Path> = dir.ancestors().skip(1).collect();
    if above.last().is_some_and(|uppermost| uppermost.as_os_str().is_empty()) {
        above.pop();
        above.push(Path::new("."));
    }
    let sync_parent = |dir: &Path| match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => disk.sync_dir(Path::new(".")),
        Some(parent) => disk.sync_dir(parent),
        None => Ok(()),
    };
    let mut found = None;
    for dir in above.into_iter().rev().chain([dir]) {
        match fs::create_dir(dir) {
            Ok(()) => sync_parent(dir)?,
            Err(_) if dir.is_dir() => found = Some(dir),
            Err(error) => return Err(error),
        }
    }
    // An earlier start may have made `found`, and may have been killed before it was on disk. If its parent may not be
    // read, no start has made it.
    if let Some(found) = found
        && !dir.join("FORMAT").try_exists()?
        && let Err(error) = sync_parent(found)
        && error.kind() != ErrorKind::PermissionDenied
    {
        return Err(error);
    }
    Ok(())
}

/// Removes a directory with all that is in it. Returns whether there was one.
pub(super) fn remove_dir(dir: &Path) -> io::Result<bool> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}
