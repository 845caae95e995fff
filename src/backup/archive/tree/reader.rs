//! Reads the [`Tree`] from an archive.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{Folder, Node, Tree};
use crate::backup::archive::base::Manifest;
use crate::backup::archive::error::{ArchiveError, collect_fault};
use crate::backup::archive::history::{ENDING, History, RECORD, SUCCESSOR};
use crate::backup::archive::marks::{MARKS, Mark, Marks};
use crate::backup::archive::storage::Storage;

const CONCURRENT_FOLDERS: usize = 4;

/// Remembers what it has read, because every request to S3 costs money.
pub(in crate::backup::archive) struct TreeReader {
    storage: Storage,
    folders: BTreeMap<u64, Folder>,
}

impl TreeReader {
    pub(in crate::backup::archive) fn new(storage: &Storage) -> Self {
        Self { storage: storage.clone(), folders: BTreeMap::new() }
    }

    pub(in crate::backup::archive) async fn read_all(&mut self) -> Result<Tree, ArchiveError> {
        self.read(|_| true).await
    }

    /// Reads new histories, and those known histories that `is_wanted` selects.
    pub(in crate::backup::archive) async fn read(
        &mut self,
        is_wanted: impl Fn(&Node) -> bool + Send,
    ) -> Result<Tree, ArchiveError> {
        let (known, mut histories) = (Tree::new(&self.folders), History::all(&self.storage).await?);
        self.folders.retain(|id, _| histories.iter().any(|history| history.id == *id));
        histories.retain(|history| known.node(history.id).is_none_or(|node| node.is_pending() || is_wanted(node)));
        let known = |history: &History| self.folders.get(&history.id).cloned().unwrap_or_default();
        let reads: Vec<_> = histories.into_iter().map(|history| read_folder(known(&history), history)).collect();
        let read: Vec<_> = stream::iter(reads).buffered(CONCURRENT_FOLDERS).try_collect().await?;
        let changed: Vec<_> = read.iter().map(|(id, _)| *id).collect();
        self.folders.extend(read);
        self.read_last_writes(&changed).await?;
        self.read_unrecorded_positions().await?;
        Ok(Tree::new(&self.folders))
    }

    /// Finds the end of each log of 0.3.0 that has the same origin as another history.
    async fn read_last_writes(&mut self, changed: &[u64]) -> Result<(), ArchiveError> {
        let mut wanted = Vec::new();
        for (id, folder) in &self.folders {
            if (changed.contains(id) || folder.last_write.is_none())
                && self.folders.iter().any(|(other_id, other)| other_id != id && folder.may_be_overwritten_by(other))
            {
                wanted.extend(folder.last_write.max(folder.bases.last().copied()).map(|known| (*id, known)));
            }
        }
        for (id, known) in wanted {
            let segments = History::new(self.storage.clone(), id).segments(known.position).await?;
            let last_write = segments.iter().map(|segment| segment.end).chain([known]).max();
            self.folders.entry(id).and_modify(|folder| folder.last_write = last_write);
        }
        Ok(())
    }

    /// Checks whether a primary of 0.3.0 that was taken for silent has written since.
    async fn read_unrecorded_positions(&mut self) -> Result<(), ArchiveError> {
        let mut silent = Vec::new();
        for (id, folder) in &self.folders {
            silent.extend(folder.claim.as_ref().and_then(|claim| Some((*id, claim.silent_since?))));
            silent.extend(folder.record.as_ref().and_then(|it| it.challenge).map(|it| (it.history, it.activity)));
        }
        for (id, activity) in silent {
            if let Some(folder) = self.folders.get_mut(&id)
                && folder.record.is_none()
                && folder.unrecorded_position <= activity.position
            {
                let segments = History::new(self.storage.clone(), id).segments(activity.position).await?;
                let ends = segments.iter().map(|segment| segment.end.position);
                folder.unrecorded_position = ends.fold(folder.unrecorded_position, u64::max);
            }
        }
        Ok(())
    }
}

async fn read_folder(known: Folder, history: History) -> Result<(u64, Folder), ArchiveError> {
    let (keys, promotion) = tokio::join!(history.list(MARKS, None, |key, _| Some(key.to_owned())), history.promotion());
    let (keys, mut faults) = (keys?, Vec::new());
    let has = |wanted: &str| keys.iter().any(|key| key == wanted);
    let marks: Vec<_> = keys.iter().filter_map(|key| Mark::parse(key)).collect();
    let mut folder = Folder {
        record: known.record.filter(|_| has(RECORD)),
        marks: Marks::of(&marks),
        merges: marks.iter().filter_map(|mark| if let Mark::Merged(it) = mark { Some(*it) } else { None }).collect(),
        promotion: collect_fault(promotion, &mut faults)?.flatten(),
        origin: known.origin,
        unrecorded_position: known.unrecorded_position,
        last_write: known.last_write,
        ..Folder::default()
    };
    if folder.record.is_none() && has(RECORD) {
        folder.record = collect_fault(history.get_json(RECORD).await, &mut faults)?.flatten();
    }
    if folder.marks.starts != known.marks.starts {
        let start = history.get_json(&Mark::Start(folder.marks.starts).key()).await;
        folder.origin = collect_fault(start, &mut faults)?.flatten();
    }
    if has(SUCCESSOR) {
        folder.claim = collect_fault(history.get_json(SUCCESSOR).await, &mut faults)?.flatten();
    }
    if folder.promotion.is_some() {
        folder.end = collect_fault(history.end().await, &mut faults)?.flatten();
        folder.is_ending = folder.end.is_some() || history.has(ENDING).await?;
    }
    folder.bases = history.bases().await?;
    if let (None, None, Some(&base)) = (&folder.record, &folder.origin, folder.bases.last()) {
        let manifest = collect_fault(Manifest::get(&history, base).await, &mut Vec::new())?;
        folder.origin = manifest.map(|manifest| manifest.origin);
    }
    Ok((history.id, Folder { faults, ..folder }))
}
