//! Opens and verifies the tables of a directory without changing anything, and names the files that are not in order.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use lsm_tree::{Cache, Checksum, DescriptorTable, Metrics, Table};
use xxhash_rust::xxh3::Xxh3Default;

use super::damage::is_bad_file;
use super::file_fault::{FaultKind, FileFault};
use super::table_list::{CURRENT, FILES_DIR, Listed, TableList, verify_contents};
use super::table_set::{Run, TableSet};
use super::verified::{Verified, has_sound_blocks};
use crate::store::embedded::open_files::cached_tables_max;

/// A file is verified in pieces of this size, in bytes.
const PIECE_BYTES: usize = 256 * 1024;
/// The cache and the open files of tables that were opened a second time.
const OWN_CACHE_BYTES: u64 = 16 * 1024 * 1024;
const OWN_FILES_MAX: usize = 32;

/// The tables of a directory, as far as they can be opened.
pub(crate) struct TableFiles {
    /// The tables, run by run.
    pub(super) files: Vec<TableFile>,
    /// Whether it is known which tables there should be. Otherwise all files are taken.
    pub(crate) is_listed: bool,
    pub(crate) faults: Vec<FileFault>,
}

pub(super) struct TableFile {
    pub(super) path: PathBuf,
    pub(super) listed: Listed,
    /// `None` if the file is missing, or if its end cannot be read.
    pub(super) table: Option<Table>,
    /// Whether the whole file was found to have its checksum.
    pub(super) is_verified: bool,
}

impl TableFiles {
    /// Reads the list, and the end of each table.
    pub(crate) fn open(dir: &Path, cache_size_bytes: u64) -> Self {
        let mut faults = Vec::new();
        let list = TableList::read(dir).map(Some).unwrap_or_else(|fault| {
            // If the list itself is at fault, any other one is outdated.
            let newest = fault.path.ends_with(CURRENT).then(|| TableList::newest(dir)).flatten();
            faults.push(fault);
            newest
        });
        let present = present_tables(&dir.join(FILES_DIR), &mut faults);
        let is_listed = list.is_some();
        let unlisted = || present.iter().map(|&id| Listed { id, ..Listed::default() }).collect();
        let cache = Arc::new(Cache::with_capacity_bytes(cache_size_bytes));
        let descriptors = Arc::new(DescriptorTable::new(cached_tables_max() as usize));
        let open = |listed: Listed| {
            let path = dir.join(FILES_DIR).join(listed.id.to_string());
            let table = open_table(&path, listed, &cache, &descriptors, &Arc::default());
            let table = table.map_err(|error| faults.push(FileFault::of_read(&path, error))).ok();
            TableFile { path, listed, table, is_verified: false }
        };
        let files = list.map_or_else(unlisted, |list| list.tables).into_iter().map(open).collect();
        // Without a directory, all its files are missing.
        faults.dedup_by(|a, b| a.path == b.path);
        Self { files, is_listed, faults }
    }

    /// The size of the files, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.files.iter().filter_map(|file| file.path.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// The number of rows in the tables that are open, with old versions and deleted ones.
    pub(crate) fn versions(&self) -> u64 {
        self.files.iter().filter_map(|file| file.table.as_ref()).map(|table| table.metadata.item_count).sum()
    }

    /// Reads every byte of the tables, and adds the faults. `advance` gets the size of each piece.
    pub(crate) fn verify(&mut self, advance: &dyn Fn(u64)) {
        for file in self.files.iter_mut().filter(|file| file.table.is_some()) {
            let Some(checksum) = file.listed.checksum else { continue };
            match verify_file(&file.path, checksum, advance) {
                Ok(()) => file.is_verified = true,
                Err(error) => self.faults.push(FileFault::of_read(&file.path, error)),
            }
        }
    }

    /// Adds a fault for each sound table that is not the one in the list. Damaged ones are served as far as they go.
    pub(crate) fn identify(&mut self, dir: &Path) {
        let verified = Verified::read(dir);
        for TableFile { path, listed, table, .. } in &self.files {
            if let Some((table, checksum)) = table.as_ref().zip(listed.checksum)
                && !verified.has(table)
            {
                match verify_file(path, checksum, &|_| {}) {
                    Err(error) if !is_bad_file(&error) => self.faults.push(FileFault::of_read(path, error)),
                    Err(_) if has_sound_blocks(path) => self.faults.push(FileFault::new(path, FaultKind::Exchanged)),
                    _ => {}
                }
            }
        }
    }

