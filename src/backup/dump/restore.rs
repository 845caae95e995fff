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
use crate::domain::atomix::{Partition, PartitionSet};
use crate::domain::cell::Cell;
use crate::domain::key::{DEFAULT_TYPE, ObjectName};
use crate::engine::{Loader, is_initial_record};
use crate::store::map_copies::MapCopies;
use crate::store::maps::{MapDelta, MapStore, PartitionEntry, PartitionState};
use crate::store::{BulkLoad, Snapshot, Store, records};
use crate::support::receipt::{Receipt, StoreError};

/// An open store that takes objects from elsewhere.
pub(crate) struct Target {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) loader: Loader,
    /// The number of objects that are written at the same time.
    pub(crate) writes_max: usize,
    /// Whether the store may remember deletions, which would hide restored cells.
    pub(crate) may_have_floors: bool,
    /// The bucket type of the last object.
    settled: Bytes,
}

/// What is left of a dump after a [load].
pub(crate) struct Loaded {
    summary: Summary,
    settings: Vec<Setting>,
    /// The partitions of the Atomix maps that the store does not get.
    lacking: PartitionSet,
}

/// Refuses a store that has more than a first start leaves in it.
pub(crate) async fn check_empty(mut snapshot: Box<dyn Snapshot>) -> Result<(), DumpError> {
    let is_data = |(name, value): &(Bytes, Bytes)| records::is_dumped(name) && !is_initial_record(name, value);
    let found = if let Some((name, _)) = snapshot.next_object().await? {
        shown_object(&name)
    } else if !snapshot.map_partitions().await?.is_empty() {
        "Atomix maps".to_owned()
    } else if let Some((name, _)) = snapshot.records().await?.into_iter().find(is_data) {
        format!("the setting \"{}\"", shown(&name))
    } else {
        return Ok(());
    };
    Err(DumpError::Refused(format!("the store is not empty: it contains {found}. Nothing was changed")))
}

/// Puts the objects and Atomix maps of a dump into a store that is not open yet. This blocks.
pub(crate) fn load(reader: Reader<impl Read + Send + 'static>, into: &mut dyn BulkLoad) -> Result<Loaded, DumpError> {
    let lacking = reader.summary.partitions_lacking().numbers().chain(reader.left_out.iter().copied()).collect();
    let (mut partitions, mut all_settings) = (reader.partitions.clone(), Vec::new());
    // A partition without keys has numbers too.
    partitions.values().try_for_each(|state| into.put_map(&map_delta(state, &[])))?;
    let mut batches = read_ahead(reader)?;
    loop {
        let Batch { map_entries, settings, objects, used_keys, summary } =
            batches.blocking_recv().ok_or(DumpError::Ended)??;
        for entries in map_entries.chunk_by(|a, b| a.0 == b.0) {
            into.put_map(&map_delta(advance(&mut partitions, entries).ok_or(DumpError::Ended)?, entries))?;
        }
        all_settings.extend(settings);
        for (name, cells) in objects.into_iter().filter(|(_, cells)| !cells.is_empty()) {
            into.put_cells(name, cells)?;
        }
        used_keys.iter().try_for_each(|key| into.put_used_key(key))?;
        if let Some(summary) = summary {
            return Ok(Loaded { summary, settings: all_settings, lacking });
        }
    }
}

/// Makes the versions of a store's Atomix maps go on beyond all that its original may have used.
/// A standby (`has_followed`) has received the versions that it skipped when it was restored.
pub(crate) async fn note_copy(maps: &dyn MapStore, has_followed: bool) -> Result<(), StoreError> {
    let copies = MapCopies::find(&maps.records().await?.records)?;
    let copies = if has_followed { copies.without_latest() } else { copies };
    let record = copies.with_new(&maps.map_partitions(&mut Receipt::default()).await?)?;
    maps.put_record(records::MAP_COPY.into(), Some(record), None, &mut Receipt::default()).await.map(drop)
}

/// The state of a partition after these entries of it.
fn advance<'a>(
    partitions: &'a mut BTreeMap<Partition, PartitionState>,
    entries: &[PartitionEntry],
) -> Option<&'a PartitionState> {
    let state = partitions.get_mut(&entries.first()?.0)?;
    state.numbers.position += entries.len() as u64;
    Some(state)
}

