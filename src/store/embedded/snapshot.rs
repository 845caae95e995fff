//! Reads the objects, records and Atomix maps of one moment.

use std::future::ready;
use std::iter::from_fn;

use bytes::Bytes;

use super::maps::codec::StoredEntry;
use super::objects::header::Header;
use super::objects::read::opened;
use super::tree::layers::{TreeRows, TreeView};
use super::tree::table_files::ReadShare;
use super::tree::view::Range;
use super::{maps, metadata, row_key, row_value};
use crate::domain::cell::Path;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::maps::{PartitionEntry, PartitionState};
use crate::store::{OpenObject, RegisterOf, Snapshot, StoreFuture, values_bytes};
use crate::support::budget::Allowance;
use crate::support::file_lock::FileLock;
use crate::support::receipt::StoreError;

const USED_KEYS_TOGETHER: usize = 1024;

/// All that a view has. Objects come in the order of their names.
pub(super) struct EmbeddedSnapshot {
    view: TreeView,
    names: TreeRows,
    map_entries: TreeRows,
    used_keys: TreeRows,
    read: ReadShare,
    /// The lock of a directory that no store has open.
    _lock: Option<FileLock>,
}

impl EmbeddedSnapshot {
    /// This reads the end of each table.
    pub(super) fn new(view: &TreeView, lock: Option<FileLock>) -> Self {
        let (view, read) = view.with_own_cache();
        let names = view.iter(Range::prefix(row_key::names()));
        let map_entries = view.iter(Range::prefix(row_key::all_map_entries()));
        let used_keys = view.iter(Range::prefix(row_key::used_keys()));
        Self { view, names, map_entries, used_keys, read, _lock: lock }
    }

    async fn read_object(
        &mut self,
        memory: &mut Allowance,
        register_of: RegisterOf<'_>,
    ) -> Result<Option<(ObjectName, OpenObject)>, StoreError> {
        let Some((row, value)) = self.names.next_uncounted()? else { return Ok(None) };
        let header = Header::of_row(&value)?;
        let (key, _) = row_value::open(&row, value)?;
        memory.make_room(header.values_bytes()).await?;
        let name = row_key::parse_name(&key)?;
        let object = opened(&self.view, header, (Path::root(), None), register_of(&name.bucket).as_ref())?;
        memory.take(values_bytes(&object.values)).await?;
        Ok(Some((name, object)))
    }

    fn read_map_entry(&mut self) -> Result<Option<PartitionEntry>, StoreError> {
        let Some((row, value)) = self.map_entries.next_uncounted()? else { return Ok(None) };
        let (key, value) = row_value::open(&row, value)?;
        let entry = StoredEntry::decode(value)?.entry;
        Ok(Some((row_key::parse_map_partition(&key)?, row_key::parse_map_entry(&key)?, entry)))
    }

    fn read_records(&self) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        // A deferred write may be the first of its object or key, and then no scan would miss it.
        if self.view.iter(Range::prefix(row_key::all_deferred())).next_uncounted()?.is_some() {
            return Err(StoreError::Damaged { what: "a table that is needed to replay acknowledged writes" });
        }
        metadata::records(&self.view)
    }
}

impl Snapshot for EmbeddedSnapshot {
    fn next<'a>(
        &'a mut self,
        memory: &'a mut Allowance,
        register_of: RegisterOf<'a>,
    ) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>> {
        Box::pin(self.read_object(memory, register_of))
    }

    fn records(&mut self) -> StoreFuture<'_, Vec<(Bytes, Bytes)>> {
        Box::pin(ready(self.read_records()))
    }

    fn map_origin(&self) -> Result<u64, StoreError> {
        metadata::origin_of_maps(&self.view)
    }

    fn map_partitions(&mut self) -> StoreFuture<'_, Vec<PartitionState>> {
        Box::pin(ready(maps::read::partitions(&self.view)))
    }

    fn next_map_entry(&mut self) -> StoreFuture<'_, Option<PartitionEntry>> {
        Box::pin(ready(self.read_map_entry()))
    }

    fn next_used_keys(&mut self) -> StoreFuture<'_, Vec<UsedKey>> {
        let rows = from_fn(|| self.used_keys.next_uncounted().transpose()).take(USED_KEYS_TOGETHER);
        Box::pin(ready(rows.map(|row| row.and_then(|(row, value)| row_value::decode_used_key(&row, &value))).collect()))
    }

    fn percent_read(&self) -> Option<u8> {
        Some(self.read.percent())
    }
}
