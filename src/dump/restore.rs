//! Fills a store from a dump. The caller sees to it that nobody uses the store before that is complete.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt, stream};

use super::batches::{Batch, read_ahead};
use super::error::{DumpError, shown, shown_object};
use super::reader::{Reader, Setting};
use super::summary::Summary;
use crate::domain::atomix::Partition;
use crate::domain::cell::Cell;
use crate::domain::key::{DEFAULT_TYPE, ObjectName};
use crate::engine::{Loader, is_initial_record};
use crate::receipt::{Receipt, StoreError};
use crate::store::map_copies::MapCopies;
use crate::store::maps::{MapDelta, MapStore, PartitionEntry, PartitionState};
use crate::store::{Snapshot, Store, records};

/// The store that a restore fills.
pub(crate) struct Target {
    pub(crate) store: Arc<dyn Store>,
    /// Without this, the maps of the dump must have been skipped.
    pub(crate) maps: Option<Arc<dyn MapStore>>,
    /// The number of objects that are written at the same time.
    pub(crate) writes_max: usize,
    /// Whether the store may remember deletions, which would hide restored cells.
    pub(crate) may_have_floors: bool,
}

/// Refuses a store that has more than a first start leaves in it.
pub(crate) async fn check_empty(mut snapshot: Box<dyn Snapshot>) -> Result<(), DumpError> {
    let is_data = |(name, value): &(Bytes, Bytes)| records::is_dumped(name) && !is_initial_record(name, value);
    let found = if let Some((name, _)) = snapshot.next().await? {
        shown_object(&name)
    } else if !snapshot.map_partitions().await?.is_empty() {
        "Atomix maps".to_owned()
    } else if let Some((name, _)) = snapshot.records().await?.into_iter().find(is_data) {
        format!("the setting \"{}\"", shown(&name))
    } else {
        return Ok(());
    };
    Err(DumpError::Refused(format!("the store is not empty: it has {found}. Nothing was changed")))
}

/// Writes the rest of a dump. The writes are durable once the store is closed.
pub(crate) async fn restore(reader: Reader<impl Read + Send + 'static>, target: Target) -> Result<Summary, DumpError> {
    let (loader, partitions) = (Loader::new(target.store.clone())?, reader.partitions.clone());
    let mut restore = Restore { target, loader, partitions, settled: Bytes::from_static(DEFAULT_TYPE) };
    restore.begin().await?;
    let lacking = reader.summary.partitions_lacking().numbers().chain(reader.left_out.iter().copied()).collect();
    if let Some(record) = records::encode_left_out(&lacking) {
        restore.put_record(records::MAP_LEFT_OUT.into(), Some(record)).await?;
    }
    let mut batches = read_ahead(reader)?;
    loop {
        let Batch { map_entries, settings, objects, summary } = batches.recv().await.ok_or(DumpError::Ended)??;
        for entries in map_entries.chunk_by(|a, b| a.0 == b.0) {
            restore.put_map_entries(entries).await?;
        }
        for setting in settings {
            restore.put_setting(setting).await?;
        }
        restore.put_objects(objects).await?;
        if let Some(summary) = summary {
            return Ok(summary);
        }
    }
}

struct Restore {
    target: Target,
    loader: Loader,
    partitions: BTreeMap<Partition, PartitionState>,
    /// The bucket type of the last object.
    settled: Bytes,
}

impl Restore {
    async fn begin(&self) -> Result<(), StoreError> {
        // The dump may lack the bucket types of a first start.
        for (name, _) in self.target.store.records().await?.records {
            if records::is_dumped(&name) {
                self.put_record(name, None).await?;
            }
        }
        if self.target.maps.is_some() {
            let value = MapCopies::default().with_new(self.partitions.values())?;
            self.put_record(records::MAP_COPY.into(), Some(value)).await?;
        }
        // A partition without keys has numbers too.
        for state in self.partitions.values() {
            self.commit_map(*state, &[]).await?;
        }
        Ok(())
    }

    /// Writes entries of one partition.
    async fn put_map_entries(&mut self, entries: &[PartitionEntry]) -> Result<(), DumpError> {
        let state = entries.first().and_then(|(partition, ..)| self.partitions.get_mut(partition));
        let state = state.ok_or(DumpError::Ended)?;
        state.numbers.position += entries.len() as u64;
        let state = *state;
        Ok(self.commit_map(state, entries).await?)
    }

    async fn commit_map(&self, state: PartitionState, entries: &[PartitionEntry]) -> Result<(), StoreError> {
        let maps = self.target.maps.as_ref().ok_or_else(|| StoreError::failed("it keeps no Atomix maps"))?;
        let PartitionState { partition, partitions, numbers, .. } = state;
        let entries = entries.iter().map(|(_, key, entry)| (key.clone(), entry.clone())).collect();
        // Whatever their time, removals are remembered for the whole retention after the first start.
        let delta = MapDelta { partition, partitions, numbers, written_ms: 0, entries, forgotten: Vec::new() };
        let values = delta.entries.iter().filter_map(|(_, entry)| entry.value.as_ref());
        let _permit = self.loader.permit(values.map(Bytes::len).sum()).await;
        maps.commit_map(delta, &mut Receipt::default()).await
    }

    async fn put_setting(&self, Setting { name, value, bucket_type }: Setting) -> Result<(), StoreError> {
        if let Some((name, bucket_type)) = bucket_type.as_deref().filter(|(_, bucket_type)| bucket_type.active) {
            self.target.store.settle_type(name, bucket_type.props.n_val).await?;
        }
        // The store may keep a record, and a slice would keep its whole block.
        self.put_record(Bytes::copy_from_slice(&name), Some(Bytes::copy_from_slice(&value))).await
    }

    async fn put_record(&self, name: Bytes, value: Option<Bytes>) -> Result<(), StoreError> {
        self.target.store.put_record(name, value, None, &mut Receipt::default()).await.map(drop)
    }

    async fn put_objects(&mut self, objects: Vec<(ObjectName, Vec<Cell>)>) -> Result<(), DumpError> {
        for (ObjectName { bucket, .. }, _) in &objects {
            // A repair may have left objects without their type. Any other type keeps the place that it has.
            if bucket.bucket_type != self.settled && !bucket.is_default_type() {
                self.settled = Bytes::copy_from_slice(&bucket.bucket_type);
                self.target.store.settle_type(&self.settled, 0).await?;
            }
        }
        let objects = stream::iter(objects.into_iter().filter(|(_, cells)| !cells.is_empty()).map(Ok));
        objects.try_for_each_concurrent(self.target.writes_max, |(name, cells)| self.put_cells(name, cells)).await
    }

    async fn put_cells(&self, name: ObjectName, cells: Vec<Cell>) -> Result<(), DumpError> {
        let failed = |cause| DumpError::Object { object: shown_object(&name), cause };
        self.loader.load(&name, &cells).await.map_err(failed)?;
        if self.target.may_have_floors && !self.loader.are_live(&name, &cells).await.map_err(failed)? {
            let object = shown_object(&name);
            return Err(DumpError::Refused(format!(
                "{object} was deleted in this store, and the deletion hides what is restored: use a new keyspace"
            )));
        }
        Ok(())
    }
}
