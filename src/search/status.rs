//! What the follower tells queries and operators of each index.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Notify, watch};

use super::index::Index;
use super::solr::problem::ProblemCounts;
use crate::domain::feed::Position;
use crate::domain::printable;
use crate::domain::search::{Catalog, IndexId, Revision};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

#[derive(Clone, Default)]
pub(super) struct Board {
    statuses: watch::Sender<HashMap<IndexId, Status>>,
    round_requests: Arc<Notify>,
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) index: Option<Index>,
    /// The catalog whose buckets it has in full, if any.
    pub(super) complete: Option<Revision>,
    /// While the index is complete, every write up to this position is searchable.
    pub(super) watermark: Position,
    /// Why its last update has failed.
    pub(super) failure: Option<String>,
    /// Whether a query has failed to read it, and it was not checked since.
    pub(super) is_suspect: bool,
    pub(super) behind_since: Option<Instant>,
    /// The objects that the present build has read, and the types and buckets that it has not finished.
    pub(super) objects_listed: u64,
    pub(super) listings_left: usize,
    pub(super) size_bytes: u64,
    pub(super) rejected: u64,
    pub(super) builds: u64,
}

impl Board {
    /// Makes it have exactly these indexes.
    pub(super) fn keep(&self, ids: &[IndexId]) {
        self.statuses
            .send_modify(|all| *all = ids.iter().map(|id| (*id, all.remove(id).unwrap_or_default())).collect());
    }

    pub(super) fn update(&self, id: IndexId, change: impl FnOnce(&mut Status)) {
        self.statuses.send_if_modified(|all| all.get_mut(&id).map(change).is_some());
    }

    pub(super) fn look<T>(&self, id: IndexId, look: impl FnOnce(&Status) -> T) -> T {
        look(self.statuses.borrow().get(&id).unwrap_or(&Status::default()))
    }

    /// Looks after each change, until that finds something.
    pub(super) async fn until<T>(&self, id: IndexId, look: impl Fn(Option<&Status>) -> Option<T>) -> T {
        let mut changes = self.statuses.subscribe();
        loop {
            if let Some(found) = look(changes.borrow_and_update().get(&id)) {
                return found;
            }
            // This has the sender.
            drop(changes.changed().await);
        }
    }

    /// Makes the follower start its next round without a pause.
    pub(super) fn request_round(&self) {
        self.round_requests.notify_one();
    }

    pub(super) async fn round_requested(&self) {
        self.round_requests.notified().await;
    }

    pub(super) fn report<T>(&self, catalog: &Catalog, of: fn(&Status, String, Revision) -> T) -> Vec<T> {
        let one = |name, id| self.look(id, |status| of(status, printable::line(name), catalog.revision(id)));
        catalog.indexes.iter().map(|(name, index)| one(name, index.id)).collect()
    }
}

impl Status {
    /// Precedes the index name in the name of a notice.
    pub(super) const NOTICE_PREFIX: &str = "search index ";

    /// The index, if it may answer a query that began at this revision.
    pub(super) fn complete_for(&self, asked: Revision) -> Option<&Index> {
        let is_sound = self.failure.is_none() && !self.is_suspect;
        self.index.as_ref().filter(|_| is_sound && self.complete.is_some_and(|complete| complete.covers(asked)))
    }

    /// Why it does not answer.
    pub(super) fn obstacle(&self) -> String {
        match (&self.failure, self.objects_listed, self.listings_left) {
            (Some(failure), ..) => format!("cannot be updated: {failure}"),
            _ if self.index.is_none() || self.is_suspect => "is being opened and checked".to_owned(),
            (.., 0) => format!("is catching up, and has {} documents", self.documents()),
            (_, read, left) => format!("is being built: objects read: {read}, buckets and bucket types left: {left}"),
        }
    }

    fn documents(&self) -> u64 {
        self.index.as_ref().map_or(0, Index::document_count)
    }

    fn problems(&self) -> ProblemCounts {
        self.index.as_ref().map(Index::problem_counts).unwrap_or_default()
    }

    fn lag_seconds(&self) -> f64 {
        self.behind_since.map_or(0.0, |since| since.elapsed().as_secs_f64())
    }

    pub(super) fn measures(&self, name: String, revision: Revision) -> Vec<Measure> {
        vec![
            Measure::labelled(&metrics::SEARCH_READY, name.clone(), self.complete_for(revision).is_some()),
            Measure::labelled(&metrics::SEARCH_LAG, name.clone(), self.lag_seconds()),
            Measure::labelled(&metrics::SEARCH_DOCUMENTS, name.clone(), self.documents()),
            Measure::labelled(&metrics::SEARCH_BYTES, name.clone(), self.size_bytes),
            Measure::labelled(&metrics::SEARCH_REJECTED, name.clone(), self.rejected),
            Measure::labelled(&metrics::SEARCH_MISSING, name.clone(), self.problems().missing),
            Measure::labelled(&metrics::SEARCH_INCOMPLETE, name.clone(), self.problems().incomplete),
            Measure::labelled(&metrics::SEARCH_BUILDS, name, self.builds),
        ]
    }

    pub(super) fn notice(&self, name: String, revision: Revision) -> Notice {
        let (documents, lag, rejected) = (self.documents(), self.lag_seconds(), self.rejected);
        let ProblemCounts { missing, incomplete } = self.problems();
        let text = format!(
            "{documents} documents, {lag:.1} s behind, {rejected} rejected, {missing} missing, {incomplete} incomplete"
        );
        let (text, problem) = match self.complete_for(revision) {
            Some(_) => (text, None),
            None if self.failure.is_some() => (text, Some(format!("it {}", self.obstacle()))),
            None => (format!("{text}; it {}", self.obstacle()), None),
        };
        Notice { name: format!("{}{name}", Self::NOTICE_PREFIX), text, problem }
    }
}
