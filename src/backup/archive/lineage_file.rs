//! Stores the [`Lineage`] in `backlog/HISTORY`, even when the disk is full.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};

use super::error::ArchiveError;
use super::lineage::Lineage;
use super::record::Reason;
use super::time::Moment;
use crate::store::embedded::offline::{LINEAGE_FILE, REPAIRED_FILE};
use crate::support::telemetry::task::block_in_place;

/// The previous version of the file. Overwriting it needs no free space.
const SPARE: &str = "HISTORY.new";
const OLD: &str = "HISTORY.old";
/// Both files are padded with this many spaces, so that the content can grow.
const PADDING_BYTES: usize = 4096;

pub(crate) struct LineageFile {
    dir: PathBuf,
    /// Never held while waiting for the disk, because health checks read it.
    lineage: Mutex<Option<Lineage>>,
    /// Keeps the saved versions in order.
    saving: Mutex<()>,
}

impl LineageFile {
    /// Reads the file in the backlog's directory, and begins a new run. Call this before the store's first write.
    /// A copied or repaired directory continues in `new_history`.
    pub(crate) fn open(dir: &Path, actor: u64, position: u64, is_archived: bool, new_history: u64) -> Self {
        let file = Self { dir: dir.to_owned(), lineage: Mutex::new(read(dir)), saving: Mutex::default() };
        let repaired = dir.join(REPAIRED_FILE);
        if let Some(lineage) = &mut *file.lock() {
            if repaired.exists() {
                lineage.branch(new_history, Reason::Repair);
            }
            lineage.restart(actor, position, Moment::now(), new_history);
            // A copy without an archive is an independent database.
            lineage.promotion.take_if(|_| !is_archived && lineage.history == new_history);
            // If this fails, the shipper repeats it before its first upload.
            drop(write(dir, lineage));
        }
        file
    }

    /// For a store that has no archive.
    pub(crate) fn absent(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), lineage: Mutex::default(), saving: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Lineage>> {
        self.lineage.lock()
    }

    pub(crate) fn exists(&self) -> bool {
        self.lock().is_some()
    }

    /// Whether a standby has taken over from this directory.
    pub(crate) fn is_replaced(&self) -> bool {
        self.lock().as_ref().is_some_and(|lineage| lineage.promotion.is_some())
    }

    /// The same for a stopped store with this actor. This writes nothing.
    pub(crate) fn was_replaced(dir: &Path, actor: u64) -> bool {
        read(dir).is_some_and(|lineage| lineage.actor == actor && lineage.promotion.is_some())
    }

    pub(super) fn get(&self) -> Option<Lineage> {
        self.lock().clone()
    }

    /// The change takes effect in this process even if it cannot be saved.
    pub(super) fn update(&self, change: impl FnOnce(&mut Option<Lineage>)) -> Result<(), ArchiveError> {
        block_in_place(|| {
            let _saving = self.saving.lock();
            change(&mut self.lock());
            match self.get() {
                Some(lineage) => write(&self.dir, &lineage),
                None => remove(&self.dir.join(LINEAGE_FILE)).map_err(ArchiveError::Backlog),
            }
        })
    }
}

pub(super) fn random() -> Result<u64, ArchiveError> {
    getrandom::u64().map_err(|error| ArchiveError::Refused(format!("cannot get a random number: {error}")))
}

fn read(dir: &Path) -> Option<Lineage> {
    serde_json::from_slice(&fs::read(dir.join(LINEAGE_FILE)).ok()?).ok()
}

pub(super) fn write(dir: &Path, lineage: &Lineage) -> Result<(), ArchiveError> {
    let [current, spare, old, repaired] = [LINEAGE_FILE, SPARE, OLD, REPAIRED_FILE].map(|name| dir.join(name));
    let swap = || {
        let content = serde_json::to_vec(lineage)?;
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        File::open(dir.join(".."))?.sync_all()?;
        overwrite(&spare, &content)?;
        // The second link keeps the disk space of the replaced file.
        let is_kept = remove(&old).and_then(|()| fs::hard_link(&current, &old)).is_ok();
        fs::rename(&spare, &current)?;
        File::open(dir)?.sync_all()?;
        drop(if is_kept { fs::rename(&old, &spare) } else { overwrite(&spare, &content) });
        remove(&repaired)
    };
    swap().map_err(ArchiveError::Backlog)
}

fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    let unused = (file.metadata()?.len() as usize).saturating_sub(content.len());
    file.write_all(&[content, &vec![b' '; unused]].concat())?;
    drop(file.write_all(&vec![b' '; PADDING_BYTES.saturating_sub(unused)]));
    file.sync_all()
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
