//! Relates a store to an archive outside a running role: before a server starts, and after a restore or an import.

use std::path::Path;

use bytes::Bytes;
use tokio::time::sleep;

use super::decide::SILENCE_TIME;
use super::error::ArchiveError;
use super::following::Following;
use super::history::History;
use super::lineage::{Departure, Lineage};
use super::lineage_file::{self, LineageFile, random};
use super::marks::Mark;
use super::names::Point;
use super::plan::Plan;
use super::record::{Branch, Reason, Source};
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, Tree, TreeReader};
use crate::support::fault;

/// An archive, as the server with one origin finds it.
pub(crate) struct Overview {
    tree: Tree,
    origin: String,
}

impl Overview {
    pub(crate) async fn read(storage: &Storage, origin: &str) -> Result<Self, ArchiveError> {
        Ok(Self { tree: TreeReader::new(storage).read_all().await?, origin: origin.to_owned() })
    }

    pub(crate) fn has_data(&self) -> bool {
        self.tree.nodes().any(Node::may_have_data)
    }

    /// A history whose data a start with an empty store would hide. The name and path of a server can change, so the
    /// histories of other origins count too.
    pub(crate) fn used_history(&self) -> Option<String> {
        let other = || self.tree.candidates().into_iter().find(|node| node.may_have_data());
        self.tree.last_of(&self.origin).or_else(other).map(Node::to_string)
    }

    /// The current history, if its primary has this server's name and path.
    pub(super) fn current_of_origin(&self) -> Option<&Node> {
        self.tree.last_of(&self.origin).filter(|own| self.tree.is_main(own) && own.is_archived())
    }

    /// Whether a promotion has made this server the current primary. The origin does not show that if the replaced
    /// primary had the same one.
    pub(crate) fn was_promoted_here(&self) -> bool {
        let Some(own) = self.current_of_origin().map(Node::place) else { return false };
        let earlier = self.tree.members(own.line).filter(|node| node.place().rank.term < own.rank.term);
        let replaced = earlier.max_by_key(|node| node.place().rank);
        own.rank.term > 0 && replaced.is_none_or(|replaced| replaced.record.origin != self.origin)
    }

    /// Whether a server that is configured as a standby, and has an empty store, must restore itself as the primary.
    pub(crate) async fn should_resume(&self, storage: &Storage) -> Result<bool, ArchiveError> {
        if fault::is_planted("trust-origin") {
            return Ok(self.current_of_origin().is_some());
        }
        let Some(own) = self.current_of_origin().filter(|_| self.was_promoted_here()) else { return Ok(false) };
        let (history, marks) = (History::new(storage.clone(), own.id), own.folder.marks);
        if marks.stopped_at().is_some() || marks.has_left() {
            return Ok(!marks.has_left());
        }
        history.mark(Mark::Ping(marks.pongs + 1)).await?;
        sleep(SILENCE_TIME).await;
        Ok(!history.marks().await?.show_life_since(marks))
    }

    /// The history of the standby that took over from this origin, if one did.
    pub(crate) fn promoted_successor(&self) -> Option<String> {
        self.tree.promoted_successor(&self.origin).map(Node::to_string)
    }

    /// Whether a promotion has ended the history that a directory writes.
    pub(crate) fn has_replaced(&self, file: &LineageFile) -> bool {
        let id = file.get().map(|it| it.source.and_then(|source| source.continues).unwrap_or(it.history));
        id.and_then(|id| self.tree.node(id)).is_some_and(|node| node.folder.promotion.is_some())
    }

    pub(crate) fn are_unrelated(&self, first: u64, second: u64) -> bool {
        let line = |id| self.tree.node(id).map(|node| self.tree.last_line(node.place().line));
        line(first).zip(line(second)).is_some_and(|(a, b)| a != b)
    }
}

/// What a store contains when it is first archived.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Data,
    Nothing { is_intended: bool },
}

impl LineageFile {
    /// Gives a directory its first history.
    pub(crate) fn begin(&self, actor: u64, content: Content) -> Result<(), ArchiveError> {
        let reason = match content {
            Content::Data => Reason::Existing,
            Content::Nothing { is_intended: true } => Reason::New,
            Content::Nothing { is_intended: false } => Reason::Empty,
        };
        let lineage = Lineage::new(actor, random()?, Moment::now(), Source::new(reason));
        // The role saves it again before it writes to the archive.
        drop(self.update(|saved| *saved = Some(lineage)));
        Ok(())
    }

    /// Records the configured archive at startup. Returns the former archives that the server must still contact.
    pub(crate) fn note_archive(&self, written: Option<&Storage>) -> Vec<Departure> {
        if self.exists() {
            let (url, endpoint) = (written.map(Storage::url), written.map_or("", Storage::endpoint));
            // If this fails, the next start finds the same change.
            drop(self.update(|saved| saved.iter_mut().for_each(|it| it.note_archive(url, endpoint))));
        }
        self.get().map(Lineage::open_departures).unwrap_or_default()
    }

    /// Whether the store was restored, repaired or copied, and has not been archived since.
    pub(crate) fn is_new_history(&self) -> bool {
        self.get().is_some_and(|lineage| lineage.source.is_some())
    }

    /// Tells standbys that the store has changed since its server stopped cleanly.
    pub(crate) async fn withdraw_clean_stop(&self, storage: &Storage) -> Result<(), ArchiveError> {
        let Some(Lineage { history, record: Some(_), .. }) = self.get() else { return Ok(()) };
        let tree = TreeReader::new(storage).read_all().await?;
        let Some(node) = tree.node(history).filter(|node| node.folder.marks.stopped_at().is_some()) else {
            return Ok(());
        };
        History::new(storage.clone(), history).mark_start(node.folder.marks, &node.record.origin).await.map(drop)
    }
}

impl Following {
    /// The record of a primary that keeps `standby_of_archive` in its configuration.
    pub(crate) fn of_primary() -> Self {
        Self { is_promoted: true, ..Self::new(0, 0, Point::default()) }
    }
}

impl Plan {
    /// The standby's record for a store that is restored up to `at`.
    pub(crate) fn standby_record(&self, at: Point) -> Result<Bytes, ArchiveError> {
        Ok(Following::new(random()?, self.history.id, at).encode()?)
    }

    /// Records where a restored data directory comes from, so that its history gets a parent.
    pub(crate) fn record_source(&self, restored: &RestoredStore<'_>) -> Result<(), ArchiveError> {
        let &RestoredStore { backlog_dir, actor, position, at, is_complete, is_automatic } = restored;
        let now = Moment::now();
        let source = Source {
            parent: Some(Branch { history: self.history.id, point: at, is_complete }),
            start: Some(Point { position, time: at.time, run: now.0 }),
            rollback: self.rollback,
            ..Source::new(if is_automatic { Reason::Recovery } else { Reason::Restore })
        };
        let mut lineage = Lineage::new(actor, random()?, now, source);
        lineage.archive = Some(self.history.archive_url().to_owned());
        lineage_file::write(backlog_dir, &lineage)
    }
}

pub(crate) struct RestoredStore<'a> {
    pub(crate) backlog_dir: &'a Path,
    pub(crate) actor: u64,
    /// The position of the new store's last write.
    pub(crate) position: u64,
    /// The same state in the restored history.
    pub(crate) at: Point,
    /// Whether nothing was left out.
    pub(crate) is_complete: bool,
    pub(crate) is_automatic: bool,
}
