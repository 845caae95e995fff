//! Reads a dump section by section.

use std::io::Read;

use tokio::sync::mpsc;

use crate::backup::dump::{Batch, DumpError, Reader, read_ahead};
use crate::support::telemetry::task::spawn_blocking;

pub(super) type Dump = Reader<Box<dyn Read + Send>>;

/// The batches of a dump. A batch may span several sections, so each step takes only its own items from `current`.
pub(super) struct Batches {
    pub(super) current: Batch,
    rest: mpsc::Receiver<Result<Batch, DumpError>>,
}

impl Batches {
    pub(super) fn of(dump: Dump) -> Result<Self, DumpError> {
        Ok(Self { current: Batch::default(), rest: read_ahead(dump)? })
    }

    pub(super) async fn advance(&mut self) -> Result<(), DumpError> {
        self.current = self.rest.recv().await.ok_or(DumpError::Ended)??;
        Ok(())
    }

    pub(super) fn is_past_maps(&self) -> bool {
        !self.current.settings.is_empty() || self.is_past_settings()
    }

    pub(super) fn is_past_settings(&self) -> bool {
        !self.current.objects.is_empty() || self.is_past_objects()
    }

    pub(super) fn is_past_objects(&self) -> bool {
        !self.current.used_keys.is_empty() || self.current.summary.is_some()
    }
}

pub(super) async fn open(input: Box<dyn Read + Send>, block_bytes_max: usize) -> Result<Dump, DumpError> {
    let opened = spawn_blocking("a resynchronization", move || Reader::open(input, block_bytes_max));
    opened.await.map_err(|_| DumpError::Ended)?
}
