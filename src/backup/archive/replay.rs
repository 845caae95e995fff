//! Makes the writes of segments again, in either store.
//!
//! Cells keep their dots. A write that the store may have had before is merged. So if a crash makes a standby replay a
//! segment twice, the store is the same at its end. Until then, a repeated write may bring back what a later transaction
//! has removed. A standby therefore saves its position around each transaction, and never repeats writes across one.

use std::collections::{BTreeMap, HashMap};
use std::iter::{from_fn, once};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::error::ArchiveError;
use super::following::Following;
use super::names::Point;
use super::plan::{Limit, Plan};
use super::segment::{SegmentReader, Write, download};
use super::time::Moment;
use crate::backup::dump::Target;
use crate::domain::atomix::{Numbers, Partition, PartitionSet, Partitions};
use crate::domain::delta::Delta;
use crate::domain::key::ObjectName;
use crate::engine::Loader;
use crate::store::embedded::LogEntry;
use crate::store::maps::{MapDelta, MapStore};
use crate::store::records;
use crate::support::receipt::Receipt;

/// Writes are decoded until they have this size, and then made.
const BATCH_BYTES: usize = 256 * 1024;

/// What becomes of the Atomix maps.
pub(crate) enum MapTarget {
    /// They go into a store that has so many partitions. With `only`, the other partitions are left out.
    Store {
        store: Arc<dyn MapStore>,
        partitions: Partitions,
        only: Option<PartitionSet>,
    },
    LeftOut,
    /// Any key is an error. The text says how to leave them out.
    Refused(&'static str),
}

pub(crate) struct Replay {
    pub(super) target: Target,
    pub(super) maps: MapTarget,
    /// The last position of each partition here, once it is known.
    pub(super) positions: BTreeMap<Partition, u64>,
    /// Whether the store is Cassandra.
    is_shared: bool,
    /// Whether the store may have some writes of the next segment.
    pub(super) may_repeat: bool,
    /// A standby's record, with the position that it last saved.
    pub(super) following: Option<Following>,
    /// The time of the latest write of an object, by its dot.
    pub(super) latest: Moment,
    /// Whether a record or a map was written since this was taken.
    pub(super) has_changed_settings: bool,
    /// Whether the key of a map was left out.
    pub(crate) has_left_out_maps: bool,
}

fn is_transaction((_, _, entry): &Write) -> bool {
    matches!(entry, LogEntry::Transaction(_))
}

impl Replay {
    pub(crate) fn new(target: Target, maps: MapTarget, is_shared: bool) -> Self {
        let (positions, latest, may_repeat, has_changed_settings, has_left_out_maps) = Default::default();
        Self {
            target,
            maps,
            positions,
            is_shared,
            may_repeat,
            latest,
            has_changed_settings,
            has_left_out_maps,
            following: None,
        }
    }

    /// Applies the writes that follow the base of a plan, and reports their number so far to `reached`. Returns the
    /// last point in the plan's last leg.
    pub(crate) async fn of_plan(&mut self, plan: &Plan, reached: impl Fn(u64)) -> Result<Point, ArchiveError> {
        let (mut at, mut applied) = (plan.base, 0);
        for leg in &plan.legs {
            at = Point { time: at.time.max(leg.from.time), ..leg.from };
            let mut downloads = download(&leg.history, leg.segments.clone());
            let made = |at: Point| reached(applied + (at.position - leg.from.position));
            while let Some(segment) = downloads.try_next().await? {
                at = self.of_segment(segment, at, leg.until, &made).await?;
            }
            applied += at.position - leg.from.position;
        }
        Ok(at)
    }

    /// Applies the writes after `at` up to a limit, and reports its progress to `made`. Returns the point of the last
    /// write, or `at` if there was none.
    pub(super) async fn of_segment(
        &mut self,
        mut segment: SegmentReader,
        mut at: Point,
        until: Limit,
        made: impl Fn(Point),
    ) -> Result<Point, ArchiveError> {
        // The server may have been a primary since the last segment.
        self.positions.clear();
        loop {
            let (mut writes, mut bytes) = (Vec::new(), 0);
            while bytes < BATCH_BYTES
                && let Some(more) = segment.read(&mut writes)?
            {
                bytes += more;
            }
            if bytes == 0 {
                return Ok(at);
            }
            writes.retain(|(position, time, _)| {
                *position > at.position && *position <= until.position && *time <= until.time
            });
            let mut writes = writes.into_iter().peekable();
            while let Some(first) = writes.next() {
                let is_alone = is_transaction(&first);
                let following = from_fn(|| writes.next_if(|write| !is_alone && !is_transaction(write)));
                let group: Vec<_> = once(first).chain(following).collect();
                if is_alone {
                    self.save_position(at).await?;
                }
                if let Some((position, time, _)) = group.last() {
                    at = Point { position: *position, time: at.time.max(*time), run: segment.segment.end.run };
                }
                self.make(group).await?;
                if is_alone {
                    self.save_position(at).await?;
                }
            }
            made(at);
        }
    }

    /// Writes become durable in order, so nobody needs to wait for this one.
    async fn save_position(&mut self, at: Point) -> Result<(), ArchiveError> {
        if let Some(following) = self.following.as_mut().filter(|_| !self.is_shared) {
            let advanced = Following { at, ..following.clone() };
            let record = Some(advanced.encode()?);
            self.target.store.put_record(records::STANDBY.into(), record, None, &mut Receipt::default()).await?;
            *following = advanced;
        }
        Ok(())
    }

