//! Job: write the objects of a store as JSON Lines.
//! Knows: the engine, and the JSON form of objects.
//! Must not know: files, sockets, which store it is.

use std::io;

use crate::domain::cell::Payload;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, Full};
use crate::domain::hll::Sketch;
use crate::domain::key::BucketName;
use crate::engine::{Engine, EngineError, Scanned};
use crate::json::line::{ValueLines, write_plain};

/// Lines are collected until they have this many bytes.
const BATCH_BYTES: usize = 64 * 1024;

/// Why an export is incomplete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Takes whole lines.
pub(crate) trait LineSink {
    async fn write_lines(&mut self, lines: &[u8]) -> io::Result<()>;
}

/// Writes the objects of a bucket, or of all. Returns their number.
///
/// # Errors
/// When an object cannot be read, or a line cannot be written.
pub(crate) async fn export(
    engine: &Engine,
    bucket: Option<BucketName>,
    sink: &mut impl LineSink,
) -> Result<u64, ExportError> {
    let (mut scan, mut batch, mut objects) = (engine.scan(bucket).await?, Vec::new(), 0);
    while let Some(object) = scan.next().await? {
        add_object(object, &mut batch, sink).await?;
        objects += 1;
    }
    sink.write_lines(&batch).await?;
    Ok(objects)
}

async fn add_object(object: Scanned, batch: &mut Vec<u8>, sink: &mut impl LineSink) -> Result<(), ExportError> {
    let Scanned { name, view, expires, mut pages } = object;
    let siblings: Vec<_> = view.siblings.iter().map(|(_, content)| content).collect();
    let Some(data_type) = view.typed.map(|typed| typed.data_type) else {
        write_plain(&name, &siblings, batch);
        return Ok(write_if_full(batch, sink).await?);
    };
    let (mut lines, mut registers) = (ValueLines::new(&name, &siblings, data_type), Vec::new());
    lines.updated = view.typed.filter(|_| expires).map(|typed| typed.dot.time);
    let mut folder = Folder::new(data_type, &mut lines);
    while let Some(page) = Some(pages.next().await.map_err(EngineError::from)?).filter(|page| !page.is_empty()) {
        for cell in page {
            folder.push(&cell).map_err(|Full| EngineError::ValueTooLarge)?;
            if let (DataType::Hll, Payload::Hll(of_actor)) = (data_type, cell.payload) {
                registers.push(of_actor);
            }
        }
        batch.append(&mut folder.sink().complete);
        write_if_full(batch, sink).await?;
        tokio::task::yield_now().await;
    }
    folder.finish().map_err(|Full| EngineError::ValueTooLarge)?;
    batch.append(&mut lines.finish(Sketch::union(registers.iter()).map(|union| union.pack()).as_ref()));
    Ok(write_if_full(batch, sink).await?)
}

async fn write_if_full(batch: &mut Vec<u8>, sink: &mut impl LineSink) -> io::Result<()> {
    if batch.len() >= BATCH_BYTES {
        sink.write_lines(batch).await?;
        batch.clear();
    }
    Ok(())
}
