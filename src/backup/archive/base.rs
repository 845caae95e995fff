//! A base: a dump that is cut into parts, and a manifest that is written last.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::chain::{Chain, Interruption};
use super::error::ArchiveError;
use super::history::History;
use super::names::Point;
use super::segment::FORMAT;
use super::storage::blocking;
use crate::backup::dump::{Backup, BlockWriter, Chunk};
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// The size of each part but the last.
const PART_BYTES: usize = 8 * 1024 * 1024;
const PARTS_AHEAD: usize = 3;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// The host and the data directory, for people.
    pub(super) origin: String,
    /// Whether the server has found that the log before this base lacks writes.
    pub(super) follows_gap: bool,
    /// The log after the first position, up to and including the second, was uploaded to another archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) archived_elsewhere: Option<(u64, u64)>,
    pub(super) size_bytes: u64,
    /// The CRC-32 of each part.
    parts: Vec<u32>,
}

/// Cuts a dump into parts, and blocks until the upload takes them.
struct Cutter {
    part: Vec<u8>,
    full: mpsc::Sender<Vec<u8>>,
}

impl Write for Cutter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.flush()?;
        }
        let room = PART_BYTES - self.part.len();
        self.part.reserve_exact(room);
        self.part.write(bytes.get(..room).unwrap_or(bytes))
    }

    /// Ends the part.
    fn flush(&mut self) -> io::Result<()> {
        self.full.blocking_send(std::mem::take(&mut self.part)).map_err(io::Error::other)
    }
}

impl Manifest {
    /// Uploads the parts of a dump. `uploaded` hears of the size of each.
    pub(super) async fn of_upload(
        history: &History,
        base: Point,
        mut backup: Backup,
        uploaded: impl Fn(u64),
    ) -> Result<Self, ArchiveError> {
        let failed = |error: io::Error| ArchiveError::Refused(format!("cannot create a base backup: {error}"));
        let ((full, mut cut), mut parts) = (mpsc::channel(1), Vec::new());
        let compression = async {
            let mut blocks = BlockWriter::new(Cutter { part: Vec::new(), full }).map_err(failed)?;
            loop {
                let Chunk { records, progress, memory: _memory } = backup.next().await?;
                blocks = blocking(move || blocks.write_waiting(records).map(|()| blocks)).await.map_err(failed)?;
                if progress.is_complete {
                    let size_bytes = blocks.written_bytes();
                    return blocking(move || blocks.into_inner().flush().map(|()| size_bytes)).await.map_err(failed);
                }
            }
        };
        let upload = async {
            while let Some(part) = cut.recv().await.map(Bytes::from) {
                history.put_patiently(&base.part_key(parts.len()), part.clone()).await?;
                parts.push(crc32fast::hash(&part));
                uploaded(part.len() as u64);
            }
            Ok(())
        };
        let (size_bytes, ()) = tokio::try_join!(compression, upload)?;
        Ok(Self {
            format: FORMAT,
            origin: String::new(),
            follows_gap: false,
            archived_elsewhere: None,
            size_bytes,
            parts,
        })
    }

    pub(super) async fn get(history: &History, base: Point) -> Result<Self, ArchiveError> {
        match history.get_json::<Self>(&base.manifest_key()).await.map_err(|error| with_remedy(error, base))? {
            Some(manifest @ Self { format: FORMAT, .. }) => Ok(manifest),
            Some(_) => Err(history.fault(&base.manifest_key(), "was written by a later release")),
            None => Err(history.fault(&base.manifest_key(), "is missing")),
        }
    }

    /// Does the same, and checks that a listing has each part with its size.
    pub(super) async fn get_with_parts(history: &History, base: Point) -> Result<Self, ArchiveError> {
        let manifest = Self::get(history, base).await?;
        let listed = history.list(&base.parts_folder(), None, |key, bytes| Some((key.to_owned(), bytes))).await?;
        let (sizes, mut bytes_left): (HashMap<_, _>, _) = (listed.into_iter().collect(), manifest.size_bytes);
        for key in (0..manifest.parts.len()).map(|number| base.part_key(number)) {
            match sizes.get(&key) {
                Some(&bytes) if bytes == bytes_left.min(PART_BYTES as u64) => bytes_left -= bytes,
                Some(_) => return Err(history.fault(&key, "is damaged")),
                None => return Err(history.fault(&key, "is missing")),
            }
        }
        Ok(manifest)
    }

    /// Reads one byte of a base backup. A lifecycle rule can move the parts to cold storage, where they are still listed.
    pub(super) async fn check_readable(history: &History, base: Point) -> Result<(), ArchiveError> {
        let key = base.part_key(0);
        let fault = history.storage().read_fault(&format!("{}/{key}", history.name())).await?;
        fault.map_or(Ok(()), |fault| Err(history.fault(&key, fault)))
    }

    /// The dump, for a thread that may block. The runtime must run meanwhile.
    pub(super) fn open(&self, history: &History, base: Point) -> BaseReader {
        let (history, checksums, (sender, parts)) = (history.clone(), self.parts.clone(), mpsc::channel(1));
        let get = move |(number, checksum)| {
            let (history, key) = (history.clone(), base.part_key(number));
            AbortOnDropHandle::new(task::spawn("a download", async move {
                let part = history.get(&key).await?;
                if crc32fast::hash(&part) == checksum { Ok(part) } else { Err(history.fault(&key, "is damaged")) }
            }))
        };
        let download = task::spawn("the download of a base", async move {
            let mut downloads = stream::iter(checksums.into_iter().enumerate()).map(get).buffered(PARTS_AHEAD);
            while let Some(Ok(part)) = downloads.next().await
                && sender.send(part.map_err(|error| with_remedy(error, base))).await.is_ok()
            {}
        });
        BaseReader {
            parts,
            part: Bytes::new(),
            is_cut_off: Arc::default(),
            _download: AbortOnDropHandle::new(download),
        }
    }
}

fn with_remedy(mut error: ArchiveError, base: Point) -> ArchiveError {
    if let ArchiveError::Piece { fault, .. } = &mut error {
        *fault += &format!(" (if you delete {}, restores use the previous base backup)", base.manifest_key());
    }
    error
}

/// Why a history with these bases does not go on after a chain, if it has later writes.
pub(super) async fn interruption(
    history: &History,
    bases: &[Point],
    chain: &Chain,
) -> Result<Option<Interruption>, ArchiveError> {
    let next_base = match chain.next_base(bases) {
        Some(base) => Some((base.position, Manifest::get(history, base).await?.follows_gap)),
        None => None,
    };
    Ok(chain.interruption(next_base))
}

pub(super) struct BaseReader {
    parts: mpsc::Receiver<Result<Bytes, ArchiveError>>,
    part: Bytes,
    /// Whether it has failed because the storage has.
    pub(super) is_cut_off: Arc<AtomicBool>,
    _download: AbortOnDropHandle<()>,
}

impl Read for BaseReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let Some(part) = self.parts.blocking_recv() else { return Ok(0) };
            self.is_cut_off.store(matches!(part, Err(ArchiveError::Storage(_))), Ordering::Relaxed);
            self.part = part.map_err(io::Error::other)?;
        }
        (&mut self.part).reader().read(out)
    }
}
