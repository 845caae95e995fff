//! The primitive operations that an archive needs from a directory or an object store.

use std::io;

use async_trait::async_trait;
use bytes::Bytes;

use crate::support::telemetry::task::spawn_blocking;

/// A key at the root of the archive. It shows that a directory is mounted, and is used to probe create-if-absent.
pub(super) const MARKER: &str = "ombak-archive";
pub(super) const MARKER_CONTENT: &[u8] = b"This is an Ombak archive. Do not delete this file.\n";

/// Receives the key and size of each listed piece.
pub(super) type Visitor<'a> = dyn FnMut(&str, u64) + Send + 'a;

/// The outcome of create-if-absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Creation {
    /// The content was written. A server that ignores the condition always reports this.
    Created,
    /// The key exists. An earlier attempt whose response was lost may have created it.
    Exists,
    /// The storage rejects the operation, and wrote nothing.
    Unsupported,
}

/// The kind of an error determines whether the operation is retried: see `Storage::may_recover`.
#[async_trait]
pub(super) trait Backend: Send + Sync {
    /// Writes a piece atomically and durably.
    async fn put(&self, key: &str, content: Bytes) -> io::Result<()>;

    /// Like `put`, but only if the key does not exist.
    async fn create(&self, key: &str, content: Bytes) -> io::Result<Creation>;

    async fn get(&self, key: &str) -> io::Result<Option<Bytes>>;

    /// Visits the keys in `folder` and its subfolders that are greater than `after`, in any order.
    async fn list(&self, folder: &str, after: &str, visit: &mut Visitor<'_>) -> io::Result<()>;

    /// The names of the top-level folders.
    async fn folders(&self) -> io::Result<Vec<String>>;

    /// Ignores keys that do not exist.
    async fn delete(&self, keys: &[String]) -> io::Result<()>;

    /// Tries to read a piece. Returns what is wrong with it, such as "is missing".
    async fn read_fault(&self, key: &str) -> io::Result<Option<&'static str>> {
        Ok(self.get(key).await?.is_none().then_some("is missing"))
    }
}

/// Runs blocking or CPU-intensive work on another thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking("archive work", work).await.map_err(io::Error::other)?
}
