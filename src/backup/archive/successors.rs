//! Notices that the data directory of a history has been replaced. For a standby, that would look like an idle primary.

use std::collections::BTreeMap;

use super::base::Manifest;
use super::error::ArchiveError;
use super::history::History;
use super::names::Point;
use super::time::Moment;

/// The other histories of an archive. Those of the same host and path have the time of their first base.
#[derive(Default)]
pub(super) struct Successors(BTreeMap<u64, Option<Moment>>);

impl Successors {
    /// The name of a history that has begun in the place of this one, after its last write.
    pub(super) async fn find(
        &mut self,
        history: &History,
        base: Point,
        last_write: Moment,
    ) -> Result<Option<String>, ArchiveError> {
        let all = History::all(history.storage()).await?;
        self.0.retain(|id, _| all.iter().any(|other| other.id == *id));
        for other in all.iter().filter(|other| other.id != history.id) {
            if !self.0.contains_key(&other.id)
                && let Some(&first) = other.bases().await?.first()
            {
                let origin = Manifest::get(history, base).await?.origin;
                let is_successor = match Manifest::get(other, first).await {
                    Err(ArchiveError::Piece { .. }) => false,
                    manifest => manifest?.origin == origin,
                };
                self.0.insert(other.id, is_successor.then_some(first.time));
            }
        }
        Ok(all.iter().find(|other| self.0.get(&other.id).copied().flatten() > Some(last_write)).map(History::name))
    }
}
