//! A history: the bases and the log of one data directory, in a folder of the archive.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::error::ArchiveError;
use super::marks::{MARKS, Mark, Marks};
use super::names::{BASES, LOG, Point, Segment};
use super::storage::Storage;
use super::time::Moment;
use crate::support::sorting::{CollectTree, DynSort};

/// The key of a [`Promotion`].
pub(super) const PROMOTED: &str = "promoted";
/// The key of an [`Ending`].
pub(super) const ENDING: &str = "ending";
/// The key of an [`End`].
pub(super) const ENDED: &str = "ended";
/// The key of the history's record.
pub(super) const RECORD: &str = "marks/history";
/// The key of the claim of its successor.
pub(super) const SUCCESSOR: &str = "marks/successor";

#[derive(Clone)]
pub(crate) struct History {
    storage: Storage,
    pub(super) id: u64,
}

/// A standby writes this when it takes over.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Promotion {
    /// The history that begins with the promotion. 0.3.0 writes a random number of the standby instead.
    pub(super) standby: u64,
    pub(super) time: Moment,
}

/// The former primary writes this as soon as it sees the promotion, because uploading its last writes may take long.
#[derive(Serialize, Deserialize)]
pub(super) struct Ending {}

/// The former primary writes this once the archive has all its writes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct End {
    /// The position of its last write.
    pub(super) position: u64,
    /// The promotion that it has seen. A standby of 0.3.0 may have overwritten the marker since.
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

    /// Another history in the same archive.
    pub(super) fn sibling(&self, id: u64) -> Self {
        Self::new(self.storage.clone(), id)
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
        let listed = bases.clone();
        bases.dyn_sort_by_key(|base| {
            // A base from a clock that was ahead precedes those that were made after the correction.
            let later = listed.iter().take_while(|_| base.time.is_in_future()).filter(|it| it.position > base.position);
            (later.map(|it| it.time).fold(base.time, Moment::min), base.position)
        });
        Ok(bases)
    }

    /// The segments that end after a position, and their size. One without its first piece is not finished.
    pub(super) async fn sized_segments(&self, after: u64) -> Result<(Vec<Segment>, u64), ArchiveError> {
        let parse = |key: &str, bytes| Some((Segment::parse(key)?, bytes));
        let listed = self.list(LOG, Some(&Segment::key_after(after)), parse).await?;
        let size_bytes = listed.iter().map(|(_, bytes)| bytes).sum();
        let further: BTreeSet<_> =
            listed.iter().map(|(piece, _)| *piece).filter(|(_, number)| *number > 0).collect_tree();
        let segments =
            listed.into_iter().filter(|((_, number), _)| *number == 0).map(|((segment, _), size_bytes)| Segment {
                size_bytes,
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
        self.storage.patient().put(&self.key(key), content).await
    }

    /// Reads one of many pieces, which must be there.
    pub(super) async fn get(&self, key: &str) -> Result<Bytes, ArchiveError> {
        self.storage.patient().get(&self.key(key)).await?.ok_or_else(|| self.fault(key, "is missing"))
    }

    pub(super) async fn put_json(&self, key: &str, content: &impl Serialize) -> Result<(), ArchiveError> {
        let content = serde_json::to_vec(content).map_err(|error| self.fault(key, error))?;
        self.put(key, content.into()).await
    }

    /// Writes a file unless it exists, and returns what the file then contains.
    pub(super) async fn create_json<T: Serialize + DeserializeOwned>(
        &self,
        key: &str,
        content: &T,
    ) -> Result<T, ArchiveError> {
        let content = serde_json::to_vec(content).map_err(|error| self.fault(key, error))?;
        let stored = self.storage.create(&self.key(key), content.into()).await?;
        serde_json::from_slice(&stored).map_err(|_| self.fault(key, "is damaged"))
    }

    /// Whether a small file exists.
    pub(super) async fn has(&self, key: &str) -> Result<bool, ArchiveError> {
        Ok(self.storage.get(&self.key(key)).await?.is_some())
    }

    pub(super) async fn marks(&self) -> Result<Marks, ArchiveError> {
        Ok(Marks::of(&self.list(MARKS, None, |key, _| Mark::parse(key)).await?))
    }

    pub(super) async fn mark(&self, mark: Mark) -> Result<(), ArchiveError> {
        self.put(&mark.key(), Bytes::new()).await
    }

    /// Writes the start mark that follows these marks, and returns its number.
    pub(super) async fn mark_start(&self, marks: Marks, origin: &str) -> Result<u64, ArchiveError> {
        let marked = self.put_json(&Mark::Start(marks.starts + 1).key(), &origin).await;
        if let (Err(_), Some(position)) = (&marked, marks.stopped_at()) {
            // A full archive still allows deletes, and standbys must not trust the earlier stop.
            drop(self.delete([Mark::Stop { start: marks.starts, position }.key()]).await);
        }
        marked.map(|()| marks.starts + 1)
    }

    pub(super) async fn delete_outdated_marks(&self) -> Result<(), ArchiveError> {
        let all = self.list(MARKS, None, |key, _| Mark::parse(key)).await?;
        let latest = Marks::of(&all);
        let outdated: Vec<_> = all.into_iter().filter(|mark| latest.outdate(*mark)).map(Mark::key).collect();
        self.delete(outdated).await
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
