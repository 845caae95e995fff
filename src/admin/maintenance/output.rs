//! The file that a command writes. Only its owner can read it, and it gets its name when it is complete and on disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tokio::signal::unix::{SignalKind, signal};

use crate::store::embedded::own_files;

/// The disk gets a file in pieces of this size. Gigabytes at once would hold up the syncs of a server.
const WRITEBACK_BYTES: usize = 8 * 1024 * 1024;

/// A file in work, a pipe or a device. A file is removed if this is dropped before its commit.
pub(super) struct Output {
    file: File,
    /// The name of a file in work, and the one that it will get.
    names: Option<(PathBuf, PathBuf)>,
}

impl Output {
    /// `-` is standard output. A file that exists stays as it is until the commit.
    pub(super) fn create(path: &Path, data_dir: &Path) -> io::Result<Self> {
        if is_stdout(path) {
            return Ok(Self { file: io::stdout().as_fd().try_clone_to_owned()?.into(), names: None });
        }
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Ok(Self { file: File::options().write(true).open(path)?, names: None });
        }
        own_files::refuse(data_dir, path).map_err(io::Error::other)?;
        if path.is_symlink() && !path.try_exists()? {
            return Err(io::Error::other("the path is a symbolic link to a file that does not exist"));
        }
        // A symbolic link stays, and leads to the new file.
        let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let mut partial = path.clone().into_os_string();
        partial.push(format!(".{:08x}.partial", getrandom::u32().map_err(io::Error::other)?));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(Self { file, names: Some((partial.into(), path)) })
    }

    /// Whether a file would be left behind if the process ended now.
    pub(super) fn is_partial_file(&self) -> bool {
        self.names.is_some()
    }

    /// A writer without a buffer.
    pub(super) fn writer(&self) -> io::Result<Writer> {
        Ok(Writer { file: self.file.try_clone()?, cached_bytes: 0 })
    }

    pub(super) fn commit(mut self) -> io::Result<()> {
        if self.file.metadata()?.is_file() {
            self.file.sync_all()?;
        }
        let Some((partial, path)) = self.names.clone() else { return Ok(()) };
        fs::rename(partial, &path)?;
        self.names = None;
        path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Some((partial, _)) = &self.names {
            // If it stays, its name says what it is.
            let _ = fs::remove_file(partial);
        }
    }
}

pub(super) struct Writer {
    file: File,
    cached_bytes: usize,
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.cached_bytes += written;
        if self.cached_bytes >= WRITEBACK_BYTES {
            self.cached_bytes = 0;
            // This starts the writeback without waiting, and frees the system's cache. A pipe refuses the advice.
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

pub(super) fn is_stdout(path: &Path) -> bool {
    path == "-" || path == "/dev/stdout"
}

/// Waits for a signal that would end the process, so that the caller can drop its output. A handler for SIGHUP
/// would defeat `nohup`.
pub(super) async fn interrupted() -> io::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
