//! Turns a snapshot into records. The caller compresses them, so that a server need not.

use std::mem;
use std::time::UNIX_EPOCH;

use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::convert::{encode_cell, encode_map_entry, encode_partition, encode_path};
use super::error::{DumpError, shown_object};
use super::generated::record::Kind;
use super::generated::{self as pb, RECORD_KEY};
use crate::domain::cell::{Cell, Path};
use crate::domain::key::{BucketName, ObjectName};
use crate::receipt::StoreError;
use crate::store::{OpenObject, Snapshot, records};
use crate::telemetry::task::spawn_blocking;

/// A chunk ends with the record that reaches this size.
const CHUNK_BYTES: usize = 512 * 1024;

/// The encoded records of one block.
pub(crate) struct Chunk {
    pub(crate) records: Vec<u8>,
    pub(crate) progress: Progress,
}

/// How far a backup is after a chunk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) objects: u64,
    pub(crate) map_entries: u64,
    /// An estimate, if the store has one.
    pub(crate) percent: Option<u8>,
    pub(crate) is_complete: bool,
}

/// A backup in work. It reads at most two chunks ahead, and ends when this is dropped.
pub(crate) struct Backup(mpsc::Receiver<Result<Chunk, DumpError>>);

impl Backup {
    /// Begins to read, on a thread that may wait for the disk.
    pub(crate) fn start(snapshot: Box<dyn Snapshot>, without_security: bool) -> Self {
        let (chunks, receiver) = mpsc::channel(1);
        let (records, path, manifest) = Default::default();
        let mut encoder = Encoder { snapshot, chunks: chunks.clone(), records, path, manifest };
        let reading = async move {
            let read = tokio::select! {
                read = encoder.run(without_security) => read,
                // A database may take long to fill a chunk, and the runtime may be about to end.
                () = chunks.closed() => return,
            };
            if let Err(error) = read {
                // The receiver may be gone.
                let _ = chunks.send(Err(error)).await;
            }
        };
        spawn_blocking("a backup", move || Handle::current().block_on(reading));
        Self(receiver)
    }

    /// The next chunk, up to the one that completes the backup.
    pub(crate) async fn next(&mut self) -> Result<Chunk, DumpError> {
        self.0.recv().await.unwrap_or(Err(DumpError::Ended))
    }
}

struct Encoder {
    snapshot: Box<dyn Snapshot>,
    chunks: mpsc::Sender<Result<Chunk, DumpError>>,
    records: Vec<u8>,
    /// The path of the last cell.
    path: Path,
    manifest: pb::Manifest,
}

impl Encoder {
    async fn run(&mut self, without_security: bool) -> Result<(), DumpError> {
        let settings = self.snapshot.records().await?;
        let partitions = self.snapshot.map_partitions().await?;
        let header = pb::Header {
            id: getrandom::u64().map_err(|error| StoreError::failed(error.to_string()))?,
            created_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            without_security,
            partition_count: partitions.first().map_or(0, |state| state.partitions.count()),
            partitions: partitions.iter().map(encode_partition).collect(),
        };
        self.push(Kind::Header(header)).await?;
        while let Some((partition, key, entry)) = self.snapshot.next_map_entry().await? {
            self.push(Kind::MapEntry(encode_map_entry(partition, key, entry))).await?;
        }
        for (name, value) in settings {
            if records::is_dumped(&name) && !(without_security && name == records::SECURITY) {
                self.push(Kind::Setting(pb::Setting { name, value })).await?;
            }
        }
        let mut last = None;
        while let Some((name, object)) = self.snapshot.next().await.map_err(|cause| after(last.as_ref(), cause))? {
            self.push_object(&name, object).await?;
            last = Some(name);
        }
        self.push(Kind::Manifest(self.manifest)).await
    }

    async fn push_object(&mut self, name: &ObjectName, mut object: OpenObject) -> Result<(), DumpError> {
        let ObjectName { bucket: BucketName { bucket_type, bucket }, key } = name.clone();
        self.push(Kind::Object(pb::Object { bucket_type, bucket, key })).await?;
        self.path = Path::root();
        self.push_cells(object.values.all()).await?;
        loop {
            match object.pages.next().await {
                Ok(page) if page.is_empty() => return Ok(()),
                Ok(page) => self.push_cells(&page).await?,
                Err(cause) => return Err(DumpError::Object { object: shown_object(name), cause }),
            }
        }
    }

    async fn push_cells(&mut self, cells: &[Cell]) -> Result<(), DumpError> {
        for cell in cells {
            if cell.key.path != self.path {
                self.path = cell.key.path.clone();
                self.push(Kind::Path(encode_path(&cell.key.path))).await?;
            }
            self.push(Kind::Cell(encode_cell(cell))).await?;
        }
        Ok(())
    }

    async fn push(&mut self, kind: Kind) -> Result<(), DumpError> {
        self.manifest.count(&kind);
        let is_complete = matches!(kind, Kind::Manifest(_));
        self.records.push(RECORD_KEY);
        let encoded = pb::Record { kind: Some(kind) }.encode_length_delimited(&mut self.records);
        encoded.map_err(|error| StoreError::failed(error.to_string()))?;
        if self.records.len() < CHUNK_BYTES && !is_complete {
            return Ok(());
        }
        let pb::Manifest { objects, map_entries, .. } = self.manifest;
        let progress = Progress { objects, map_entries, percent: self.snapshot.percent_read(), is_complete };
        let records = mem::replace(&mut self.records, Vec::with_capacity(2 * CHUNK_BYTES));
        self.chunks.send(Ok(Chunk { records, progress })).await.map_err(|_| DumpError::Ended)
    }
}

/// The failure to read an object whose name is not known.
fn after(last: Option<&ObjectName>, cause: StoreError) -> DumpError {
    let object = last.map_or("the first object".to_owned(), |last| format!("the object after {}", shown_object(last)));
    DumpError::Object { object, cause }
}
