//! A host starts, stops and promotes its server in the same way as `admin::server::archive` and `Roles`.

use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::connection::Connection;
use super::disk::Disk;
use super::ledger::Ledger;
use super::machine::Machine;
use super::shipper::INTERVAL;
use super::store::Store;
use super::world::{Shared, World};
use crate::backup::archive::decide::promotion::Handover;
use crate::backup::archive::failover::{self, Local, Options, Order, Server, Status};
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::record::{Branch, Reason, Source};
use crate::backup::archive::{ArchiveError, Choice, Following, Overview, Plan, Point, PromotionMode, Storage};
use crate::store::FenceReason;

const CHECK_TIME: Duration = Duration::from_secs(12);
const STOP_TIME: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Process {
    pub(super) server: Arc<Server<Store>>,
    orders: mpsc::Sender<Order>,
    pub(super) began: Instant,
}

pub(super) struct Host {
    machine: Arc<Machine>,
    last_process: Shared<Option<Process>>,
}

impl Deref for Host {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl Host {
    pub(super) fn new(world: &Arc<World>, ledger: &Arc<Shared<Ledger>>, name: char) -> Arc<Self> {
        let (disk, state, last_process) = Default::default();
        let machine = Arc::new(Machine { world: world.clone(), ledger: ledger.clone(), name, disk, state });
        machine.relocate();
        Arc::new(Self { machine, last_process })
    }

    /// The server, while it listens for clients.
    pub(super) fn process(&self) -> Option<Process> {
        self.last_process.lock().clone().filter(|_| self.state.lock().is_listening)
    }

    pub(super) fn accepts_writes(&self) -> bool {
        self.process().is_some_and(|process| process.server.local.fence().cause().is_none())
    }

    pub(super) fn passes_writez(&self) -> bool {
        self.process().is_some_and(|process| process.server.is_current_primary())
    }

    pub(super) fn reports_silence(&self) -> bool {
        self.status().and_then(|status| status.sign_of_life).is_some_and(|sign| self.now() > sign.deadline)
    }

    /// Sends a client's write to the server.
    pub(super) fn write(&self) {
        let Some(process) = self.process().filter(|_| self.accepts_writes()) else { return };
        // Without an archive, only the load balancer keeps clients away from a replaced primary.
        if process.server.written.is_none() && !self.passes_writez() {
            return;
        }
        let (mut ledger, mut disk) = (self.ledger.lock(), self.disk.lock());
        let Some(write) = ledger.next_write() else { return };
        disk.append(write, self.now());
        self.trace(format_args!("write {} at {}", write.trailing_zeros(), disk.position()));
        ledger.note_write(&self.world, &mut disk, &process.server.status(), self.had_fault_since(process.began));
    }

    pub(super) fn storage(&self) -> Storage {
        Storage::simulated(Arc::new(Connection(self.machine.clone())))
    }

    pub(super) fn status(&self) -> Option<Status> {
        self.process().map(|process| process.server.status())
    }

    /// Whether the server accepts writes and reports no doubt about its role.
    pub(super) fn is_primary(&self) -> bool {
        self.accepts_writes() && self.status().is_some_and(|status| status.is_verified && status.conflict.is_none())
    }

    pub(super) async fn stop(&self) {
        let process = self.process();
        self.state.lock().is_listening = false;
        if let Some(Process { server, orders, .. }) = process
            && server.local.fence().cause() != Some(FenceReason::Standby)
        {
            self.trace("stops");
            let (reply, replied) = oneshot::channel();
            let stop = async {
                drop(orders.send(Order::Stop(reply)).await);
                if replied.await.is_ok() {
                    server.local.shipper.ship_while(|| !server.local.shipper.is_restorable()).await;
                }
            };
            drop(timeout(STOP_TIME, stop).await);
        }
        self.kill();
    }

    /// Does nothing if the server is running.
    pub(super) fn start(self: &Arc<Self>) {
        self.state.lock().task.get_or_insert_with(|| self.world.spawn(self.clone().serve()));
    }

    /// Only an established primary can start without its archive. Any other server starts as usual.
    pub(super) fn start_without_archive(self: &Arc<Self>) {
        self.kill();
        self.state.lock().omits_archive = true;
        self.start();
    }

    async fn serve(self: Arc<Self>) {
        self.trace("starts");
        while let Err(error) = self.restore_if_empty().await {
            self.trace(error.to_string().lines().next().unwrap_or_default());
            sleep(4 * INTERVAL).await;
        }
        let (server, following) = self.open();
        let (orders, received) = mpsc::channel(1);
        let process = Process { server: server.clone(), orders, began: Instant::now() };
        let listen = async {
            if server.local.fence().cause().is_none() {
                drop(timeout(CHECK_TIME, server.wait_for(|status| server.has_announced(status))).await);
                if server.local.lineage().and_then(|it| it.source).is_some_and(|it| it.reason == Reason::Recovery) {
                    return;
                }
            }
            let has_crashed = self.state.lock().task.is_none();
            self.state.lock().is_listening = !has_crashed;
            *self.last_process.lock() = Some(process);
            pending().await
        };
        tokio::select! {
            biased;
            never = Box::pin(failover::run(&*server, following, received)) => match never {},
            () = listen => self.kill(),
        }
    }

