//! Updates a live store in place to the state of a later base backup.
//!
//! The dump is read once, and only differences are written. Data is removed only after the reader has passed the place
//! where the dump would contain it. No progress is recorded, so an interrupted run is simply repeated.

mod batches;
mod inventory;
mod maps;
mod object;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::task::yield_now;

use self::batches::{Batches, Dump, open};
use self::inventory::Inventory;
use self::object::ObjectUpdate;
use super::error::ArchiveError;
use super::replay::{MapTarget, Replay};
use super::time::Moment;
use crate::backup::dump::DumpError;
use crate::domain::cell::Cell;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::{Snapshot, records};

impl Replay {
    /// Makes the store equal to a dump, whose state must causally descend from everything in the store. Names are
    /// sorted in temporary files in `data_dir`.
    ///
    /// # Errors
    /// After an error, the store may contain part of the dump. Repeat the call with the same dump or a later one before
    /// applying any segment.
    pub(super) async fn resync(
        &mut self,
        dump: impl Fn() -> Box<dyn Read + Send> + Send + Sync,
        block_bytes_max: usize,
        data_dir: &Path,
    ) -> Result<(), ArchiveError> {
        let mut dump = open(dump(), block_bytes_max).await?;
        if let MapTarget::Store { only: Some(only), .. } = &self.maps {
            dump.keep_only(only)?;
        }
        let (partitions, left_out) = (dump.partitions.clone(), left_out_record(&dump));
        let mut batches = Batches::of(dump)?;
        self.resync_maps(&mut batches, partitions, Inventory::new(data_dir)?).await?;
        self.resync_records(&mut batches, left_out).await?;
        let mut inventory = Inventory::new(data_dir)?;
        self.update_objects(&mut batches, &mut inventory).await?;
        let mut snapshot = self.target.store.snapshot().await?;
        self.add_used_keys(&mut batches, &mut *snapshot).await?;
        self.remove_objects(snapshot, inventory).await
    }

    /// Updates only the records. Call this and reload them before [`resync`](Self::resync), so that the dump's objects
    /// are never served with outdated permissions or bucket properties.
    pub(super) async fn resync_settings(
        &mut self,
        dump: Box<dyn Read + Send>,
        block_bytes_max: usize,
    ) -> Result<(), ArchiveError> {
        let dump = open(dump, block_bytes_max).await?;
        let left_out = left_out_record(&dump);
        self.resync_records(&mut Batches::of(dump)?, left_out).await
    }

    async fn resync_records(&mut self, batches: &mut Batches, left_out: Option<Bytes>) -> Result<(), ArchiveError> {
        let mut wanted = BTreeMap::from_iter(left_out.map(|value| (Bytes::from(records::MAP_LEFT_OUT), value)));
        loop {
            wanted.extend(batches.current.settings.drain(..).map(|setting| (setting.name, setting.value)));
            if batches.is_past_settings() {
                break;
            }
            batches.advance().await?;
        }
        let stored = BTreeMap::from_iter(self.target.store.records().await?.records);
        // In this order, types and search schemas are written before the buckets and indexes that refer to them, and
        // are removed after them.
        let names: Vec<_> =
            wanted.keys().rev().chain(stored.keys().filter(|name| !wanted.contains_key(*name))).collect();
        for name in names {
            let value = wanted.get(name);
            if value != stored.get(name) && self.takes_record(name) {
                self.has_changed_settings = true;
                self.target.loader.put_record(name, value.map(Bytes::as_ref)).await?;
            }
        }
        Ok(())
    }

    async fn update_objects(&mut self, batches: &mut Batches, inventory: &mut Inventory) -> Result<(), ArchiveError> {
        // The last object of a batch continues as the first object of the next batch.
        let mut unfinished: Option<ObjectUpdate> = None;
        loop {
            let objects = std::mem::take(&mut batches.current.objects);
            for (name, cells) in &objects {
                inventory.add_dumped(name)?;
                self.target.settle(name).await?;
                self.latest = cells.iter().map(|cell| Moment(cell.dot.time.0)).fold(self.latest, Moment::max);
            }
            self.wait_for_clock().await;
            let mut objects = objects.into_iter();
            if let Some(update) = &mut unfinished
                && let Some((_, cells)) = objects.next()
            {
                update.compare(&self.target, cells).await?;
            }
            if let Some((name, cells)) = objects.next_back() {
                if let Some(update) = unfinished.take() {
                    update.finish(&self.target).await?;
                }
                self.replace_objects(objects.collect()).await?;
                let update = unfinished.insert(ObjectUpdate::begin(&self.target, &name).await?);
                update.compare(&self.target, cells).await?;
            }
            if batches.is_past_objects() {
                break;
            }
            batches.advance().await?;
        }
        if let Some(update) = unfinished {
            update.finish(&self.target).await?;
        }
        Ok(())
    }

    async fn replace_objects(&self, objects: Vec<(ObjectName, Vec<Cell>)>) -> Result<(), DumpError> {
        let updates: Vec<_> =
            objects.into_iter().map(|(name, cells)| object::replace(&self.target, name, cells)).collect();
        stream::iter(updates).buffer_unordered(self.target.writes_max).try_collect().await
    }

    /// Adds the dump's idempotency keys, and reads the dump to its end. Each store expires old keys by itself.
    async fn add_used_keys(&self, batches: &mut Batches, snapshot: &mut dyn Snapshot) -> Result<(), ArchiveError> {
        // A key that is loaded again counts twice against the limit. The embedded store lists keys by id, as its dumps
        // do, so one pass finds the keys that it has. With any other order, some keys are merely rewritten.
        let mut stored = snapshot.next_used_keys().await?;
        loop {
            let mut missing = Vec::<UsedKey>::new();
            for key in &batches.current.used_keys {
                while stored.last().is_some_and(|last| last.id < key.id) {
                    stored = snapshot.next_used_keys().await?;
                    yield_now().await;
                }
                if stored.get(stored.partition_point(|stored| stored.id < key.id)) != Some(key) {
                    missing.push(*key);
                }
            }
            self.target.loader.load_used_keys(&missing).await?;
            if batches.current.summary.is_some() {
                return Ok(());
            }
            batches.advance().await?;
        }
    }

    /// Removes the objects that the dump does not contain.
    async fn remove_objects(
        &self,
        mut snapshot: Box<dyn Snapshot>,
        mut inventory: Inventory,
    ) -> Result<(), ArchiveError> {
        while let Some((name, _)) = snapshot.next_object().await? {
            inventory.add_stored(&name)?;
            tokio::task::consume_budget().await;
        }
        drop(snapshot);
        // A leftover tombstone would become a sibling of the object's next value.
        if let Some(shared) = self.target.store.mode().shared() {
            shared.recovery().scan_objects(&mut |name| inventory.add_stored(&name)).await?;
        }
        let mut obsolete = inventory.into_obsolete()?;
        while let Some(names) = obsolete.next_page().await? {
            self.replace_objects(names.into_iter().map(|name| (name, Vec::new())).collect()).await?;
        }
        Ok(())
    }
}

fn left_out_record(dump: &Dump) -> Option<Bytes> {
    records::encode_left_out(&dump.summary.partitions_lacking())
}
