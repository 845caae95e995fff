//! Reads the crate's list of tables. The crate itself verifies no checksum of the list, and cannot read it without
//! deleting files.
//!
//! The file `current` has the version of the list and its checksum. The list is the file `v` with that number.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Buf;
use xxhash_rust::xxh3::xxh3_128;

use super::file_fault::{FaultKind, FileFault};
use crate::support::sorting::DynSort;

/// The directory for the files of tables, in the crate's own directory.
pub(crate) const FILES_DIR: &str = "tables";
pub(super) const CURRENT: &str = "current";
/// The table of contents of a list or table has a few short entries.
const CONTENTS_BYTES_MAX: u64 = 4096;

pub(super) struct TableList {
    pub(super) version: u64,
    /// The tables, run by run.
    pub(super) tables: Vec<Listed>,
}

/// An entry of the list.
#[derive(Clone, Copy, Default)]
pub(super) struct Listed {
    pub(super) id: u64,
    pub(super) level: usize,
    /// The number of its run among those of all levels. Lower ones have the later versions of a row.
    pub(super) run: usize,
    /// The checksum of the whole file. `None` if the list is lost.
    pub(super) checksum: Option<u128>,
    /// The crate adds this to the number of each version in the table.
    pub(super) global_seqno: u64,
}

impl TableList {
    /// The current list of a directory.
    pub(super) fn read(dir: &Path) -> Result<Self, FileFault> {
        let path = dir.join(CURRENT);
        let current = fs::read(&path).map_err(|error| FileFault::of_read(&path, error))?;
        let mut current = &current[..];
        let (Ok(version), Ok(checksum), [0]) = (current.try_get_u64_le(), current.try_get_u128_le(), current) else {
            return Err(FileFault::new(path, FaultKind::Damaged));
        };
        let newest = Self::newest(dir).map_or(version, |newest| newest.version);
        match Self::of_version(dir, version, Some(checksum)) {
            Err(_) if Self::of_version(dir, newest, Some(checksum)).is_ok() => {
                Err(FileFault::new(path, FaultKind::Damaged))
            }
            // A crash can leave the next list, but no later one.
            _ if newest > version.saturating_add(1) => Err(FileFault::new(path, FaultKind::Outdated)),
            list => list,
        }
    }

    /// The newest list that is complete, whatever `current` says. Its checksum is unknown.
    pub(super) fn newest(dir: &Path) -> Option<Self> {
        let version = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix('v')?.parse().ok();
        let mut versions: Vec<u64> = fs::read_dir(dir).ok()?.flatten().filter_map(version).collect();
        versions.dyn_sort();
        versions.into_iter().rev().find_map(|version| Self::of_version(dir, version, None).ok())
    }

    fn of_version(dir: &Path, version: u64, checksum: Option<u128>) -> Result<Self, FileFault> {
        let path = dir.join(format!("v{version}"));
        let bytes = verify_contents(&path).and_then(|()| fs::read(&path));
        let bytes = bytes.map_err(|error| FileFault::of_read(&path, error))?;
        if checksum.is_some_and(|checksum| checksum != xxh3_128(&bytes)) {
            return Err(FileFault::new(path, FaultKind::Mismatched));
        }
        let tables = decode(&bytes).ok_or_else(|| FileFault::new(path, FaultKind::Damaged))?;
        Ok(Self { version, tables })
    }
}

fn decode(file: &[u8]) -> Option<Vec<Listed>> {
    let archive = sfa::Reader::from_reader(&mut io::Cursor::new(file)).ok()?;
    let mut bytes = file.get(usize::try_from(archive.toc().section(b"tables")?.pos()).ok()?..)?;
    let (mut tables, mut run) = (Vec::new(), 0);
    for level in 0..bytes.try_get_u8().ok()?.into() {
        for _ in 0..bytes.try_get_u8().ok()? {
            for _ in 0..bytes.try_get_u32_le().ok()? {
                let id = bytes.try_get_u64_le().ok()?;
                let _checksum_type = bytes.try_get_u8().ok()?;
                let checksum = Some(bytes.try_get_u128_le().ok()?);
                tables.push(Listed { id, level, run, checksum, global_seqno: bytes.try_get_u64_le().ok()? });
            }
            run += 1;
        }
    }
    Some(tables)
}

/// Verifies the table of contents at the end of a list or table. The crate `sfa` allocates memory by a number in it
/// before it looks at the checksum, so one wrong bit could end the process.
pub(super) fn verify_contents(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    let mut trailer = [0; 32];
    let end = file.metadata()?.len().checked_sub(trailer.len() as u64).ok_or(ErrorKind::UnexpectedEof)?;
    file.read_exact_at(&mut trailer, end)?;
    let mut trailer = &trailer[..];
    let (checksum, offset, length) = (trailer.get_u128_le(), trailer.get_u64_le(), trailer.get_u64_le());
    let mut contents = vec![0; length.min(CONTENTS_BYTES_MAX) as usize];
    file.read_exact_at(&mut contents, offset.min(end))?;
    if xxh3_128(&contents) == checksum { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}
