//! The list of a log's files. It is next to these files, and is always replaced as a whole.
//!
//! A file is on disk before it is listed, and it is listed before anything is written to it. It is removed from the
//! list before it is deleted. So if a listed file is missing, it was not the store that deleted it.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::disk::{Disk, lasting};

pub(super) const NAME: &str = "FILES";
const NEW_NAME: &str = "FILES.new";
const FIRST_LINE: &str = "ombak log files 1";

/// The list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileList {
    /// The log's name.
    pub(crate) log: u64,
    /// The numbers of the files.
    pub(crate) numbers: BTreeSet<u64>,
}

impl FileList {
    /// Puts the list on disk, and replaces the previous one.
    ///
    /// # Errors
    /// When the system reports one. If it is [lasting], either list may be on disk, and otherwise the previous one.
    pub(crate) fn write(&self, dir: &Path, disk: &dyn Disk) -> io::Result<()> {
        let new = dir.join(NEW_NAME);
        match fs::remove_file(&new) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = disk.create(&new, false)?;
        disk.write_at(&file, self.to_text().as_bytes(), 0)?;
        disk.sync(&file)?;
        fs::rename(&new, dir.join(NAME))?;
        disk.sync_dir(dir).map_err(lasting)
    }

    /// Reads the list of a directory. `None` if it does not exist or is damaged.
    pub(crate) fn read(dir: &Path) -> io::Result<Option<Self>> {
        match fs::read_to_string(dir.join(NAME)) {
            Ok(text) => Ok(Self::parse(&text)),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The text of the list: a line for the log's name, one for the number of each file, and a checksum of all previous
    /// lines.
    fn to_text(&self) -> String {
        let mut text = format!("{FIRST_LINE}\n{:016x}\n", self.log);
        for number in &self.numbers {
            text += &format!("{number}\n");
        }
        let checksum = crc32fast::hash(text.as_bytes());
        text += &format!("{checksum:08x}\n");
        text
    }

    fn parse(text: &str) -> Option<Self> {
        let (listed, checksum) = text.strip_suffix('\n')?.rsplit_once('\n')?;
        let checksum = u32::from_str_radix(checksum, 16).ok()?;
        if crc32fast::hash(text.get(..listed.len() + 1)?.as_bytes()) != checksum {
            return None;
        }
        let mut lines = listed.lines();
        if lines.next()? != FIRST_LINE {
            return None;
        }
        let log = u64::from_str_radix(lines.next()?, 16).ok()?;
        let numbers = lines.map(|line| line.parse().ok()).collect::<Option<_>>()?;
        Some(Self { log, numbers })
    }
}

#[cfg(test)]
mod tests {
    use super::super::disk::SystemDisk;
    use super::*;

    #[test]
    fn a_list_comes_back_and_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(FileList::read(dir.path()).unwrap(), None);
        // A crash has left this file.
        fs::write(dir.path().join(NEW_NAME), "omb").unwrap();
        for numbers in [vec![], vec![0], vec![0, 3, u64::MAX]] {
            let list = FileList { log: 0xfe, numbers: numbers.into_iter().collect() };
            list.write(dir.path(), &SystemDisk).unwrap();
            assert_eq!(FileList::read(dir.path()).unwrap(), Some(list));
        }
    }

    #[test]
    fn a_list_that_was_changed_is_none() {
        let whole = FileList { log: 5, numbers: BTreeSet::from([1, 20]) }.to_text();
        for end in 0..whole.len() {
            assert_eq!(FileList::parse(&whole[..end]), None, "cut at {end}");
        }
        for at in 0..whole.len() - 1 {
            let mut changed = whole.clone().into_bytes();
            changed[at] ^= 1;
            assert_eq!(FileList::parse(&String::from_utf8(changed).unwrap()), None, "changed at {at}");
        }
    }
}
