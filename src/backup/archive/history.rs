//! A history: the bases and the log of one data directory, in a folder of the archive.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::error::ArchiveError;
use super::names::{BASES, LOG, Point, Segment};
use super::storage::Storage;
use super::time::Moment;

/// The key of a [`Promotion`].
pub(super) const PROMOTED: &str = "promoted";
/// The key of an [`Ending`].
pub(super) const ENDING: &str = "ending";
/// The key of an [`End`].
pub(super) const ENDED: &str = "ended";

/// The pauses between the attempts at a piece, in seconds.
const PAUSES: [u64; 5] = [1, 2, 4, 8, 16];

#[derive(Clone)]
pub(crate) struct History {
    storage: Storage,
    pub(super) id: u64,
}

/// A standby writes this when it takes over.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Promotion {
    /// A random number of the standby.
    pub(super) standby: u64,
    pub(super) time: Moment,
}

/// The former primary answers with this at once. Its last writes may take long.
#[derive(Serialize, Deserialize)]
pub(super) struct Ending {}

/// It writes this once the archive has all its writes.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct End {
    /// That of its last write.
    pub(super) position: u64,
    /// The one that it has seen. Another standby may have replaced the note since.
    pub(super) promotion: Option<Promotion>,
}

impl History {
    pub(crate) fn new(storage: Storage, id: u64) -> Self {
        Self { storage, id }
    }

    /// All histories of an archive, also those without a base.
    pub(crate) async fn all(storage: &Storage) -> Result<Vec<Self>, ArchiveError> {
        let of_name = |name: &String| {
            Some(Self::new(storage.clone(), u64::from_str_radix(name, 16).ok()?)).filter(|it| it.name() == *name)
        };
        Ok(storage.folders().await?.iter().filter_map(of_name).collect())
    }

    pub(crate) fn name(&self) -> String {
        format!("{:016x}", self.id)
    }

    pub(super) fn storage(&self) -> &Storage {
        &self.storage
    }

    pub(crate) fn archive_url(&self) -> &str {
        self.storage.url()
    }

    fn key(&self, key: &str) -> String {
        format!("{}/{key}", self.name())
    }

    /// What `parse` makes of each key in a folder, and of the size of its piece.
    pub(super) async fn list<T: Send + 'static>(
        &self,
        folder: &str,
        after: Option<&str>,
        parse: impl Fn(&str, u64) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>, ArchiveError> {
        let (prefix, after) = (self.key(""), after.map(|after| self.key(after)).unwrap_or_default());
        self.storage.list(&self.key(folder), &after, move |key, bytes| parse(key.strip_prefix(&prefix)?, bytes)).await
    }

    /// The complete bases, the oldest first.
    pub(super) async fn bases(&self) -> Result<Vec<Point>, ArchiveError> {
        let mut bases = self.list(BASES, None, |key, _| Point::parse(key.split_once('/')?.1)).await?;
        bases.sort_by_key(|base| (base.time, base.position));
        Ok(bases)
    }

    /// The segments that end after a position, and their size. One without its first piece is not finished.
    pub(super) async fn sized_segments(&self, after: u64) -> Result<(Vec<Segment>, u64), ArchiveError> {
        let parse = |key: &str, bytes| Some((Segment::parse(key)?, bytes));
        let listed = self.list(LOG, Some(&Segment::key_after(after)), parse).await?;
        let size_bytes = listed.iter().map(|(_, bytes)| bytes).sum();
        let further: BTreeSet<_> = listed.iter().map(|(piece, _)| *piece).filter(|(_, number)| *number > 0).collect();
        let segments = listed.into_iter().filter(|((_, number), _)| *number == 0).map(|((segment, _), _)| Segment {
            missing: (1..=segment.more).find(|number| !further.contains(&(segment, *number))),
            ..segment
        });
        Ok((segments.collect(), size_bytes))
    }

    pub(super) async fn segments(&self, after: u64) -> Result<Vec<Segment>, ArchiveError> {
        Ok(self.sized_segments(after).await?.0)
    }

    pub(super) async fn promotion(&self) -> Result<Option<Promotion>, ArchiveError> {
        self.get_json(PROMOTED).await
    }

    /// Only later listings have all that the former primary has shipped.
    pub(super) async fn end(&self) -> Result<Option<End>, ArchiveError> {
        self.get_json(ENDED).await
    }

    pub(super) async fn put(&self, key: &str, content: Bytes) -> Result<(), ArchiveError> {
        self.storage.put(&self.key(key), content).await
    }

    /// Writes one of many pieces, all of which a failure would waste.
    pub(super) async fn put_patiently(&self, key: &str, content: Bytes) -> Result<(), ArchiveError> {
        patiently(|| self.put(key, content.clone())).await
    }

    /// Reads one of many pieces, which must be there.
    pub(super) async fn get(&self, key: &str) -> Result<Bytes, ArchiveError> {
        let whole_key = self.key(key);
        patiently(|| self.storage.get(&whole_key)).await?.ok_or_else(|| self.fault(key, "is missing"))
    }

    pub(super) async fn put_json(&self, key: &str, content: &impl Serialize) -> Result<(), ArchiveError> {
        let content = serde_json::to_vec(content).map_err(|error| self.fault(key, error))?;
        self.put(key, content.into()).await
    }

    pub(super) async fn get_json<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, ArchiveError> {
        let content = self.storage.get(&self.key(key)).await?;
        content.map(|content| serde_json::from_slice(&content).map_err(|_| self.fault(key, "is damaged"))).transpose()
    }

    pub(super) async fn delete(&self, keys: impl IntoIterator<Item = String>) -> Result<(), ArchiveError> {
        let keys = keys.into_iter().map(|key| self.key(&key)).collect();
        self.storage.delete(keys).await
    }

    pub(super) fn fault(&self, key: &str, fault: impl ToString) -> ArchiveError {
        ArchiveError::Piece { url: format!("{}/{}", self.storage.url(), self.key(key)), fault: fault.to_string() }
    }
}

async fn patiently<T, F: Future<Output = Result<T, ArchiveError>>>(attempt: impl Fn() -> F) -> Result<T, ArchiveError> {
    for pause in PAUSES {
        match attempt().await {
            Err(_) => sleep(Duration::from_secs(pause)).await,
            done => return done,
        }
    }
    attempt().await
}