    /// The highest number of a table.
    pub(crate) fn last_id(&self) -> u64 {
        self.files.iter().map(|file| file.listed.id).max().unwrap_or_default()
    }

    /// The tables for reads, if all of them are known and open.
    pub(crate) fn set(&self) -> Option<TableSet> {
        let run = |files: &[TableFile]| {
            let tables = files.iter().map(|file| file.table.clone()).collect::<Option<_>>()?;
            Some(Run { level: files.first()?.listed.level, tables })
        };
        let runs = self.files.chunk_by(|a, b| a.listed.run == b.listed.run).map(run).collect::<Option<_>>()?;
        self.is_listed.then(|| TableSet { runs, damaged: Arc::default() })
    }
}

/// How much of some tables was read.
pub(crate) struct ReadShare {
    metrics: Arc<Metrics>,
    size_bytes: u64,
}

impl ReadShare {
    /// This is an estimate, since a block may be read twice or never.
    pub(crate) fn percent(&self) -> u8 {
        (self.metrics.data_block_io().saturating_mul(100) / self.size_bytes.max(1)).min(99) as u8
    }
}

/// Opens tables a second time, with a small cache of their own. The caller keeps the first ones, which own the files.
pub(super) fn reopen(tables: &TableSet) -> (TableSet, ReadShare) {
    let cache = Arc::new(Cache::with_capacity_bytes(OWN_CACHE_BYTES));
    let (descriptors, metrics) = (Arc::new(DescriptorTable::new(OWN_FILES_MAX)), Arc::default());
    let mut reopened = tables.clone();
    for Run { level, tables } in &mut reopened.runs {
        for table in tables {
            let listed =
                Listed { id: table.id(), level: *level, global_seqno: table.global_seqno(), ..Listed::default() };
            // If the end of the file was damaged meanwhile, the first one can still read its rows.
            if let Ok(second) = open_table(&table.path, listed, &cache, &descriptors, &metrics) {
                *table = second;
            }
        }
    }
    (reopened, ReadShare { metrics, size_bytes: tables.size_bytes() })
}

/// The numbers of the tables that have files.
fn present_tables(dir: &Path, faults: &mut Vec<FileFault>) -> BTreeSet<u64> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut present = BTreeSet::new();
    for entry in entries.map_err(|error| faults.push(FileFault::of_read(dir, error))).unwrap_or_default() {
        let name = entry.file_name().to_string_lossy().into_owned();
        match name.parse() {
            Ok(id) if !entry.path().is_dir() => drop(present.insert(id)),
            // The crate passes over these files of macOS, and fails on all others.
            _ if name == ".DS_Store" || name.starts_with("._") => {}
            _ => faults.push(FileFault::new(entry.path(), FaultKind::Foreign)),
        }
    }
    present
}

fn open_table(
    path: &Path,
    listed: Listed,
    cache: &Arc<Cache>,
    descriptors: &Arc<DescriptorTable>,
    metrics: &Arc<Metrics>,
) -> io::Result<Table> {
    verify_contents(path)?;
    let checksum = Checksum::from_raw(listed.checksum.unwrap_or_default());
    let (cache, descriptors) = (cache.clone(), Some(descriptors.clone()));
    let pins_filter = |pins: bool| {
        let (path, seqno) = (path.to_owned(), listed.global_seqno);
        Table::recover(path, checksum, seqno, 0, cache.clone(), descriptors.clone(), pins, false, metrics.clone())
    };
    match pins_filter(listed.level == 0).or_else(|_| pins_filter(false)) {
        Ok(table) if table.id() == listed.id => Ok(table),
        Err(lsm_tree::Error::Io(error)) => Err(error),
        _ => Err(ErrorKind::InvalidData.into()),
    }
}

/// Compares a whole file with its checksum.
pub(super) fn verify_file(path: &Path, checksum: u128, advance: &dyn Fn(u64)) -> io::Result<()> {
    let (mut file, mut hasher, mut piece) = (File::open(path)?, Xxh3Default::new(), vec![0; PIECE_BYTES]);
    while let read @ 1.. = file.read(&mut piece)? {
        hasher.update(&piece[..read]);
        advance(read as u64);
    }
    if hasher.digest128() == checksum { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}
