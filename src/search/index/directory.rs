//! Tantivy's directory of mapped files, with two additions. Writes can be stopped, which is the only way to cancel a merge.
//! And the error of a write is kept, since tantivy may only report that one of its threads has ended.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tantivy::TantivyError;
use tantivy::directory::error::{DeleteError, LockError, OpenReadError, OpenWriteError};
use tantivy::directory::{
    AntiCallToken, Directory, DirectoryLock, FileHandle, Lock, MmapDirectory, TerminatingWrite, WatchCallback,
    WatchHandle, WritePtr,
};

use super::error::{IndexError, copy};

#[derive(Debug, Default)]
pub(super) struct Writes {
    are_stopped: AtomicBool,
    failure: Mutex<Option<io::Error>>,
}

impl Writes {
    pub(super) fn stop(&self) {
        self.are_stopped.store(true, Ordering::Relaxed);
    }

    pub(super) fn resume(&self) {
        self.are_stopped.store(false, Ordering::Relaxed);
        *self.failure.lock() = None;
    }

    /// The cause of a failed commit or merge.
    pub(super) fn explain(&self, error: TantivyError) -> IndexError {
        let failure = self.failure.lock();
        failure.as_ref().map_or_else(|| error.into(), |failure| copy(failure).into())
    }

    fn note(&self, error: &io::Error) {
        *self.failure.lock() = Some(copy(error));
    }

    fn run<T>(&self, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.are_stopped.load(Ordering::Relaxed) {
            return Err(io::Error::other("the index writer was closed"));
        }
        write().inspect_err(|error| self.note(error))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Folder {
    files: MmapDirectory,
    pub(super) writes: Arc<Writes>,
}

impl Folder {
    pub(super) fn open(path: &Path) -> Result<Self, TantivyError> {
        Ok(Self { files: MmapDirectory::open(path)?, writes: Arc::default() })
    }
}

impl Directory for Folder {
    fn open_write(&self, path: &Path) -> Result<WritePtr, OpenWriteError> {
        let file = self.files.open_write(path).inspect_err(|error| {
            if let OpenWriteError::IoError { io_error, .. } = error {
                self.writes.note(io_error);
            }
        })?;
        Ok(BufWriter::new(Box::new(File { file, writes: Arc::clone(&self.writes) })))
    }

    /// Tantivy has no checksum for its lists of segments and files. Damage there could bring deleted documents back.
    fn atomic_write(&self, path: &Path, data: &[u8]) -> io::Result<()> {
        let data = [data, &crc32fast::hash(data).to_be_bytes()].concat();
        self.files.atomic_write(path, &data).inspect_err(|error| self.writes.note(error))
    }

    fn get_file_handle(&self, path: &Path) -> Result<Arc<dyn FileHandle>, OpenReadError> {
        self.files.get_file_handle(path)
    }

    fn delete(&self, path: &Path) -> Result<(), DeleteError> {
        self.files.delete(path)
    }

    fn exists(&self, path: &Path) -> Result<bool, OpenReadError> {
        self.files.exists(path)
    }

    fn atomic_read(&self, path: &Path) -> Result<Vec<u8>, OpenReadError> {
        match self.files.atomic_read(path)?.split_last_chunk() {
            Some((data, sum)) if crc32fast::hash(data).to_be_bytes() == *sum => Ok(data.to_vec()),
            _ => {
                let error =
                    io::Error::new(io::ErrorKind::InvalidData, format!("{} has a wrong checksum", path.display()));
                Err(OpenReadError::wrap_io_error(error, path.to_owned()))
            }
        }
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.files.sync_directory()
    }

    /// A deleted folder has no files to protect. The next read or write reports the damage, whereas tantivy would log a
    /// lock error without its cause.
    fn acquire_lock(&self, lock: &Lock) -> Result<DirectoryLock, LockError> {
        match self.files.acquire_lock(lock) {
            Err(LockError::IoError(error)) if error.kind() == io::ErrorKind::NotFound => Ok(Box::new(()).into()),
            result => result,
        }
    }

    fn watch(&self, callback: WatchCallback) -> tantivy::Result<WatchHandle> {
        self.files.watch(callback)
    }
}

struct File {
    file: WritePtr,
    writes: Arc<Writes>,
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writes.run(|| self.file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writes.run(|| self.file.flush())
    }
}

impl TerminatingWrite for File {
    fn terminate_ref(&mut self, token: AntiCallToken) -> io::Result<()> {
        self.writes.run(|| self.file.terminate_ref(token))
    }
}
