//! The place of an archive: pieces that are written whole, under keys with slashes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::directory;
use super::error::ArchiveError;
use super::s3::{S3, S3Options};
use crate::domain::printable;
use crate::support::telemetry::task::spawn_blocking;

/// A server's error may have a whole page.
const REASON_CHARS_MAX: usize = 600;

/// Clones share the connections.
#[derive(Clone)]
pub(crate) struct Storage {
    url: Arc<str>,
    backend: Backend,
}

#[derive(Clone)]
enum Backend {
    Directory(Arc<PathBuf>),
    S3(S3),
}

impl Storage {
    pub(crate) fn directory(url: &str, dir: PathBuf) -> Self {
        Self { url: url.trim_end_matches('/').into(), backend: Backend::Directory(Arc::new(dir)) }
    }

    /// This makes no request.
    ///
    /// # Errors
    /// When there are no credentials, or the options cannot be used.
    pub(crate) fn s3(url: &str, options: &S3Options) -> Result<Self, String> {
        Ok(Self { url: url.trim_end_matches('/').into(), backend: Backend::S3(S3::new(options)?) })
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn is_directory(&self) -> bool {
        matches!(self.backend, Backend::Directory(_))
    }

    /// The piece is durable when this returns. Nobody sees a part of it.
    pub(super) async fn put(&self, key: &str, content: Bytes) -> Result<(), ArchiveError> {
        let put = match &self.backend {
            Backend::Directory(dir) => {
                let (dir, key) = (dir.clone(), key.to_owned());
                blocking(move || directory::put(&dir, &key, &content)).await
            }
            Backend::S3(s3) => s3.put(key, content).await,
        };
        put.map_err(|error| self.failed("write", key, &error))
    }

    /// `None` if there is no such piece.
    pub(super) async fn get(&self, key: &str) -> Result<Option<Bytes>, ArchiveError> {
        let got = match &self.backend {
            Backend::Directory(dir) => {
                let path = dir.join(key);
                blocking(move || directory::get(&path)).await
            }
            Backend::S3(s3) => s3.get(key).await,
        };
        got.map_err(|error| self.failed("read", key, &error))
    }

    /// What `parse` makes of each key in a folder or below it, and of the size of its piece. Keys up to `after` are left out.
    pub(super) async fn list<T: Send + 'static>(
        &self,
        folder: &str,
        after: &str,
        parse: impl Fn(&str, u64) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>, ArchiveError> {
        let listed = match &self.backend {
            Backend::Directory(dir) => {
                let (dir, folder, after) = (dir.clone(), folder.to_owned(), after.to_owned());
                blocking(move || directory::list(&dir, &folder, &after, &parse)).await
            }
            Backend::S3(s3) => s3.list(folder, after, parse).await,
        };
        listed.map_err(|error| self.failed("list", folder, &error))
    }

    /// The names of the folders at the top.
    pub(super) async fn folders(&self) -> Result<Vec<String>, ArchiveError> {
        let listed = match &self.backend {
            Backend::Directory(dir) => {
                let dir = dir.clone();
                blocking(move || directory::folders(&dir)).await
            }
            Backend::S3(s3) => s3.folders().await,
        };
        listed.map_err(|error| self.failed("list", "", &error))
    }

    /// It is no error if a piece is gone already.
    pub(super) async fn delete(&self, keys: Vec<String>) -> Result<(), ArchiveError> {
        let Some(first) = keys.first().cloned() else { return Ok(()) };
        let deleted = match &self.backend {
            Backend::Directory(dir) => {
                let dir = dir.clone();
                blocking(move || keys.iter().try_for_each(|key| directory::delete(&dir, key))).await
            }
            Backend::S3(s3) => s3.delete(keys).await,
        };
        deleted.map_err(|error| self.failed("delete", &first, &error))
    }

    fn failed(&self, verb: &str, key: &str, error: &io::Error) -> ArchiveError {
        let reason: String = error.to_string().chars().take(REASON_CHARS_MAX).collect();
        ArchiveError::Storage(format!("cannot {verb} {}/{key}: {}", self.url, printable::line(reason)))
    }
}

/// Runs work that waits for the disk, or takes long.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking("work for an archive", work).await.map_err(io::Error::other)?
}