pub(crate) fn map_delta(
    &PartitionState { partition, partitions, numbers, .. }: &PartitionState,
    entries: &[PartitionEntry],
) -> MapDelta {
    let entries = entries.iter().map(|(_, key, entry)| (key.clone(), entry.clone())).collect();
    // Whatever their time, removals are remembered for the whole retention after the first start.
    MapDelta { partition, partitions, numbers, written_ms: 0, entries, forgotten: Vec::new() }
}

impl Target {
    pub(crate) fn new(store: Arc<dyn Store>, loader: Loader, writes_max: usize, may_have_floors: bool) -> Self {
        Self { store, loader, writes_max, may_have_floors, settled: Bytes::from_static(DEFAULT_TYPE) }
    }

    /// Writes the rest of a dump that was [loaded](load) into this store.
    pub(crate) async fn complete(&self, Loaded { summary, settings, lacking }: Loaded) -> Result<Summary, DumpError> {
        if let Some(record) = records::encode_left_out(&lacking) {
            self.loader.put_record(records::MAP_LEFT_OUT.as_bytes(), Some(&record)).await?;
        }
        let header = &summary.header;
        if header.map_origin != 0 {
            self.loader.put_record(records::MAP_ORIGIN.as_bytes(), Some(&header.map_origin.to_be_bytes())).await?;
        }
        if !header.map_copies.is_empty() {
            self.loader.put_record(records::MAP_COPY.as_bytes(), Some(&header.map_copies)).await?;
        }
        self.put_settings(settings).await?;
        Ok(summary)
    }

    /// Writes a dump whose Atomix maps were skipped.
    pub(crate) async fn restore(&mut self, reader: Reader<impl Read + Send + 'static>) -> Result<Summary, DumpError> {
        // The dump may lack the bucket types of a first start.
        for (name, _) in self.store.records().await?.records {
            if records::is_dumped(&name) {
                self.loader.put_record(&name, None).await?;
            }
        }
        let mut batches = read_ahead(reader)?;
        loop {
            let Batch { settings, objects, used_keys, summary, .. } =
                batches.recv().await.ok_or(DumpError::Ended)??;
            self.put_settings(settings).await?;
            for (name, _) in &objects {
                self.settle(name).await?;
            }
            let objects = stream::iter(objects.into_iter().filter(|(_, cells)| !cells.is_empty()).map(Ok));
            let this = &*self;
            let put = |(name, cells): (ObjectName, Vec<Cell>)| async move {
                this.check(&name, &cells, this.loader.load(&name, &cells).await).await
            };
            objects.try_for_each_concurrent(self.writes_max, put).await?;
            self.loader.load_used_keys(&used_keys).await?;
            if let Some(summary) = summary {
                return Ok(summary);
            }
        }
    }

    async fn put_settings(&self, settings: Vec<Setting>) -> Result<(), StoreError> {
        for Setting { name, value } in settings {
            self.loader.put_record(&name, Some(&value)).await?;
        }
        Ok(())
    }

    /// Gives the type of an object a place. A repair may have left objects without their type, and the ledger of imports
    /// has none. Any other type keeps the place that it has.
    pub(crate) async fn settle(&mut self, ObjectName { bucket, .. }: &ObjectName) -> Result<(), StoreError> {
        if bucket.bucket_type != self.settled && !bucket.is_default_type() {
            let bucket_type = Bytes::copy_from_slice(&bucket.bucket_type);
            self.store.mode().settle_type(&bucket_type, 0).await?;
            self.settled = bucket_type;
        }
        Ok(())
    }

    /// Checks the outcome of a write of these cells.
    pub(crate) async fn check(
        &self,
        name: &ObjectName,
        cells: &[Cell],
        written: Result<(), StoreError>,
    ) -> Result<(), DumpError> {
        let failed = |cause| DumpError::Object { object: shown_object(name), cause };
        written.map_err(failed)?;
        if self.may_have_floors && !self.loader.are_live(name, cells).await.map_err(failed)? {
            let object = shown_object(name);
            return Err(DumpError::Refused(format!(
                "{object} was deleted in this store before the restore, and the tombstone from that delete hides the \
                 restored object: restore into a new keyspace"
            )));
        }
        Ok(())
    }
}
