//! Reads a dump ahead of a restore, in batches that every store can write and that bound the memory.

use std::io::Read;
use std::{mem, thread};

use tokio::sync::mpsc;

use super::error::DumpError;
use super::reader::{Item, Reader, Setting};
use super::summary::Summary;
use crate::domain::cell::Cell;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::maps::PartitionEntry;
use crate::support::receipt::StoreError;

/// Only a batch of one item is larger. One write to Cassandra may have four times as much.
const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// The embedded store would treat a write of more cells as a bulk, and flush after a few of them.
const BATCH_ITEMS_MAX: usize = 1000;

/// The next items of a dump.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) map_entries: Vec<PartitionEntry>,
    pub(crate) settings: Vec<Setting>,
    /// A large object goes on in the next batches.
    pub(crate) objects: Vec<(ObjectName, Vec<Cell>)>,
    pub(crate) used_keys: Vec<UsedKey>,
    /// The last batch of a sound dump has this.
    pub(crate) summary: Option<Summary>,
}

/// Reads until the dump ends, fails, or the receiver is dropped.
pub(crate) fn read_ahead(
    reader: Reader<impl Read + Send + 'static>,
) -> Result<mpsc::Receiver<Result<Batch, DumpError>>, DumpError> {
    let (batches, receiver) = mpsc::channel(1);
    // The runtime would wait for a thread of its own, and a read of a pipe may never return.
    let started = thread::Builder::new().name("dump".to_owned()).spawn(move || {
        let last = read(reader, |batch| batches.blocking_send(Ok(batch)).map_err(|_| DumpError::Ended));
        // The restore may have failed.
        let _ = batches.blocking_send(last);
    });
    started.map_err(|error| StoreError::failed(error.to_string()))?;
    Ok(receiver)
}

/// Sends all batches but the last one, which it returns.
fn read(mut reader: Reader<impl Read>, send: impl Fn(Batch) -> Result<(), DumpError>) -> Result<Batch, DumpError> {
    let (mut batch, mut items, mut bytes) = (Batch::default(), 0, 0);
    while let Some(item) = reader.next()? {
        let item_bytes = size_bytes(&item);
        if items == BATCH_ITEMS_MAX || bytes + item_bytes > BATCH_BYTES_MAX {
            let objects = batch.objects.last().map(|(name, _)| (name.clone(), Vec::new())).into_iter().collect();
            send(mem::replace(&mut batch, Batch { objects, ..Batch::default() }))?;
            (items, bytes) = (0, 0);
        }
        (items, bytes) = (items + 1, bytes + item_bytes);
        match item {
            Item::MapEntry(partition, key, entry) => batch.map_entries.push((partition, key, entry)),
            Item::Setting(setting) => batch.settings.push(setting),
            Item::UsedKey(key) => batch.used_keys.push(key),
            Item::Object(name) => batch.objects.push((name, Vec::with_capacity(1))),
            Item::Cell(cell) => batch.objects.last_mut().ok_or(DumpError::Ended)?.1.push(cell),
        }
    }
    Ok(Batch { summary: Some(reader.summary), ..batch })
}

fn size_bytes(item: &Item) -> usize {
    match item {
        Item::MapEntry(_, key, entry) => {
            key.map.parts().into_iter().chain([&key.key]).chain(&entry.value).map(|part| part.len()).sum()
        }
        Item::Setting(setting) => setting.name.len() + setting.value.len(),
        Item::Object(name) => name.bucket.bucket_type.len() + name.bucket.bucket.len() + name.key.len(),
        Item::Cell(cell) => cell.size_bytes(),
        Item::UsedKey(key) => size_of_val(key),
    }
}
