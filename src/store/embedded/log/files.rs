//! The files of a log: how they are made and removed, and their headers.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use parking_lot::Mutex;

use super::block;
use super::disk::{Aligned, Disk, is_lasting, lasting};
use super::file_list::FileList;
use super::frame::{BLOCK_BYTES_MIN, FrameVersion};
use crate::support::receipt::watermark::LogPosition;
use crate::support::sorting::DynSort;

// A file begins with this magic number. Then follow the version, the log's name, the size of a block, and a checksum of
// everything before it. In the first version, the header ends with the name. After the header comes the size with
// which the file was made. Release 0.1 has left zeros there.
pub(crate) const FILE_MAGIC: &[u8; 8] = b"ombaklog";
pub(crate) const FILE_VERSION_1: u32 = 1;
const FILE_VERSION: u32 = 2;
const FILE_HEADER_BYTES_1: usize = 8 + 4 + 8;
pub(crate) const FILE_HEADER_BYTES: usize = FILE_HEADER_BYTES_1 + 4 + 4;
/// The extension of a file. Its name is its number.
const FILE_EXTENSION: &str = "log";

/// A new file is written in pieces of this size, in bytes.
pub(crate) const PIECE_BYTES: usize = 256 * 1024;

/// The options of a log.
#[derive(Clone)]
pub(crate) struct LogOptions {
    pub(crate) dir: PathBuf,
    /// The log's name. It is random, so that frames of other logs are never taken for frames of this one.
    pub(crate) name: u64,
    /// The size of a file, in bytes. A larger frame gets a larger file.
    pub(crate) size_bytes: u64,
    /// Whether every frame will be synced before the next one.
    pub(crate) is_synced_at_once: bool,
    pub(crate) disk: Arc<dyn Disk>,
}

/// Makes and removes the files of a log.
#[derive(Clone)]
pub(crate) struct LogFiles {
    pub(crate) options: LogOptions,
    /// Frames begin at multiples of this size, in bytes.
    pub(crate) block_bytes: usize,
    /// The number of files that were made so far.
    pub(crate) made: u64,
    /// The files in the list.
    pub(crate) listed: Arc<Mutex<BTreeSet<u64>>>,
}

/// A file that frames are appended to.
pub(crate) struct LogFile {
    pub(crate) file: File,
    pub(crate) number: u64,
    /// The offset of the next frame.
    pub(crate) end: u64,
    /// The position of the last entry in the file.
    pub(crate) last: LogPosition,
}

impl LogFiles {
    /// Makes a file, puts it on disk, and adds it to the list.
    pub(crate) fn make(&mut self) -> io::Result<LogFile> {
        let number = self.made;
        self.made += 1;
        let path = file_path(&self.options.dir, number);
        let made = self.write_zeros(&path).and_then(|file| {
            self.change_list(|numbers| _ = numbers.insert(number))?;
            Ok(file)
        });
        // A file that is not in the list would only use space.
        let file = made.inspect_err(|error| {
            if !is_lasting(error) {
                let _ = fs::remove_file(&path);
            }
        })?;
        Ok(LogFile { file, number, end: self.block_bytes as u64, last: LogPosition::default() })
    }

    /// Removes files from the list, and then from the disk.
    pub(crate) fn remove(&self, numbers: &[u64]) -> io::Result<()> {
        self.change_list(|listed| listed.retain(|number| !numbers.contains(number)))?;
        numbers.iter().try_for_each(|&number| fs::remove_file(file_path(&self.options.dir, number)))
    }

    fn change_list(&self, change: impl FnOnce(&mut BTreeSet<u64>)) -> io::Result<()> {
        // Two threads may change the list, because one of them makes the next file in advance.
        let mut listed = self.listed.lock();
        let mut list = FileList { log: self.options.name, numbers: listed.clone() };
        change(&mut list.numbers);
        list.write(&self.options.dir, &*self.options.disk)?;
        *listed = list.numbers;
        Ok(())
    }