    fn open(&self) -> (Arc<Server<Store>>, Option<Following>) {
        let (local, disk) = (Store::new(self.machine.clone()), &mut *self.disk.lock());
        let (position, is_standby) = (disk.seal(), disk.is_standby());
        let (mut storage, mut left_archives) = (Some(self.storage()), BTreeMap::new());
        let omits_archive = std::mem::take(&mut self.state.lock().omits_archive) && !is_standby;
        if let Some(lineage) = &mut disk.lineage {
            lineage.restart(disk.actor, position, self.now(), self.world.id());
            lineage.promotion.iter().for_each(|_| local.fence().close(FenceReason::Replaced));
            storage.take_if(|_| omits_archive && lineage.source.is_none() && lineage.promotion.is_none());
            lineage.note_archive(storage.as_ref().map(Storage::url), "");
            left_archives.extend(lineage.departures.iter().map(|it| (it.url.clone(), Ok(self.storage()))));
        }
        match is_standby {
            true => local.fence().close(FenceReason::Standby),
            false if storage.is_none() => {
                self.trace("has no archive");
                self.world.count("starts without the archive");
                disk.shipped = None;
            }
            false => disk.ensure_backlog(),
        }
        let options = Options {
            interval: INTERVAL,
            origin: self.origin(),
            preferred_history: None,
            allows_empty_start: false,
            is_partial_standby: false,
            left_archives,
        };
        (Arc::new(Server::new(local, storage.clone(), storage, options)), disk.following.clone())
    }

    async fn restore_if_empty(&self) -> Result<(), ArchiveError> {
        if !self.disk.lock().is_empty() {
            return Ok(());
        }
        let (storage, origin) = (self.storage(), self.origin());
        let overview = Overview::read(&storage, &origin).await?;
        // The first host is configured as a standby only while another one is the primary.
        let is_primary = self.name == 'a' && overview.current_of_origin().is_some();
        let (choice, reason) = match is_primary || overview.should_resume(&storage).await? {
            true => (Choice::Recovery(&origin), Some(Reason::Recovery)),
            false => (Choice::Standby(None), None),
        };
        let disk = self.restored(&Plan::of(&storage, choice, None).await?, reason);
        self.world.pause(1000).await;
        *self.disk.lock() = disk;
        Ok(())
    }

    /// The directory that a restore creates. Without a reason, it is a standby's.
    pub(super) fn restored(&self, plan: &Plan, reason: Option<Reason>) -> Disk {
        let (world, now, history, mut disk) = (&self.world, self.now(), plan.history.id, Disk::default());
        let (data, point) = world.bucket.lock().restore(plan);
        self.trace(format_args!("restores {history:x} up to {} for {reason:?}", point.position));
        disk.actor = world.id();
        // A restored store has its own log positions.
        (0..=world.below(20)).for_each(|_| disk.append(data, now));
        if let Some(reason) = reason {
            let parent = Some(Branch { history, point, is_complete: true });
            let start = Some(Point { position: disk.position(), time: point.time, run: now.0 });
            let source = Source { parent, start, rollback: plan.rollback, ..Source::new(reason) };
            disk.lineage = Some(Lineage::new(disk.actor, world.id(), now, source));
        } else {
            disk.following = Some(Following::new(world.id(), history, point));
        }
        disk
    }

    /// Returns whether the server has become a primary.
    pub(super) async fn promote(&self, mode: PromotionMode) -> bool {
        let (world, Some(Process { server, orders, .. })) = (&self.world, self.process()) else { return false };
        self.trace(format_args!("promote {mode:?}"));
        self.ledger.lock().orders.push(mode);
        let (followed, (reply, replied)) = (server.status().followed, oneshot::channel());
        drop(orders.send(Order::Promote { mode, followed, reply }).await);
        let result = replied.await;
        self.trace(format_args!("{result:?}"));
        let Some(promoted) = result.ok().and_then(Result::ok).filter(|it| it.handover.is_some()) else {
            world.count("promotions refused or interrupted");
            return false;
        };
        world.count(match mode {
            PromotionMode::Lossless => "lossless promotions",
            PromotionMode::AcceptingLoss => "promotions with --accept-loss",
            PromotionMode::Forced => "promotions with --force",
        });
        if let Some(history) = followed.filter(|_| mode != PromotionMode::Forced && world.has_exclusive_create) {
            world.require(self.ledger.lock().replaced.insert(history), "two commands to replace a primary succeeded");
        }
        if let Some(following) = &self.disk.lock().following
            && (mode == PromotionMode::Lossless || promoted.warning.is_none())
        {
            self.ledger.lock().note_lossless(following, promoted.handover == Some(Handover::CleanStop));
        }
        true
    }
}
