//! Connects the failover roles to the server's real store.

use std::future::pending;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use tokio::sync::{Mutex, SetOnce};
use tokio::time::sleep;

use super::base::Manifest;
use super::error::{ArchiveError, Job};
use super::failover::Local;
use super::following::Following;
use super::history::History;
use super::lineage::Lineage;
use super::lineage_file::{LineageFile, random};
use super::names::Point;
use super::plan::Leg;
use super::replay::{MapTarget, Replay};
use super::segment::download;
use super::shipper::Shipper;
use super::time::Moment;
use crate::backup::dump::note_copy;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::security::Security;
use crate::store::{Fence, Store, records};
use crate::support::receipt::Receipt;

pub(crate) struct Replica {
    pub(super) store: Arc<dyn Store>,
    fence: Arc<Fence>,
    lineage: Arc<LineageFile>,
    pub(super) shipper: Option<Shipper>,
    /// A primary checks the archive before its engine starts, so this is set later.
    applier: SetOnce<Mutex<Applier>>,
}

/// Applies archived writes to a running server.
pub(crate) struct Applier {
    pub(crate) replay: Replay,
    /// How long it takes until causal contexts cover a write.
    pub(crate) settling_time: Duration,
    pub(crate) block_bytes_max: usize,
    pub(crate) data_dir: PathBuf,
    pub(crate) engine: Engine,
    pub(crate) maps: Option<Maps>,
    pub(crate) security: Security,
}

impl Replica {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        fence: Arc<Fence>,
        lineage: Arc<LineageFile>,
        shipper: Option<Shipper>,
    ) -> Self {
        Self { store, fence, lineage, shipper, applier: SetOnce::new() }
    }

    pub(super) fn attach(&self, mut applier: Applier) {
        // The previous process may have ended in the middle of a segment.
        applier.replay.may_repeat = true;
        drop(self.applier.set(Mutex::new(applier)));
    }

    async fn write_following(&self, following: &Following) -> Result<Receipt, ArchiveError> {
        let mut receipt = Receipt::until_synced();
        self.store.put_record(records::STANDBY.into(), Some(following.encode()?), None, &mut receipt).await?;
        Ok(receipt)
    }
}

impl Applier {
    /// Makes the engine load the settings that were written directly to the store.
    async fn reload(&mut self) -> Result<(), ArchiveError> {
        if self.replay.has_changed_settings {
            self.engine.buckets().reload().await?;
            self.security.reload().await.map_err(|error| ArchiveError::Refused(error.to_string()))?;
            if let Some(maps) = &self.maps {
                maps.reload().await.map_err(|error| ArchiveError::Refused(error.to_string()))?;
            }
            self.replay.has_changed_settings = false;
        }
        Ok(())
    }
}

impl Local for Replica {
    fn now(&self) -> Moment {
        Moment::now()
    }

    fn random(&self) -> Result<u64, ArchiveError> {
        random()
    }

    fn actor(&self) -> u64 {
        self.store.identity()
    }

    fn fence(&self) -> &Fence {
        &self.fence
    }

    fn lineage(&self) -> Option<Lineage> {
        self.lineage.get()
    }

    fn update_lineage(&self, change: impl FnOnce(&mut Option<Lineage>)) -> Result<(), ArchiveError> {
        self.lineage.update(change)
    }

    fn backlog(&self) -> (Option<u64>, u64) {
        self.shipper.as_ref().map(|it| it.backlog.state()).map(|it| (it.shipped, it.position)).unwrap_or_default()
    }

    async fn ship(&self, history: &History, lineage: &Lineage) {
        let Some(shipper) = &self.shipper else { return pending().await };
        // The first base backup must contain the users that the server creates at startup.
        let budget = self.applier.wait().await.lock().await.engine.budget().clone();
        shipper.run(history, lineage, &budget).await;
    }

    async fn flush(&self) -> Result<u64, ArchiveError> {
        let Some(shipper) = &self.shipper else { return pending().await };
        shipper.flush().await
    }

    fn recheck_archive(&self) {
        self.shipper.iter().for_each(Shipper::recheck);
    }

    fn note_result(&self, job: Job, error: Option<&ArchiveError>) {
        self.shipper.iter().for_each(|shipper| shipper.note_result(job, error));
    }

    async fn save_following(&self, following: &Following) -> Result<(), ArchiveError> {
        let receipt = self.write_following(following).await?;
        self.store.hasten_sync();
        Ok(receipt.await?)
    }

    async fn apply(
        &self,
        leg: Leg,
        following: &mut Following,
        applied: impl Fn(Point) + Send + Sync,
    ) -> Result<(), ArchiveError> {
        let applier = &mut *self.applier.wait().await.lock().await;
        let mut downloads = download(&leg.history, leg.segments);
        while let Some(reader) = downloads.try_next().await? {
            applier.replay.following = Some(following.clone());
            let at = applier.replay.of_segment(reader, following.at, leg.until, &applied).await;
            following.at = applier.replay.following.take().map_or(following.at, |saved| saved.at);
            // Until the position is saved, a failure repeats the segment.
            applier.replay.may_repeat = true;
            let advanced = Following { at: at?, ..following.clone() };
            applier.reload().await?;
            drop(self.write_following(&advanced).await?);
            (*following, applier.replay.may_repeat) = (advanced, false);
        }
        Ok(())
    }

    async fn resync(&self, history: &History, base: Point) -> Result<(), ArchiveError> {
        let applier = &mut *self.applier.wait().await.lock().await;
        let manifest = Manifest::get(history, base).await?;
        let dump = || Box::new(manifest.open(history, base)) as Box<dyn Read + Send>;
        // Otherwise a long recovery would serve new objects under the old permissions.
        applier.replay.resync_settings(dump(), applier.block_bytes_max).await?;
        applier.reload().await?;
        let resynced = applier.replay.resync(dump, applier.block_bytes_max, &applier.data_dir).await;
        applier.reload().await.and(resynced)
    }

    fn become_standby(&self) {
        self.shipper.iter().for_each(Shipper::suspend);
    }

    async fn become_primary(&self, last_write: Moment) -> Result<Option<u64>, ArchiveError> {
        let applier = &mut *self.applier.wait().await.lock().await;
        // Until then, a removal might miss cells from the archive (`cassandra-store.md#causal-context-correctness`).
        sleep(applier.settling_time.saturating_sub(applier.replay.latest.max(last_write).age())).await;
        if let MapTarget::Store { store, .. } = &applier.replay.maps {
            note_copy(&**store, true).await?;
        }
        applier.replay.has_changed_settings = true;
        applier.reload().await?;
        applier.replay.loader().put_record(records::RESTORE.as_bytes(), None).await?;
        match &self.shipper {
            Some(shipper) => shipper.begin_log().await.map(Some),
            None => Ok(None),
        }
    }
}
