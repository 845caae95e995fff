//! A model of the shipper. Segments and base backups have real names, and `Bucket::contents` stands for their content.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::disk::Disk;
use super::machine::Machine;
use super::world::Shared;
use crate::backup::archive::chain::{Chain, Clones};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::names::{NO_RUN, Point, Segment};

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const MANIFEST: &[u8] = br#"{"format":1,"origin":"","follows_gap":true,"size_bytes":0,"parts":[]}"#;

#[derive(Default)]
pub(super) struct Progress {
    /// The history that has been compared with the backlog.
    pub(super) checked: Option<u64>,
    pub(super) is_restorable: bool,
}

pub(super) struct Shipper {
    machine: Arc<Machine>,
    pub(super) progress: Shared<Progress>,
    hurry: Notify,
}

impl Shipper {
    pub(super) fn new(machine: Arc<Machine>) -> Self {
        Self { machine, progress: Shared::default(), hurry: Notify::new() }
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.machine.disk.lock()
    }

    fn shipped(&self) -> Option<u64> {
        self.disk().shipped
    }

    pub(super) fn recheck(&self) {
        self.progress.lock().is_restorable = false;
    }

    pub(super) async fn run(&self, history: &History, lineage: &Lineage) {
        while self.compare(history, lineage).await.is_err() {
            sleep(INTERVAL).await;
        }
        self.progress.lock().checked = Some(history.id);
        let segments = async {
            loop {
                self.disk().seal();
                while let Some(segment) = self.oldest_segment(history, lineage) {
                    match history.put(&segment.key(0), Bytes::new()).await {
                        Ok(()) => self.disk().skip_through(segment.end.position),
                        Err(_) => sleep(INTERVAL).await,
                    }
                }
                drop(timeout(INTERVAL, self.hurry.notified()).await);
            }
        };
        let bases = async {
            loop {
                if !self.is_restorable() {
                    drop(self.mend(history, lineage).await);
                }
                sleep(INTERVAL).await;
            }
        };
        let ((), ()) = tokio::join!(segments, bases);
    }

    pub(super) fn is_restorable(&self) -> bool {
        self.progress.lock().is_restorable && self.shipped().is_some()
    }

    pub(super) async fn ship_while(&self, condition: impl Fn() -> bool) {
        while condition() {
            self.hurry.notify_one();
            sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn ship_through(&self, position: u64) {
        self.ship_while(|| self.shipped().is_some_and(|shipped| shipped < position)).await;
    }

    fn oldest_segment(&self, history: &History, lineage: &Lineage) -> Option<Segment> {
        let disk = self.disk();
        let shipped = disk.shipped?;
        let position = *disk.seals.range(shipped + 1..).next()?;
        let entries = disk.log[shipped as usize..position as usize].to_vec();
        let end = Point { position, time: entries.last()?.1, run: lineage.run_of(position) };
        let parent = if shipped == disk.backlog_start { NO_RUN } else { lineage.run_of(shipped) };
        let segment = Segment { first: shipped + 1, end, parent, more: 0, missing: None, size_bytes: 0 };
        self.machine.world.bucket.lock().contents.insert((history.id, segment.key(0)), entries);
        Some(segment)
    }

    /// Finds out whether the last base backup and the log after it contain everything before the backlog.
    async fn compare(&self, history: &History, lineage: &Lineage) -> Result<(), ArchiveError> {
        self.recheck();
        let (shipped, base) = (self.shipped(), history.bases().await?.pop());
        if let Some(from) = base.or(lineage.record.as_ref().and_then(|record| record.start)) {
            let tip = Chain::follow(from, history.segments(from.position).await?, &mut Clones::default()).tip;
            self.disk().skip_through(tip.position);
            self.progress.lock().is_restorable = base.is_some() && shipped.is_some_and(|it| it <= tip.position);
        }
        Ok(())
    }

    async fn mend(&self, history: &History, lineage: &Lineage) -> Result<(), ArchiveError> {
        self.compare(history, lineage).await?;
        if self.is_restorable() {
            return Ok(());
        }
        self.recheck();
        self.upload_base(history, lineage).await
    }

    pub(super) async fn upload_base(&self, history: &History, lineage: &Lineage) -> Result<(), ArchiveError> {
        let (world, position) = (&self.machine.world, self.disk().position());
        self.disk().ensure_backlog();
        let base = Point { position, time: self.disk().next_time(self.machine.now()), run: lineage.run_of(position) };
        world.bucket.lock().contents.insert((history.id, base.manifest_key()), vec![(self.disk().data, base.time)]);
        world.pause(if position == 0 { 0 } else { world.pick(&[200, 5000]) }).await;
        self.ship_through(position).await;
        history.put(&base.manifest_key(), Bytes::from_static(MANIFEST)).await?;
        self.compare(history, lineage).await
    }
}
