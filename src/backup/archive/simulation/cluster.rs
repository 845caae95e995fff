//! The hosts of a schedule, and the operations that change their data directories.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::LATE_MS_MAX;
use super::disk::Disk;
use super::host::Host;
use super::ledger::Ledger;
use super::world::{Shared, World};
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::record::{Reason, Source};
use crate::backup::archive::tree::TreeReader;
use crate::backup::archive::{Choice, Moment, Plan, Storage};

pub(super) struct Cluster {
    pub(super) world: Arc<World>,
    pub(super) ledger: Arc<Shared<Ledger>>,
    /// The first primary, two standbys, and a spare host for drills.
    pub(super) hosts: [Arc<Host>; 4],
    /// The operator's access to the archive, which never fails.
    pub(super) storage: Storage,
}

impl Cluster {
    pub(super) async fn start(world: &Arc<World>) -> Arc<Self> {
        let ledger = Arc::<Shared<Ledger>>::default();
        let hosts = ['a', 'b', 'c', 'd'].map(|name| Host::new(world, &ledger, name));
        hosts[0].disk.lock().lineage = Some(Lineage::new(0, world.id(), hosts[0].now(), Source::new(Reason::New)));
        for host in &hosts[..3] {
            host.start();
            sleep(Duration::from_millis(700)).await;
        }
        Arc::new(Self { world: world.clone(), hosts, storage: Host::new(world, &ledger, 'o').storage(), ledger })
    }

    pub(super) fn spare(&self) -> &Arc<Host> {
        &self.hosts[3]
    }

    /// The hosts whose servers should be running.
    pub(super) fn members(&self) -> &[Arc<Host>] {
        &self.hosts[..if self.spare().disk.lock().is_empty() { 3 } else { 4 }]
    }

    pub(super) fn matching(&self, condition: impl Fn(&Host) -> bool) -> Vec<Arc<Host>> {
        self.members().iter().filter(|host| condition(host)).cloned().collect()
    }

    /// A random member, preferably one that meets the condition.
    pub(super) fn prefer(&self, condition: impl Fn(&Host) -> bool) -> Arc<Host> {
        let matching = self.matching(condition);
        self.world.pick(if matching.is_empty() { self.members() } else { &matching })
    }

    pub(super) fn write(&self) {
        self.hosts.iter().for_each(|host| host.write());
    }

    /// Runs an operation while clients try to write to every host.
    pub(super) async fn under_load(&self, operation: impl Future<Output = ()>) {
        let load = async {
            loop {
                self.world.pause(1500).await;
                self.write();
            }
        };
        tokio::select! {
            biased;
            () = operation => {}
            () = load => {}
        }
    }

    /// Stops a server cleanly or crashes it.
    pub(super) async fn take_down(&self, host: &Host) {
        if self.world.one_in(2) { host.stop().await } else { host.kill() }
    }

    pub(super) fn move_directory(&self, host: &Host) {
        host.kill();
        let disk = &mut *host.disk.lock();
        if let Some(history) = disk.lineage.as_ref().map(|it| it.history).filter(|_| !disk.is_standby()) {
            host.trace("is moved");
            host.relocate();
            disk.moved_from.push(history);
            disk.actor = self.world.id();
            self.world.count("moves");
        }
    }

    /// The repair drops the backlog and one write.
    pub(super) fn repair(&self, host: &Host) {
        host.kill();
        let disk = &mut *host.disk.lock();
        if let (false, Some(lineage)) = (disk.is_standby(), &mut disk.lineage) {
            host.trace("is repaired");
            lineage.branch(self.world.id(), Reason::Repair);
            let dropped = disk.data & disk.data.wrapping_neg();
            (disk.data, disk.shipped) = (disk.data & !dropped, None);
            self.ledger.lock().given_up |= dropped;
            self.world.count("repairs");
        }
    }

    pub(super) fn lose_volume(&self, host: &Host) {
        host.trace("loses its volume");
        host.replace_disk(Disk::default());
        self.world.count("lost volumes");
    }