    /// Makes a file with a header and zeros.
    fn write_zeros(&self, path: &Path) -> io::Result<File> {
        let LogOptions { dir, name, size_bytes, is_synced_at_once, disk } = &self.options;
        let file = disk.create(path, *is_synced_at_once)?;
        let header = FileHeader { log: *name, block_bytes: self.block_bytes, version: FrameVersion::Current };
        let mut piece = header.encode();
        piece.put_u64(*size_bytes);
        piece.append(&mut vec![0; PIECE_BYTES - piece.len()]);
        let mut aligned = Aligned::default();
        let mut offset = 0;
        while offset < *size_bytes {
            // Only the last piece can be shorter.
            piece.truncate((size_bytes - offset).min(PIECE_BYTES as u64) as usize);
            disk.write_at(&file, aligned.copy(&piece), offset)?;
            offset += piece.len() as u64;
            piece.fill(0);
        }
        disk.sync(&file)?;
        disk.sync_dir(dir).map_err(lasting)?;
        Ok(file)
    }
}

/// The header of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileHeader {
    /// The log's name.
    pub(crate) log: u64,
    /// Frames begin at multiples of this size. The first one begins after the header's block.
    pub(crate) block_bytes: usize,
    pub(crate) version: FrameVersion,
}

impl FileHeader {
    /// Encodes the header in the current version.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut header = Vec::with_capacity(FILE_HEADER_BYTES);
        header.put_slice(FILE_MAGIC);
        header.put_u32(FILE_VERSION);
        header.put_u64(self.log);
        // The size is at most `BLOCK_BYTES_MAX`, so it fits.
        header.put_u32(self.block_bytes as u32);
        header.put_u32(crc32fast::hash(&header));
        header
    }

    /// Decodes a header of any known version. `None` if it is damaged or unknown.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut header = bytes.strip_prefix(FILE_MAGIC)?;
        match header.try_get_u32().ok()? {
            FILE_VERSION_1 => {
                let log = header.try_get_u64().ok()?;
                Some(Self { log, block_bytes: BLOCK_BYTES_MIN, version: FrameVersion::First })
            }
            FILE_VERSION => {
                let log = header.try_get_u64().ok()?;
                let block_bytes = header.try_get_u32().ok()? as usize;
                let is_sound = header.try_get_u32().ok()? == crc32fast::hash(bytes.get(..FILE_HEADER_BYTES - 4)?);
                (is_sound && block::size_bytes(Some(block_bytes)) == block_bytes).then_some(Self {
                    log,
                    block_bytes,
                    version: FrameVersion::Current,
                })
            }
            _ => None,
        }
    }
}

/// The path of a file.
pub(crate) fn file_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.{FILE_EXTENSION}"))
}

/// Whether a directory has any file of a log.
pub(crate) fn is_left(dir: &Path) -> io::Result<bool> {
    Ok(!entries(dir)?.is_empty())
}

/// Makes a log that has a name, and no files.
pub(crate) fn write_empty(dir: &Path, name: u64, disk: &dyn Disk) -> io::Result<()> {
    fs::create_dir(dir)?;
    FileList { log: name, numbers: BTreeSet::new() }.write(dir, disk)
}

/// Puts the files of an earlier process on disk.
pub(crate) fn sync(dir: &Path) -> io::Result<()> {
    files(dir)?.into_iter().try_for_each(|path| File::open(path)?.sync_data())
}

/// Removes all files of a log.
pub(crate) fn remove(dir: &Path) -> io::Result<()> {
    for path in entries(dir)? {
        fs::remove_file(path)?;
    }
    File::open(dir)?.sync_all()
}

/// The files of a log, in the order of their numbers. The result is empty if there is no log.
pub(crate) fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = entries(dir)?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == FILE_EXTENSION));
    files.dyn_sort();
    Ok(files)
}

fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_that_was_changed_is_none() {
        let header = FileHeader { log: 5, block_bytes: 4096, version: FrameVersion::Current }.encode();
        for at in 0..header.len() {
            let mut changed = header.clone();
            changed[at] ^= 0x10;
            assert_eq!(FileHeader::decode(&changed), None, "changed at {at}");
            assert_eq!(FileHeader::decode(&header[..at]), None, "cut at {at}");
        }
        assert_eq!(FileHeader::decode(&[]), None);
    }
}
