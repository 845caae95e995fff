//! Access to the pieces of an archive. This adds retries, fallbacks and error messages to a [`Backend`].

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rlimit::Resource;
use tokio::time::{Instant, sleep};

pub(super) use super::backend::{Backend, blocking};
use super::backend::{Creation, MARKER, MARKER_CONTENT};
use super::directory::Directory;
use super::error::ArchiveError;
use super::s3::{S3, S3Options};
use crate::domain::printable;

const SAME_USER_HINT: &str = "; all servers of a directory archive need the same numeric user ID";
/// An error response can be a whole web page.
const REASON_CHARS_MAX: usize = 600;
/// How long a patient handle retries an operation after its first failure.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
const CONCURRENT_READS_MIN: usize = 4;
/// At 30 ms per request, this stays below Amazon's limit of 5,500 reads per second.
const CONCURRENT_READS_MAX: usize = 128;

/// Clones share their connections.
#[derive(Clone)]
pub(crate) struct Storage {
    url: Arc<str>,
    /// The S3 endpoint. It is empty for Amazon and for a directory.
    endpoint: Arc<str>,
    backend: Arc<dyn Backend>,
    /// The backend, if it is a directory.
    directory: Option<Directory>,
    patience: Duration,
    observed: Arc<Observed>,
}

#[derive(Default)]
struct Observed {
    has_succeeded: AtomicBool,
    has_exclusive_create: OnceLock<bool>,
}

impl Storage {
    fn new(url: &str, backend: Arc<dyn Backend>, directory: Option<Directory>) -> Self {
        let url = url.trim_end_matches('/').into();
        Self { url, endpoint: "".into(), backend, directory, patience: Duration::ZERO, observed: Arc::default() }
    }

    pub(crate) fn directory(url: &str, dir: PathBuf) -> Self {
        let directory = Directory::new(dir);
        Self::new(url, Arc::new(directory.clone()), Some(directory))
    }

    /// This makes no request.
    pub(crate) fn s3(url: &str, options: &S3Options) -> Result<Self, String> {
        let endpoint = options.endpoint.as_deref().unwrap_or_default().trim_end_matches('/').into();
        Ok(Self { endpoint, ..Self::new(url, Arc::new(S3::new(options)?), None) })
    }

    #[cfg(test)]
    pub(super) fn simulated(backend: Arc<dyn Backend>) -> Self {
        Self::new("simulated://archive", backend, None)
    }

    /// A handle that retries each failed operation for about 30 seconds.
    pub(crate) fn patient(&self) -> Self {
        Self { patience: PATIENCE, ..self.clone() }
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub(super) fn is_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// The number of file descriptors that a download may use under the current limit of the process.
    pub(crate) fn descriptors_max() -> usize {
        let limit = usize::try_from(Resource::NOFILE.get_soft().unwrap_or_default()).unwrap_or(usize::MAX);
        (limit / 16).clamp(CONCURRENT_READS_MIN, CONCURRENT_READS_MAX)
    }

    /// A directory gets fewer, because each of its reads needs a thread and several descriptors.
    pub(super) fn concurrent_reads_max(&self) -> usize {
        (Self::descriptors_max() / if self.is_directory() { 16 } else { 1 }).max(CONCURRENT_READS_MIN)
    }

    /// Writes the marker of a directory archive. If the archive is missing, this fails unless `may_create` is set.
    pub(super) async fn initialize(&self, may_create: bool) -> Result<(), ArchiveError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        self.run("open", "", || directory.initialize(may_create)).await
    }

    /// Whether this is a directory archive with neither a marker nor a history. All reads and writes then fail.
    pub(crate) async fn is_missing(&self) -> bool {
        let Some(directory) = &self.directory else { return false };
        directory.is_missing().await
    }

    /// Writes a piece atomically and durably.
    pub(super) async fn put(&self, key: &str, content: Bytes) -> Result<(), ArchiveError> {
        self.run("write", key, || self.try_put(key, &content)).await
    }

    async fn try_put(&self, key: &str, content: &Bytes) -> io::Result<()> {
        let result = self.backend.put(key, content.clone()).await;
        // A locked bucket refuses the retry of a put whose response was lost.
        let is_stored = result.as_ref().is_err_and(is_refusal)
            && self.backend.get(key).await.is_ok_and(|stored| stored.as_ref() == Some(content));
        if is_stored { Ok(()) } else { result }
    }

    /// Writes a piece unless its key exists, and returns what the key now contains. This is atomic only if
    /// [`Self::has_exclusive_create`]. After an error, the piece may or may not have been written.
    pub(super) async fn create(&self, key: &str, content: Bytes) -> Result<Bytes, ArchiveError> {
        self.run("create", key, || self.try_create(key, &content)).await
    }