    pub(super) fn lose_backlog(&self, host: &Host) {
        host.trace("loses its backlog");
        self.write();
        host.disk.lock().shipped = None;
        self.world.count("gaps");
    }

    /// Replaces a host's directory with a restore. Returns whether the archive allowed that.
    pub(super) async fn restore(&self, host: &Host, at: Option<Moment>, is_in_place: bool) -> bool {
        let Ok(plan) = Plan::of(&self.storage, Choice::Command(None), at).await else { return false };
        host.replace_disk(host.restored(&plan, Some(Reason::Restore)));
        let ledger = &mut *self.ledger.lock();
        if !is_in_place {
            host.relocate();
        } else if at.is_some() {
            ledger.given_up |= ledger.deleted & !host.data() & !ledger.merged;
        }
        self.world.count("restores");
        true
    }

    /// Replaces a primary's directory with a checkpoint of an earlier state.
    pub(super) fn restore_checkpoint(&self, host: &Host) {
        let (old, mut disk) = (host.disk.lock().clone(), Disk::default());
        if old.is_standby() || old.is_empty() {
            return;
        }
        host.trace("is replaced by a checkpoint");
        let kept = self.world.below(old.position() + 1) as usize;
        old.log[..kept].iter().for_each(|&(writes, time)| disk.append(writes, time));
        disk.actor = self.world.id();
        disk.lineage = Some(Lineage::new(disk.actor, self.world.id(), host.now(), Source::new(Reason::Existing)));
        host.replace_disk(disk);
        self.world.count("checkpoints");
    }

    /// Starts an empty server whose operator has forgotten `standby_of_archive`.
    pub(super) fn start_second_database(&self) {
        let (spare, mut disk) = (self.spare(), Disk::default());
        spare.trace("starts a second database");
        spare.relocate();
        disk.actor = self.world.id();
        disk.lineage = Some(Lineage::new(disk.actor, self.world.id(), spare.now(), Source::new(Reason::Empty)));
        spare.replace_disk(disk);
        spare.start();
        self.world.count("second databases");
    }

    /// Starts a new standby with the host name and path of the primary.
    pub(super) async fn start_namesake(&self, primary: &Host) {
        let (spare, origin) = (self.spare(), primary.origin());
        spare.state.lock().borrowed_origin = Some(origin);
        spare.start();
        sleep(Duration::from_secs(10)).await;
        self.world.require(spare.disk.lock().is_standby(), "a new standby took itself for the primary");
        self.world.count("standbys with the primary's name");
    }

    /// Starts a copy or a restore on the spare host. It must become a side branch if the primary stays responsive.
    pub(super) async fn drill(&self) {
        let (spare, original) = (self.spare(), self.prefer(Host::is_primary));
        if original.accepts_writes() && self.world.one_in(2) {
            let mut copy = original.disk.lock().clone();
            (copy.actor, copy.moved_from) = (self.world.id(), Vec::new());
            spare.trace(format_args!("is a copy of {}", original.name));
            spare.replace_disk(copy);
            spare.relocate();
            if let Some(lineage) = &mut spare.disk.lock().lineage {
                lineage.record = None;
            }
        } else if !self.restore(spare, None, false).await {
            return;
        }
        spare.start();
        let (began, record, actor) = (Instant::now(), original.record(), spare.disk.lock().actor);
        let is_responsive = || {
            let is_same = original.process().is_some_and(|it| it.began < began) && original.record() == record;
            is_same && original.is_primary() && !original.had_fault_since(began - Duration::from_millis(LATE_MS_MAX))
        };
        while is_responsive() && spare.disk.lock().actor == actor && began.elapsed().as_secs() < 10 {
            if let Some(drill) = spare.record() {
                let tree = TreeReader::new(&self.storage).read_all().await.unwrap();
                let claim = tree.nodes().find(|it| it.folder.record == record).and_then(|it| it.folder.claim.as_ref());
                let has_taken_over = claim.is_some_and(|claim| claim.record == drill);
                self.world.require(!has_taken_over, "a drill replaced a responsive primary");
                return self.world.count("drills beside a responsive primary");
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}
