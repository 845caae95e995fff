//! Writes the objects of a store as JSON Lines.

use std::time::Duration;
use std::{io, mem};

use super::counts::Counts;
use super::write::{ValueLines, write_plain};
use crate::backup::transfer::riak::object_text;
use crate::domain::cell::Payload;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, Full};
use crate::domain::hll::Sketch;
use crate::domain::key::BucketName;
use crate::engine::{Engine, EngineError, Scanned, decode_aside, next_page};
use crate::store::pacing::{Pacer, SLACK_IF_AWAITED};
use crate::support::budget::Allowance;
use crate::support::spill::Spill;

/// Lines are collected until they have this many bytes.
const BATCH_BYTES: usize = 64 * 1024;

/// Why an export is incomplete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(
        "{0} has a counter beyond 64 bits, which cannot be exported. Bring the counter back into range, delete the \
         counter, or use `ombak backup`"
    )]
    Inexact(String),
    #[error(transparent)]
    Output(#[from] io::Error),
}

#[derive(Clone, Copy)]
pub(crate) struct ExportOptions {
    /// The time at which expiry is evaluated, if it is not now.
    pub(crate) expiry_at: Option<Duration>,
    pub(crate) as_documents: bool,
}

/// Takes the text of lines, in pieces that may end anywhere.
pub(crate) trait LineSink {
    async fn write_lines(&mut self, piece: &[u8]) -> io::Result<()>;
}

/// Writes the objects of a bucket, or of all. Returns their number. After an error, the last line may be cut off.
pub(crate) async fn export(
    engine: &Engine,
    bucket: Option<BucketName>,
    ExportOptions { expiry_at, as_documents }: ExportOptions,
    spill: Spill,
    sink: &mut impl LineSink,
) -> Result<Counts, ExportError> {
    // The export of one bucket reads as a client does, so the server would never seem idle.
    let slack = if bucket.is_none() { SLACK_IF_AWAITED } else { 0.0 };
    let (mut scan, mut batch, mut objects) = (engine.scan(bucket).await?, Vec::new(), 0);
    scan.expiry_at = expiry_at;
    let mut output = Output {
        sink,
        as_documents,
        spill,
        pacer: Pacer::begin(),
        slack,
        import_bytes_max: engine.budget().import_bytes_max,
    };
    while let Some(object) = scan.next().await? {
        output.add_object(object, &mut batch).await?;
        objects += 1;
    }
    output.sink.write_lines(&batch).await?;
    Ok(Counts { objects, expired: scan.expired, ..Counts::default() })
}

struct Output<'a, S> {
    sink: &'a mut S,
    as_documents: bool,
    spill: Spill,
    pacer: Pacer,
    slack: f64,
    import_bytes_max: usize,
}

impl<S: LineSink> Output<'_, S> {
    async fn add_object(&mut self, object: Scanned, batch: &mut Vec<u8>) -> Result<(), ExportError> {
        let Scanned { name, view, expires, deadline, mut pages, mut memory } = object;
        let siblings: Vec<_> = view.siblings.iter().map(|(_, content)| content).collect();
        let plain_bytes = siblings.iter().map(|content| content.value.len()).sum();
        let Some(typed) = view.typed else {
            decode_aside(plain_bytes, || write_plain(&name, &siblings, batch));
            drop(view);
            return Ok(self.pass_on(batch, &mut memory).await?);
        };
        let (data_type, updated) = (typed.data_type, expires.then_some(typed.dot.time));
        let lines =
            ValueLines::new((&name, &siblings), (data_type, updated), self.as_documents, self.import_bytes_max, batch);
        let mut lines = lines.with_deadline(deadline);
        drop(view);
        let (mut folder, mut registers) = (Folder::new(data_type, &mut lines), Vec::new());
        let inexact = |_| ExportError::Inexact(object_text(&name));
        loop {
            // A register is written when the next cell shows that it is complete. It keeps its memory until then.
            if folder.held_bytes() < BATCH_BYTES || folder.sink().out.len() >= BATCH_BYTES {
                self.pass_on(folder.sink().out, &mut memory).await?;
            }
            let Some(page) = next_page(&mut *pages, &mut memory).await.map_err(EngineError::from)? else { break };
            for cell in page {
                decode_aside(folder.held_bytes(), || folder.push(&cell)).map_err(|Full| EngineError::ValueTooLarge)?;
                if let (DataType::Hll, Payload::Hll(of_actor)) = (data_type, cell.payload) {
                    registers.push(of_actor);
                }
            }
            folder.check_exact().map_err(inexact)?;
            memory.take(folder.held_bytes()).await.map_err(EngineError::from)?;
        }
        decode_aside(folder.held_bytes(), || folder.close()).map_err(|Full| EngineError::ValueTooLarge)?;
        folder.check_exact().map_err(inexact)?;
        lines.finish(Sketch::union(registers.iter()).map(|union| union.pack()).as_ref());
        Ok(self.pass_on(batch, &mut memory).await?)
    }

    /// Gives the memory back, and then writes the batch if it is full. So a reader that pauses holds none.
    async fn pass_on(&mut self, batch: &mut Vec<u8>, memory: &mut Allowance) -> io::Result<()> {
        let is_full = batch.len() >= BATCH_BYTES;
        let waiting = is_full.then(|| decode_aside(batch.len(), || self.spill.hold(mem::take(batch))));
        // Without room on the disk, the batch keeps its memory.
        let handed_over = memory.hand_over();
        let _kept = self.spill.end_round().then_some(handed_over);
        let Some(waiting) = waiting else { return Ok(()) };
        for piece in waiting.pieces() {
            self.pacer.rest_before(self.slack, self.sink.write_lines(&piece?)).await?;
        }
        Ok(())
    }
}