    async fn try_create(&self, key: &str, content: &Bytes) -> io::Result<Bytes> {
        let is_exclusive = self.observed.has_exclusive_create.get() == Some(&true);
        if !is_exclusive && let Some(existing) = self.backend.get(key).await? {
            return Ok(existing);
        }
        let error = match self.backend.create(key, content.clone()).await {
            Ok(Creation::Created) => return Ok(content.clone()),
            Ok(Creation::Unsupported) if !is_exclusive => {
                return self.try_put(key, content).await.map(|()| content.clone());
            }
            Ok(Creation::Unsupported) => io::Error::other("the storage no longer supports create-if-absent"),
            Ok(Creation::Exists) => {
                io::Error::other("the storage reports that the file exists, but does not return it")
            }
            Err(error) if is_refusal(&error) => error,
            Err(error) => return Err(error),
        };
        self.backend.get(key).await?.ok_or(error)
    }

    /// Whether the storage refuses to create a key twice. Some S3 servers accept the condition but ignore it.
    pub(super) async fn has_exclusive_create(&self) -> Result<bool, ArchiveError> {
        match self.observed.has_exclusive_create.get() {
            Some(known) => Ok(*known),
            None => self.run("create", MARKER, || self.probe()).await,
        }
    }

    async fn probe(&self) -> io::Result<bool> {
        let create = || self.backend.create(MARKER, Bytes::from_static(MARKER_CONTENT));
        let mut outcome = create().await;
        if matches!(outcome, Ok(Creation::Created)) {
            outcome = create().await;
        }
        // A locked bucket may refuse an overwrite before it checks the condition. That is inconclusive, so it is not cached.
        if outcome.as_ref().is_err_and(is_refusal) && self.backend.get(MARKER).await?.is_some() {
            return Ok(false);
        }
        let is_exclusive = outcome? == Creation::Exists;
        Ok(*self.observed.has_exclusive_create.get_or_init(|| is_exclusive))
    }

    /// Returns `None` if the piece does not exist.
    pub(super) async fn get(&self, key: &str) -> Result<Option<Bytes>, ArchiveError> {
        self.run("read", key, || self.backend.get(key)).await
    }

    /// Reads one byte of a piece. Returns what is wrong with the piece, such as "is missing".
    pub(super) async fn read_fault(&self, key: &str) -> Result<Option<&'static str>, ArchiveError> {
        self.run("read", key, || self.backend.read_fault(key)).await
    }

    /// Applies `parse` to the key and size of each piece in `folder` and its subfolders. Skips keys up to `after`.
    pub(super) async fn list<T: Send + 'static>(
        &self,
        folder: &str,
        after: &str,
        parse: impl Fn(&str, u64) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>, ArchiveError> {
        // The attempts share `parse`, which need not be `Sync`.
        let parse = &Mutex::new(parse);
        let attempt = || async move {
            let mut found = Vec::new();
            let mut visit = |key: &str, size_bytes: u64| {
                found.extend(parse.lock()(key, size_bytes));
            };
            self.backend.list(folder, after, &mut visit).await?;
            Ok(found)
        };
        self.run("list", folder, attempt).await
    }

    /// The names of the top-level folders.
    pub(super) async fn folders(&self) -> Result<Vec<String>, ArchiveError> {
        self.run("list", "", || self.backend.folders()).await
    }

    /// Ignores keys that do not exist.
    pub(super) async fn delete(&self, keys: Vec<String>) -> Result<(), ArchiveError> {
        let Some(first) = keys.first() else { return Ok(()) };
        self.run("delete", first, || self.backend.delete(&keys)).await
    }

    async fn run<T, F: Future<Output = io::Result<T>>>(
        &self,
        verb: &str,
        key: &str,
        attempt: impl Fn() -> F,
    ) -> Result<T, ArchiveError> {
        let (mut first_failure, mut pause) = (None, PAUSE_MIN);
        loop {
            let error = match attempt().await {
                Ok(value) => {
                    self.observed.has_succeeded.store(true, Ordering::Relaxed);
                    return Ok(value);
                }
                Err(error) => error,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() >= self.patience || !self.may_recover(&error) {
                let reason = printable::line(error.to_string().chars().take(REASON_CHARS_MAX).collect::<String>());
                let hint = if is_refusal(&error) && self.is_directory() { SAME_USER_HINT } else { "" };
                return Err(ArchiveError::Storage(format!("cannot {verb} {}/{key}: {reason}{hint}", self.url)));
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn may_recover(&self, error: &io::Error) -> bool {
        match error.kind() {
            ErrorKind::Unsupported => false,
            // At first, these mean a wrong URL or wrong credentials. Later, they can be a remount or a key rotation.
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied => {
                self.observed.has_succeeded.load(Ordering::Relaxed)
            }
            _ => true,
        }
    }
}

fn is_refusal(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
}