    pub(crate) fn loader(&self) -> &Loader {
        &self.target.loader
    }

    async fn make(&mut self, writes: Vec<Write>) -> Result<(), ArchiveError> {
        let (mut deltas, mut used_keys) = (Vec::new(), Vec::new());
        for (_, _, entry) in writes {
            match entry {
                LogEntry::Delta(..) | LogEntry::Keyed(..) | LogEntry::Transaction(_) => {
                    let (key, own) = entry.into_deltas();
                    for (name, delta) in &own {
                        self.target.settle(name).await?;
                        self.latest = self.latest.max(Moment(delta.dot.time.0));
                    }
                    if own.len() > 1 && self.loader().has_transactions() {
                        self.make_deltas(std::mem::take(&mut deltas)).await?;
                        self.loader().append_together(own, key, self.may_repeat).await?;
                        tokio::task::consume_budget().await;
                    } else {
                        used_keys.extend(key);
                        deltas.extend(own);
                    }
                }
                LogEntry::Record(name, value) if self.takes_record(&name) => {
                    self.make_deltas(std::mem::take(&mut deltas)).await?;
                    self.has_changed_settings = true;
                    self.target.loader.put_record(&name, value.as_deref()).await?;
                }
                LogEntry::Map(delta) => {
                    self.make_deltas(std::mem::take(&mut deltas)).await?;
                    self.make_map(delta).await?;
                }
                LogEntry::UsedKeys(keys) => used_keys.extend(keys),
                LogEntry::Record(..)
                | LogEntry::ClockBound(_)
                | LogEntry::ForgottenKeys(_)
                | LogEntry::TrimmedChanges(_) => {}
            }
        }
        self.make_deltas(deltas).await?;
        Ok(self.target.loader.load_used_keys(&used_keys).await?)
    }

    pub(super) fn takes_record(&self, name: &[u8]) -> bool {
        records::is_dumped(name)
            || (records::is_replayed(name) && matches!(self.maps, MapTarget::Store { only: None, .. }))
    }

    async fn make_deltas(&self, deltas: Vec<(ObjectName, Delta)>) -> Result<(), ArchiveError> {
        let target = &self.target;
        let in_order = async |deltas: Vec<(ObjectName, Delta)>| {
            for (number, (name, delta)) in deltas.into_iter().enumerate() {
                match self.is_shared || self.may_repeat {
                    true => target.check(&name, &delta.puts, target.loader.merge(&name, &delta).await).await?,
                    false => target.check(&name, &[], target.loader.append(&name, delta).await).await?,
                }
                // The embedded store never waits, and readers need the thread too.
                if number % 64 == 63 {
                    yield_now().await;
                }
            }
            Ok(())
        };
        if !self.is_shared || deltas.is_empty() {
            return in_order(deltas).await;
        }
        self.wait_for_clock().await;
        let mut of_objects = HashMap::<_, Vec<_>>::new();
        for (name, delta) in deltas {
            of_objects.entry(name.clone()).or_default().push((name, delta));
        }
        let writes: Vec<_> = of_objects.into_values().map(in_order).collect();
        stream::iter(writes).buffer_unordered(target.writes_max).try_collect().await
    }

    /// Cassandra limits floors to the current time, and the primary's clock is some seconds ahead after a crash.
    pub(super) async fn wait_for_clock(&self) {
        if self.is_shared {
            sleep(Duration::from_micros(self.latest.0.saturating_sub(Moment::now().0))).await;
        }
    }

    pub(super) async fn make_map(&mut self, mut delta: MapDelta) -> Result<(), ArchiveError> {
        let has_keys = delta.entries.iter().any(|(_, entry)| entry.value.is_some());
        let store = match &self.maps {
            MapTarget::Store { partitions, .. } if *partitions != delta.partitions => {
                let count = delta.partitions.count();
                return Err(ArchiveError::Refused(format!(
                    "the Atomix maps of the archive need map_partitions = {count}"
                )));
            }
            MapTarget::Store { only: Some(only), .. } if !only.contains(delta.partition) => return Ok(()),
            MapTarget::Store { store, .. } => store,
            MapTarget::Refused(how) if has_keys => {
                return Err(ArchiveError::Refused(format!(
                    "Cassandra cannot hold the Atomix maps of the archive: {how}"
                )));
            }
            MapTarget::Refused(_) | MapTarget::LeftOut => {
                self.has_left_out_maps |= has_keys;
                return Ok(());
            }
        };
        if !self.positions.contains_key(&delta.partition) {
            let stored = store.map_partitions(&mut Receipt::default()).await?;
            self.positions.extend(stored.iter().map(|state| (state.partition, state.numbers.position)));
        }
        // The base has numbered the changes anew.
        let position = self.positions.entry(delta.partition).or_default();
        *position += delta.entries.len() as u64;
        (delta.numbers, delta.written_ms) = (Numbers { position: *position, ..delta.numbers }, Moment::now().0 / 1000);
        let values = delta.entries.iter().filter_map(|(_, entry)| entry.value.as_ref());
        let _permit = self.target.loader.permit(values.map(|value| value.len()).sum()).await;
        self.has_changed_settings = true;
        store.commit_map(delta, &mut Receipt::default()).await?;
        tokio::task::consume_budget().await;
        Ok(())
    }
}
