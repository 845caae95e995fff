//! The access to the log's files. Tests replace it with disks that fail.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::block;

/// Buffers for direct writes begin at multiples of this. No disk has larger blocks.
const ALIGNMENT_BYTES: usize = 4096;
/// The log frees a buffer that has grown beyond this size.
pub(crate) const KEPT_BUFFER_BYTES_MAX: usize = 1024 * 1024;

/// Writes files. The disks of tests fail, or lose data.
pub trait Disk: Send + Sync {
    /// Makes a file, which must not exist yet. If every write to it will be synced before the next one, the file should
    /// bypass the system's cache.
    fn create(&self, path: &Path, is_synced_at_once: bool) -> io::Result<File>;

    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// When the system reports one. Some of the bytes may be written.
    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Puts all previous writes to the file on disk.
    ///
    /// # Errors
    /// When the system reports one. It is then unknown what is on disk.
    fn sync(&self, file: &File) -> io::Result<()>;

    /// Puts the entries of a directory on disk.
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    /// The smallest unit that the disk of a directory can write without reading the bytes next to it, in bytes. `None`
    /// if it is unknown.
    fn block_bytes(&self, dir: &Path) -> Option<usize> {
        block::physical_block_bytes(dir)
    }
}

/// The error for a failed sync of a file or directory that stays in use. Its kind never says that the disk is full,
/// because that would have the sync repeated, and the system may have dropped what it could not write.
pub(super) fn lasting(error: io::Error) -> io::Error {
    io::Error::other(LastingError(error))
}

pub(super) fn is_lasting(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<LastingError>())
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct LastingError(io::Error);

/// Writes files with the functions of the operating system.
#[derive(Debug)]
pub struct SystemDisk;

impl Disk for SystemDisk {
    fn create(&self, path: &Path, is_synced_at_once: bool) -> io::Result<File> {
        let file = File::options().create_new(true).read(true).write(true).open(path)?;
        // Some file systems cannot bypass the cache. After any other error, the next write through the cache fails too.
        let block_bytes = block::size_bytes(path.parent().and_then(|dir| self.block_bytes(dir)));
        let direct = is_synced_at_once.then(|| open_direct(path, block_bytes).ok()).flatten();
        Ok(direct.unwrap_or(file))
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// Opens a file that bypasses the system's cache. A synced write then takes three quarters of the time, and two thirds
/// of the CPU time.
#[cfg(target_os = "linux")]
fn open_direct(path: &Path, block_bytes: usize) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    let file = File::options().read(true).write(true).custom_flags(libc::O_DIRECT).open(path)?;
    // This fails if the disk has larger blocks.
    file.write_all_at(Aligned::default().copy(&vec![0; block_bytes]), 0)?;
    Ok(file)
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_path: &Path, _block_bytes: usize) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A buffer for direct writes. It is aligned as the disk needs it.
#[derive(Default)]
pub(crate) struct Aligned(Vec<u8>);

impl Aligned {
    /// Copies bytes into the buffer, unless they are aligned where they are, as very large blocks are.
    pub(crate) fn copy<'a>(&'a mut self, bytes: &'a [u8]) -> &'a [u8] {
        if bytes.as_ptr().addr().is_multiple_of(ALIGNMENT_BYTES) {
            return bytes;
        }
        if self.0.len() > KEPT_BUFFER_BYTES_MAX {
            self.0 = Vec::new();
        }
        if self.0.len() < bytes.len() + ALIGNMENT_BYTES {
            self.0 = vec![0; bytes.len() + ALIGNMENT_BYTES];
        }
        let start = self.0.as_ptr().align_offset(ALIGNMENT_BYTES);
        let aligned = &mut self.0[start..][..bytes.len()];
        aligned.copy_from_slice(bytes);
        aligned
    }
}

/// A disk with blocks of a given size.
#[cfg(test)]
pub(super) struct Blocks(pub(super) Option<usize>);

#[cfg(test)]
impl Disk for Blocks {
    fn create(&self, path: &Path, is_synced_at_once: bool) -> io::Result<File> {
        SystemDisk.create(path, is_synced_at_once)
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        SystemDisk.write_at(file, bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        SystemDisk.sync(file)
    }

    fn block_bytes(&self, _dir: &Path) -> Option<usize> {
        self.0
    }
}
