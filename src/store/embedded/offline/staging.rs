//! Builds a new store in a folder of the data directory, and moves it into place once it is complete. Until then the
//! directory has no format, so no release starts on it.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use super::bulk_load::TableLoad;
use super::check::failed;
use super::snapshot::snapshot_under;
use crate::store::embedded::directory::{
    self, BACKLOG_DIR, Format, LOG_DIR, OpenError, STAGING_DIR, TABLES_DIR, remove_dir,
};
use crate::store::embedded::options::{Durability, EmbeddedOptions};
use crate::store::embedded::store::EmbeddedStore;
use crate::store::embedded::tree::ingest::Ingest;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::tables::Tables;
use crate::store::embedded::unsecured;
use crate::store::{BulkLoad, Control, Snapshot};
use crate::support::file_lock::FileLock;

/// Enough for the replay of an archive to go on while a large value is flushed.
const UNFLUSHED_BYTES_MAX: usize = 128 * 1024 * 1024;
const CACHE_BYTES: u64 = 32 * 1024 * 1024;
const SCRATCH_CACHE_BYTES: u64 = 1024 * 1024;
/// The tables in which a load sorts rows.
const SCRATCH_DIR: &str = "scratch";

/// A locked data directory that is to get a new store.
pub(crate) struct Staging {
    options: EmbeddedOptions,
    _lock: FileLock,
}

impl Staging {
    /// Whether a directory is neither new nor left by an interrupted restore.
    pub(crate) fn has_store(dir: &Path) -> bool {
        !matches!(directory::read_format(dir), Ok(Format::None))
    }

    /// Locks the directory, and makes it if there is none.
    pub(crate) fn claim(options: EmbeddedOptions) -> Result<Self, OpenError> {
        let dir = &options.dir;
        // If this fails, the claim tells why.
        let _ = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        let lock = match directory::is_half_restored(dir) {
            true => directory::lock(dir)?,
            false => directory::claim(dir, &*options.log_disk)?.lock,
        };
        Ok(Self { options, _lock: lock })
    }

    /// The store that is there now, if any.
    pub(crate) fn present(&self) -> Result<Option<Box<dyn Snapshot>>, OpenError> {
        match directory::read_format(&self.options.dir)? {
            Format::None => Ok(None),
            _ => snapshot_under(&self.options, None).map(Some),
        }
    }

    /// Deletes the present store and any earlier attempt, and has `fill` make the tables of the new one.
    pub(crate) fn load<T, E>(
        &self,
        fill: impl FnOnce(&mut dyn BulkLoad) -> Result<T, E>,
    ) -> Result<Result<T, E>, OpenError> {
        let EmbeddedOptions { dir, log_disk, rows, new_actor, .. } = &self.options;
        let (staged, io) = (dir.join(STAGING_DIR), |error| self.io(error));
        self.clear().map_err(io)?;
        let open = |name| Tables::open(&staged.join(name), SCRATCH_CACHE_BYTES).map_err(|error| failed(dir, error));
        let (tables, scratch) = (open(TABLES_DIR)?, open(SCRATCH_DIR)?);
        let empty = TreeView::of_tables(tables.current());
        let tree = tables.tree();
        let mut load = TableLoad::new(Ingest::new(&tables, &tree, &scratch).map_err(io)?, empty, *rows, *new_actor);
        let filled = match fill(&mut load) {
            Ok(filled) => filled,
            refused => return Ok(refused),
        };
        load.finish().map_err(|error| failed(dir, error))?;
        drop((tree, tables, scratch));
        remove_dir(&staged.join(SCRATCH_DIR))
            .and_then(|_| directory::write_format(&staged, &**log_disk))
            .map_err(io)?;
        Ok(Ok(filled))
    }

    /// Opens the new store, once it is [loaded](Self::load).
    pub(crate) fn open(&self) -> Result<EmbeddedStore, OpenError> {
        EmbeddedStore::open(EmbeddedOptions {
            dir: self.options.dir.join(STAGING_DIR),
            // Nobody ever replays this log. The tables are synced all the same.
            durability: Durability::NoneForBenches,
            unflushed_size_bytes_max: self.options.unflushed_size_bytes_max.min(UNFLUSHED_BYTES_MAX),
            cache_size_bytes: CACHE_BYTES,
            recent_size_bytes_max: 0,
            // The limit on long keys follows from this. It must not refuse what another store has taken.
            rest_size_bytes: u64::MAX / 2,
            idleness: None,
            ..self.options.clone()
        })
        .map(EmbeddedStore::without_clients)
        .inspect(|store| store.commits.is_unlogged.store(true, Ordering::Relaxed))
    }

    /// The backlog directory of the new store.
    pub(crate) fn backlog_dir(&self) -> PathBuf {
        self.options.dir.join(STAGING_DIR).join(BACKLOG_DIR)
    }

    /// Closes the new store, and makes it that of the directory.
    pub(crate) fn commit(self, store: &EmbeddedStore) -> Result<(), OpenError> {
        store.close();
        if let Some(failure) = store.failure() {
            return Err(failed(&self.options.dir, failure));
        }
        // The files of merged tables are deleted by their paths.
        store.commits.tree.let_go();
        self.move_into_place().map_err(|error| self.io(error))
    }

    fn clear(&self) -> io::Result<()> {
        let (dir, disk) = (&self.options.dir, &self.options.log_disk);
        // The folder itself stays, since it keeps servers away.
        fs::create_dir_all(dir.join(STAGING_DIR))?;
        disk.sync_dir(dir)?;
        match fs::remove_file(dir.join("FORMAT")) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => disk.sync_dir(dir)?,
        }
        remove_dir(&dir.join(TABLES_DIR))?;
        remove_dir(&dir.join(LOG_DIR))?;
        remove_dir(&dir.join(BACKLOG_DIR))?;
        unsecured::unmark(dir)?;
        for entry in fs::read_dir(dir.join(STAGING_DIR))? {
            let path = entry?.path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        }
        Ok(())
    }

    fn move_into_place(&self) -> io::Result<()> {
        let (dir, staged) = (&self.options.dir, self.options.dir.join(STAGING_DIR));
        for entry in fs::read_dir(&staged)?.collect::<io::Result<Vec<_>>>()? {
            if entry.file_name() != "FORMAT" && entry.file_name() != "LOCK" {
                fs::rename(entry.path(), dir.join(entry.file_name()))?;
            }
        }
        directory::write_format(dir, &*self.options.log_disk)?;
        fs::remove_dir_all(staged)
    }

    fn io(&self, error: io::Error) -> OpenError {
        OpenError::Io { dir: self.options.dir.clone(), error }
    }
}
