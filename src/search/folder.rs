//! The folder of an index. It is named by the id, since the name of an index may be `..`.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::error::UpdateError;
use super::index::Index;
use super::plan::{Plan, Progress};
use crate::domain::search::IndexId;
use crate::search::solr::Schema;
use crate::support::file_lock::FileLock;

/// It is part of the checksum of a payload. So an index of another format is built anew.
const FORMAT: u64 = 1;
const PLAN_PREFIX: &str = "scope-";

pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn new(dir: &Path, id: IndexId) -> Self {
        Self(dir.join(format!("{id:016x}")))
    }

    pub(super) fn check_presence(&self) -> io::Result<()> {
        self.0.metadata().map(drop)
    }

    /// Replaces whatever is there with an empty index.
    pub(super) fn create(&self, schema: Arc<Schema>) -> Result<Index, UpdateError> {
        unless_absent(fs::remove_dir_all(&self.0))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        Ok(Index::create(&self.0, schema)?)
    }

    /// Checks all files.
    pub(super) fn open(&self, schema: Arc<Schema>) -> Result<(Index, Plan, Progress), UpdateError> {
        let damaged = || UpdateError::Unusable("the index's progress record is damaged".to_owned());
        self.check_presence()?;
        let index = Index::open(&self.0, schema)?;
        let progress = index.payload()?.as_deref().and_then(decode).ok_or_else(damaged)?;
        let plan = Some(fs::read(self.plan_file(progress.plan))?).filter(|plan| xxh3_64(plan) == progress.plan);
        Ok((index, plan.and_then(|plan| serde_json::from_slice(&plan).ok()).ok_or_else(damaged)?, progress))
    }

    fn plan_file(&self, hash: u64) -> PathBuf {
        self.0.join(format!("{PLAN_PREFIX}{hash:016x}"))
    }

    /// Returns the hash by which a commit names it. That commit syncs the folder.
    pub(super) fn write_plan(&self, plan: &Plan) -> io::Result<u64> {
        let content = serde_json::to_vec(plan)?;
        let hash = xxh3_64(&content);
        let mut file = File::create(self.plan_file(hash))?;
        file.write_all(&content).and_then(|()| file.sync_all()).map(|()| hash)
    }

    pub(super) fn remove_other_plans(&self, kept: u64) -> io::Result<()> {
        remove_numbered(&self.0, PLAN_PREFIX, &[kept], fs::remove_file)
    }
}

/// Locks the data directory around `dir`, which only the embedded store does by itself. `None` if that is not possible.
///
/// # Errors
/// While another server has it.
pub(super) fn lock(dir: &Path) -> Result<Option<FileLock>, &'static str> {
    let Some(data_dir) = dir.parent().and_then(|data_dir| File::open(data_dir).ok()) else { return Ok(None) };
    match data_dir.try_lock() {
        Err(TryLockError::WouldBlock) => Err("this data_dir is in use: another server keeps its search indexes there"),
        locked => Ok(locked.ok().map(|()| data_dir.into())),
    }
}

/// Removes the folders of all other indexes, and `dir` after the last one.
pub(super) fn remove_others(dir: &Path, kept: &[IndexId]) -> io::Result<()> {
    unless_absent(remove_numbered(dir, "", kept, fs::remove_dir_all))?;
    if kept.is_empty() {
        // It stays if it has foreign files, or is a link or a mount point.
        drop(fs::remove_dir(dir));
    }
    Ok(())
}

fn remove_numbered(dir: &Path, prefix: &str, kept: &[u64], remove: fn(PathBuf) -> io::Result<()>) -> io::Result<()> {
    let number = |name: &str| u64::from_str_radix(name.strip_prefix(prefix).filter(|hex| hex.len() == 16)?, 16).ok();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_str().and_then(number).is_some_and(|number| !kept.contains(&number)) {
            remove(entry.path())?;
        }
    }
    Ok(())
}

fn unless_absent(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

pub(super) fn encode(progress: &Progress) -> io::Result<String> {
    let json = serde_json::to_string(progress)?;
    Ok(format!("{} {json}", xxh3_64_with_seed(json.as_bytes(), FORMAT)))
}

fn decode(payload: &str) -> Option<Progress> {
    let (sum, json) = payload.split_once(' ')?;
    serde_json::from_str(json).ok().filter(|_| sum.parse() == Ok(xxh3_64_with_seed(json.as_bytes(), FORMAT)))
}
