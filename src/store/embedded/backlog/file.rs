//! One file of the backlog. While the disk is full, the end of its content is held in memory.

use std::fs::{self, DirEntry, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::commits::Commit;
use crate::domain::dot::Time;

const EXTENSION: &str = "log";
/// The extension of the first file after a loss.
const FIRST_EXTENSION: &str = "first";

/// Commits with consecutive positions. A sealed file becomes one segment of the archive.
#[derive(Clone)]
pub(crate) struct BacklogFile {
    pub(super) path: PathBuf,
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// Whether the entries before it were lost.
    pub(crate) follows_loss: bool,
    /// The time of its first entry that a restore needs.
    pub(super) data_since_us: Option<u64>,
    /// Whether the file exists on disk.
    pub(super) is_created: bool,
    /// The size of the content on disk. A failed write may have left a prefix of `tail` after it.
    pub(super) disk_bytes: u64,
    /// The rest of the content.
    pub(super) tail: Arc<Vec<u8>>,
    /// The size of the leading commits that are already archived.
    skipped_bytes: u64,
}

impl BacklogFile {
    /// An empty file that does not exist on disk yet.
    pub(super) fn new(dir: &Path, first: u64, follows_loss: bool) -> Self {
        let extension = if follows_loss { FIRST_EXTENSION } else { EXTENSION };
        Self {
            path: dir.join(format!("{first:016x}.{extension}")),
            first,
            count: 0,
            follows_loss,
            data_since_us: None,
            is_created: false,
            disk_bytes: 0,
            tail: Arc::default(),
            skipped_bytes: 0,
        }
    }

    /// Describes the files in `dir`, without counting their entries.
    pub(super) fn all_in(dir: &Path) -> io::Result<Vec<Self>> {
        let mut files = Vec::new();
        for entry in if_found(fs::read_dir(dir))?.into_iter().flatten() {
            files.extend(if_found(Self::found(dir, &entry?))?.flatten());
        }
        Ok(files)
    }

    /// Returns `None` unless the entry is a backlog file.
    fn found(dir: &Path, entry: &DirEntry) -> io::Result<Option<Self>> {
        let name = entry.file_name();
        let Some((first, extension @ (EXTENSION | FIRST_EXTENSION))) = name.to_str().and_then(|it| it.split_once('.'))
        else {
            return Ok(None);
        };
        let Ok(first @ 1..) = u64::from_str_radix(first, 16) else { return Ok(None) };
        let metadata = entry.metadata()?;
        Ok(Some(Self {
            path: entry.path(),
            data_since_us: Some(Time::of(metadata.modified()?).0),
            is_created: true,
            disk_bytes: metadata.len(),
            ..Self::new(dir, first, extension == FIRST_EXTENSION)
        }))
    }

    /// Counts the entries of a found file, and truncates it after its last complete commit that ends at or before
    /// `last`. Returns the time of that commit, or zero.
    pub(super) fn recover(&mut self, last: u64) -> io::Result<u64> {
        let mut input = BufReader::new(File::options().read(true).write(true).open(&self.path)?);
        let (found_bytes, mut time_us) = (std::mem::take(&mut self.disk_bytes), 0);
        while let Ok(Some(commit)) = Commit::check(&mut input)
            && self.last() + commit.count <= last
        {
            self.count += commit.count;
            self.disk_bytes += commit.size_bytes;
            time_us = commit.time_us;
        }
        if self.disk_bytes < found_bytes {
            input.get_ref().set_len(self.disk_bytes)?;
            input.get_ref().sync_data()?;
        }
        self.data_since_us = self.data_since_us.filter(|_| self.count > 0);
        Ok(time_us)
    }

    pub(crate) fn last(&self) -> u64 {
        self.first + self.count - 1
    }

    /// The size of the content that [`open`](Self::open) returns.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.disk_bytes + self.tail.len() as u64 - self.skipped_bytes
    }

    /// Opens the commits for reading.
    pub(crate) fn open(&self) -> io::Result<impl Read + Seek + Send + use<>> {
        let disk = (self.disk_bytes > 0).then(|| File::open(&self.path)).transpose()?;
        Ok(Reader { file: self.clone(), disk, offset: 0 })
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.is_created && self.tail.is_empty()
    }

    /// Moves the tail to disk, and returns a handle positioned at the end. This can be retried after an error.
    pub(super) fn write_tail(&mut self) -> io::Result<File> {
        let mut out = File::options().write(true).create(true).truncate(!self.is_created).open(&self.path)?;
        self.is_created = true;
        out.seek(SeekFrom::Start(self.disk_bytes))?;
        out.write_all(&self.tail)?;
        self.disk_bytes += std::mem::take(&mut self.tail).len() as u64;
        Ok(out)
    }

    /// Omits the commits that end at or before `position`. The file on disk does not change.
    pub(super) fn skip_through(&mut self, position: u64) -> io::Result<()> {
        let mut input = BufReader::new(self.open()?);
        while let Some(commit) = Commit::check(&mut input)?
            && self.first + commit.count - 1 <= position
        {
            self.first += commit.count;
            self.count -= commit.count;
            self.skipped_bytes += commit.size_bytes;
            self.follows_loss = false;
        }
        Ok(())
    }
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    if_found(File::open(dir))?.map_or(Ok(()), |dir| dir.sync_all())
}

/// Syncs `dir` and its backlog files from a path on. Files may be deleted meanwhile.
pub(super) fn sync_files(dir: &Path, from: &Path) -> io::Result<()> {
    for file in BacklogFile::all_in(dir)?.into_iter().filter(|file| file.path.as_path() >= from) {
        if_found(File::open(file.path))?.map_or(Ok(()), |file| file.sync_data())?;
    }
    sync_dir(dir)
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

struct Reader {
    file: BacklogFile,
    disk: Option<File>,
    /// Relative to the first commit that is not skipped.
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (at, disk_bytes) = (self.file.skipped_bytes + self.offset, self.file.disk_bytes);
        let count = match &self.disk {
            Some(disk) if at < disk_bytes => {
                let length = (disk_bytes - at).min(buffer.len() as u64) as usize;
                disk.read_at(&mut buffer[..length], at)?
            }
            _ => self.file.tail.get((at - disk_bytes) as usize..).unwrap_or_default().read(buffer)?,
        };
        self.offset += count as u64;
        Ok(count)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let offset = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => self.offset.checked_add_signed(distance),
            SeekFrom::End(distance) => self.file.size_bytes().checked_add_signed(distance),
        };
        self.offset = offset.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
