//! Turns a snapshot into records. The caller compresses them, so that a server need not.

use std::mem;
use std::time::UNIX_EPOCH;

use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::convert::{encode_cell, encode_map_entry, encode_partition, encode_path, encode_used_key};
use super::error::{DumpError, shown_object};
use super::generated::record::Kind;
use super::generated::{self as pb, RECORD_KEY};
use crate::domain::cell::{Cell, Path};
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::engine::next_page;
use crate::store::pacing::Pacer;
use crate::store::{OpenObject, Snapshot, records};
use crate::support::budget::{Allowance, Reservation};
use crate::support::receipt::StoreError;
use crate::support::spill::{Spill, Waiting};
use crate::support::telemetry::task::spawn_blocking;

/// A chunk ends with the record that reaches this size.
const CHUNK_BYTES: usize = 512 * 1024;

/// The encoded records of one block.
pub(crate) struct Chunk {
    pub(crate) records: Waiting,
    pub(crate) progress: Progress,
    /// The memory of large records for which the disk had no room.
    pub(crate) memory: Reservation,
}

/// How far a backup is after a chunk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The objects of clients, without the entries of the ledger.
    pub(crate) objects: u64,
    pub(crate) map_entries: u64,
    /// An estimate, if the store has one.
    pub(crate) percent: Option<u8>,
    pub(crate) is_complete: bool,
}

/// A backup in work. It reads at most two chunks ahead, and ends when this is dropped.
pub(crate) struct Backup(mpsc::Receiver<Result<Chunk, DumpError>>);

impl Backup {
    /// Begins to read, on a thread that may wait for the disk. It holds no `memory` while it waits for the caller.
    pub(crate) fn start(snapshot: Box<dyn Snapshot>, without_security: bool, memory: Allowance, spill: Spill) -> Self {
        let (chunks, receiver) = mpsc::channel(1);
        let (records, (ready, path, manifest, objects)) = (Vec::with_capacity(2 * CHUNK_BYTES), Default::default());
        let pacer = Pacer::begin();
        let mut encoder =
            Encoder { snapshot, chunks: chunks.clone(), memory, spill, pacer, ready, records, path, manifest, objects };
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
    memory: Allowance,
    spill: Spill,
    pacer: Pacer,
    /// The chunks that are complete, and not sent yet.
    ready: Vec<Chunk>,
    records: Vec<u8>,
    /// The path of the last cell.
    path: Path,
    manifest: pb::Manifest,
    objects: u64,
}

impl Encoder {
    async fn run(&mut self, without_security: bool) -> Result<(), DumpError> {
        let settings = self.snapshot.records().await?;
        records::check_one_moment(records::find(&settings, records::STANDBY))?;
        let partitions = self.snapshot.map_partitions().await?;
        let header = pb::Header {
            id: getrandom::u64().map_err(|error| StoreError::failed(error.to_string()))?,
            created_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            without_security,
            partition_count: partitions.first().map_or(0, |state| state.partitions.count()),
            partitions: partitions.iter().map(encode_partition).collect(),
            partitions_lacking: records::left_out(&settings).numbers().collect(),
            map_origin: self.snapshot.map_origin()?,
            map_copies: records::find(&settings, records::MAP_COPY).cloned().unwrap_or_default(),
        };
        self.push(Kind::Header(header))?;
        while let Some((partition, key, entry)) = self.snapshot.next_map_entry().await? {
            self.push(Kind::MapEntry(encode_map_entry(partition, key, entry)))?;
            self.send().await?;
        }
        for (name, value) in settings {
            if records::is_dumped(&name) && !(without_security && name == records::SECURITY) {
                self.push(Kind::Setting(pb::Setting { name, value }))?;
            }
        }
        let mut last = None;
        while let Some((name, object)) =
            self.snapshot.next(&mut self.memory, &|_| None).await.map_err(|cause| after(last.as_ref(), cause))?
        {
            self.push_object(&name, object).await?;
            last = Some(name);
        }
        while let keys @ [_, ..] = &self.snapshot.next_used_keys().await?[..] {
            keys.iter().try_for_each(|key| self.push(Kind::UsedKey(encode_used_key(key))))?;
            self.send().await?;
        }
        self.push(Kind::Manifest(self.manifest))?;
        self.send().await
    }

    async fn push_object(&mut self, name: &ObjectName, object: OpenObject) -> Result<(), DumpError> {
        let OpenObject { values, mut pages } = object;
        let ObjectName { bucket: BucketName { bucket_type, bucket }, key } = name.clone();
        self.objects += u64::from(bucket_type != LEDGER_TYPE);
        self.push(Kind::Object(pb::Object { bucket_type, bucket, key }))?;
        self.path = Path::root();
        self.push_cells(values.all())?;
        drop(values);
        loop {
            self.send().await?;
            match next_page(&mut *pages, &mut self.memory).await {
                Ok(None) => return Ok(()),
                Ok(Some(page)) => self.push_cells(&page)?,
                Err(cause) => return Err(DumpError::Object { object: shown_object(name), cause }),
            }
        }
    }

    fn push_cells(&mut self, cells: &[Cell]) -> Result<(), DumpError> {
        for cell in cells {
            if cell.key.path != self.path {
                self.path = cell.key.path.clone();
                self.push(Kind::Path(encode_path(&cell.key.path)))?;
            }
            self.push(Kind::Cell(encode_cell(cell)))?;
        }
        Ok(())
    }

    fn push(&mut self, kind: Kind) -> Result<(), DumpError> {
        self.manifest.count(&kind);
        let is_complete = matches!(kind, Kind::Manifest(_));
        let record = pb::Record { kind: Some(kind) };
        let length = record.encoded_len();
        self.records.reserve_exact(1 + prost::length_delimiter_len(length) + length);
        self.records.push(RECORD_KEY);
        let encoded = record.encode_length_delimited(&mut self.records);
        encoded.map_err(|error| StoreError::failed(error.to_string()))?;
        if self.records.len() >= CHUNK_BYTES || is_complete {
            let (objects, map_entries) = (self.objects, self.manifest.map_entries);
            let progress = Progress { objects, map_entries, percent: self.snapshot.percent_read(), is_complete };
            let records = mem::replace(&mut self.records, Vec::with_capacity(2 * CHUNK_BYTES));
            self.ready.push(Chunk { records: self.spill.hold(records), progress, memory: Reservation::default() });
        }
        Ok(())
    }

    /// Gives the memory back, gives way to clients, and then waits until the caller takes the complete chunks.
    async fn send(&mut self) -> Result<(), DumpError> {
        let memory = self.memory.hand_over();
        let kept = self.spill.end_round().then_some(memory);
        if let Some((last, kept)) = self.ready.last_mut().zip(kept) {
            last.memory = kept;
        }
        for chunk in mem::take(&mut self.ready) {
            self.pacer.rest_before(1.0, self.chunks.send(Ok(chunk))).await.map_err(|_| DumpError::Ended)?;
        }
        Ok(())
    }
}

/// The failure to read an object whose name is not known.
fn after(last: Option<&ObjectName>, cause: StoreError) -> DumpError {
    let object = last.map_or("the first object".to_owned(), |last| format!("the object after {}", shown_object(last)));
    DumpError::Object { object, cause }
}
