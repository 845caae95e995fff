//! Unix sockets in a directory. The path of a socket may have up to 107 bytes, but that of a directory may be longer.
//! So both sides use the path of the directory's file descriptor, which is short.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tokio::net::UnixListener;

/// A path to a socket. It is valid as long as this exists.
#[derive(Debug)]
pub(super) struct SocketPath {
    path: PathBuf,
    _directory: File,
}

impl SocketPath {
    /// Without `/proc` this is the plain path, which may be too long.
    pub(super) fn new(dir: &Path, name: &str) -> io::Result<Self> {
        let directory = File::open(dir)?;
        let by_descriptor = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let path = if by_descriptor.exists() { by_descriptor.join(name) } else { dir.join(name) };
        Ok(Self { path, _directory: directory })
    }

    pub(super) fn get(&self) -> &Path {
        &self.path
    }

    /// Listens, for this user alone. This replaces the socket of a crashed server, so the caller must hold the lock of
    /// the directory.
    pub(super) fn bind(&self) -> io::Result<UnixListener> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        self.bind_new()
    }

    /// Listens on a path that does not exist yet.
    pub(super) fn bind_new(&self) -> io::Result<UnixListener> {
        let listener = UnixListener::bind(&self.path)?;
        // This fails in a folder that a Mac shares with a container. The server checks each connection's user anyway.
        if let Err(error) = fs::set_permissions(&self.path, fs::Permissions::from_mode(0o600)) {
            tracing::debug!(%error, "cannot set the mode of the control socket");
        }
        Ok(listener)
    }
}
