//! Keeps a primary from overwriting the maps of another database.
//!
//! The *origin* of maps is the identity of the data directory in which they were first written. Copies, restores and
//! standbys inherit it. Versions can be compared only among maps of the same origin.

use bytes::Bytes;

use super::partitions::Inner;
use super::{MapError, Maps, StandbyMark, detached, gate};
use crate::domain::atomix::{Digest, KeyState, MapEntry, Numbers, PageLimits, Partition};
use crate::store::records::{self, MAP_ORIGIN, MAP_STANDBYS};
use crate::support::receipt::Receipt;

const PAGE: PageLimits = PageLimits { entries_max: 256, size_bytes_max: 1024 * 1024 };

/// A server that wants to make another one its standby.
pub(crate) struct Adopter {
    /// The identity of its data directory.
    pub(crate) node: u64,
    pub(crate) origin: u64,
    /// Whether it has replicated to the other server before.
    pub(crate) is_known: bool,
    /// Whether the other server must remove all its keys first.
    pub(crate) replaces: bool,
}

impl Maps {
    pub(crate) async fn origin(&self) -> Result<u64, MapError> {
        Ok(self.inherited_origin().await?.unwrap_or(self.node()))
    }

    async fn inherited_origin(&self) -> Result<Option<u64>, MapError> {
        Ok(records::map_origin(&self.inner.store.records().await?.records))
    }

    /// Whether these maps, or those from which they were copied, have replicated to a server.
    pub(crate) async fn knows_standby(&self, node: u64) -> Result<bool, MapError> {
        Ok(!self.marks_of(node).await?.is_empty())
    }

    /// Deletes the stored progress of a standby, so that all keys are compared next time.
    pub(crate) async fn forget_standby(&self, node: u64) -> Result<(), MapError> {
        let mut receipt = Receipt::until_synced();
        for name in self.marks_of(node).await? {
            self.inner.store.put_record(name, None, None, &mut receipt).await?;
        }
        self.inner.when_synced(Ok(()), receipt).await
    }

    /// The names of the records with the progress of a standby. It has one for each address that it has had.
    async fn marks_of(&self, node: u64) -> Result<Vec<Bytes>, MapError> {
        let is_its_mark = |(name, value): &(Bytes, Bytes)| {
            name.starts_with(MAP_STANDBYS.as_bytes())
                && serde_json::from_slice::<StandbyMark>(value).is_ok_and(|mark| mark.node == node)
        };
        Ok(self.inner.store.records().await?.records.into_iter().filter(is_its_mark).map(|(name, _)| name).collect())
    }

    /// Makes these maps a standby of `adopter`. Returns false, and changes nothing, if they belong to another database.
    pub(crate) async fn adopt(&self, adopter: Adopter) -> Result<bool, MapError> {
        if self.inner.gate.get().is_some() {
            return Err(gate::REFUSED);
        }
        let inherited = self.inherited_origin().await?;
        if !adopter.replaces && inherited.unwrap_or(self.node()) == adopter.origin {
            return Ok(true);
        }
        // Pairs that began before 0.7.0 have no common origin yet.
        let is_old_pair = inherited.is_none() && (adopter.is_known || self.knows_standby(adopter.node).await?);
        if adopter.replaces || !is_old_pair {
            // A former primary would resume without sending the keys that another primary has removed here.
            if !adopter.replaces && (adopter.is_known || self.has_live_keys().await?) {
                return Ok(false);
            }
            for partition in self.partitions().all() {
                self.clear(partition, adopter.replaces).await?;
            }
        }
        let (origin, mut receipt) = (Bytes::copy_from_slice(&adopter.origin.to_be_bytes()), Receipt::until_synced());
        self.inner.store.put_record(MAP_ORIGIN.into(), Some(origin), None, &mut receipt).await?;
        self.inner.when_synced(Ok(true), receipt).await
    }

    async fn has_live_keys(&self) -> Result<bool, MapError> {
        for partition in self.partitions().all() {
            let mut next = Some(Bytes::new());
            while let Some(after) = next {
                let page = self.keys(partition, after, PAGE).await?;
                if page.keys.iter().any(|key| !key.removed) {
                    return Ok(true);
                }
                next = Some(page.next).filter(|next| !next.is_empty());
            }
        }
        Ok(false)
    }

    /// Deletes the tombstones of a partition, which would hide a new primary's entries, and also its live keys if asked.
    async fn clear(&self, partition: Partition, includes_live: bool) -> Result<(), MapError> {
        let mut next = Some(Bytes::new());
        while let Some(after) = next {
            let inner = self.inner.clone();
            let clearing = async move {
                let mut receipt = Receipt::default();
                (inner.clear_page(partition, after, includes_live, &mut receipt).await, receipt)
            };
            next = Some(detached(clearing, &mut Receipt::default()).await?).filter(|next| !next.is_empty());
        }
        Ok(())
    }
}

impl Inner {
    /// Returns the start of the next page.
    async fn clear_page(
        &self,
        partition: Partition,
        after: Bytes,
        includes_live: bool,
        receipt: &mut Receipt,
    ) -> Result<Bytes, MapError> {
        let mut held = self.hold(partition, PAGE.size_bytes_max).await?;
        let page = self.store.map_keys(partition, after, PAGE, receipt).await?;
        let (mut entries, mut forgotten) = (Vec::new(), Vec::new());
        for KeyState { key, mut digest, removed } in page.keys.into_iter().filter(|key| key.removed || includes_live) {
            if !removed {
                // A store deletes only tombstones, so the commit first writes one.
                digest = Digest { timestamp: digest.timestamp.saturating_add(1), ..digest };
                entries.push((key.clone(), MapEntry { digest, value: None }));
            }
            forgotten.push((key, digest));
        }
        // The new primary may have any term. A client's first write here takes over, even if no entry has arrived.
        let position = held.numbers.position + entries.len() as u64;
        let numbers = Numbers { follows: true, fence: 0, position, ..held.numbers };
        self.note_forgotten(&mut held, partition, position).await?;
        self.commit(held, partition, numbers, entries, forgotten, receipt).await?;
        Ok(page.next)
    }
}
