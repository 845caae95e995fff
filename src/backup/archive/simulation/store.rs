//! A model of a server's store.

use std::sync::{Arc, MutexGuard};

use super::disk::Disk;
use super::machine::Machine;
use super::shipper::Shipper;
use crate::backup::archive::error::{ArchiveError, Job};
use crate::backup::archive::failover::Local;
use crate::backup::archive::following::Following;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::names::Point;
use crate::backup::archive::plan::Leg;
use crate::backup::archive::time::Moment;
use crate::store::Fence;

pub(super) struct Store {
    machine: Arc<Machine>,
    fence: Fence,
    pub(super) shipper: Shipper,
}

impl Store {
    pub(super) fn new(machine: Arc<Machine>) -> Self {
        Self { shipper: Shipper::new(machine.clone()), machine, fence: Fence::new(false) }
    }

    #[track_caller]
    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.machine.disk.lock()
    }
}

impl Local for Store {
    fn now(&self) -> Moment {
        self.machine.now()
    }

    fn random(&self) -> Result<u64, ArchiveError> {
        Ok(self.machine.world.id())
    }

    fn actor(&self) -> u64 {
        self.disk().actor
    }

    fn fence(&self) -> &Fence {
        &self.fence
    }

    fn lineage(&self) -> Option<Lineage> {
        self.disk().lineage.clone()
    }

    fn update_lineage(&self, change: impl FnOnce(&mut Option<Lineage>)) -> Result<(), ArchiveError> {
        let (mut disk, world) = (self.disk(), &self.machine.world);
        change(&mut disk.lineage);
        disk.lineage.iter().for_each(|lineage| self.machine.ledger.lock().check_fencing(world, lineage));
        Ok(())
    }

    fn backlog(&self) -> (Option<u64>, u64) {
        let disk = self.disk();
        (disk.shipped, disk.position())
    }

    async fn ship(&self, history: &History, lineage: &Lineage) {
        self.shipper.run(history, lineage).await;
    }

    async fn flush(&self) -> Result<u64, ArchiveError> {
        let history = self.lineage().map(|lineage| lineage.history);
        self.shipper.ship_while(|| self.shipper.progress.lock().checked != history).await;
        let position = self.backlog().1;
        self.shipper.ship_through(position).await;
        Ok(position)
    }

    fn recheck_archive(&self) {
        self.shipper.recheck();
    }

    fn note_result(&self, _: Job, _: Option<&ArchiveError>) {}

    async fn save_following(&self, following: &Following) -> Result<(), ArchiveError> {
        let world = &self.machine.world;
        self.disk().following = Some(following.clone());
        if following.is_promoted {
            self.machine.ledger.lock().note_promotion(world, following, self.disk().data);
        }
        world.pause(world.pick(&[5, 5, 500])).await;
        Ok(())
    }

    async fn apply(
        &self,
        leg: Leg,
        following: &mut Following,
        applied: impl Fn(Point) + Send + Sync,
    ) -> Result<(), ArchiveError> {
        for segment in &leg.segments {
            leg.history.get(&segment.key(0)).await?;
            let writes = self.machine.world.bucket.lock().replay(&leg, *segment, &mut following.at);
            self.disk().append(writes, self.now());
            self.disk().following = Some(following.clone());
            applied(following.at);
        }
        Ok(())
    }

    async fn resync(&self, history: &History, base: Point) -> Result<(), ArchiveError> {
        let world = &self.machine.world;
        world.pause(1000).await;
        history.has(&base.manifest_key()).await?;
        let data = world.bucket.lock().base(history, base);
        let before = std::mem::replace(&mut self.disk().data, data);
        world.require(before & !data == 0, "a standby discarded a write");
        world.count("resynchronizations");
        Ok(())
    }

    fn become_standby(&self) {
        let mut disk = self.disk();
        disk.lineage.iter().for_each(|_| self.machine.world.count("former primaries that became standbys"));
        (disk.shipped, disk.moved_from) = (None, Vec::new());
    }

    async fn become_primary(&self, _: Moment) -> Result<Option<u64>, ArchiveError> {
        self.machine.world.pause(50).await;
        self.disk().ensure_backlog();
        Ok(self.backlog().0)
    }
}
