//! Takes a snapshot of a data directory, and changes nothing. So it works on a full or read-only disk too.

use super::check::current_format;
use crate::store::Snapshot;
use crate::store::embedded::directory::{self, OpenError, TABLES_DIR};
use crate::store::embedded::examine::{Examined, examine};
use crate::store::embedded::log::LogError;
use crate::store::embedded::log_entry::LogEntry;
use crate::store::embedded::options::{EmbeddedOptions, RowLimits};
use crate::store::embedded::prepare;
use crate::store::embedded::snapshot::EmbeddedSnapshot;
use crate::store::embedded::tree::batch::Batch;
use crate::store::embedded::tree::layers::TreeView;
use crate::support::file_lock::FileLock;

/// All that a start would find. No server can start until the snapshot is dropped.
pub(crate) fn snapshot(options: &EmbeddedOptions) -> Result<Box<dyn Snapshot>, OpenError> {
    snapshot_under(options, directory::lock_shared(&options.dir)?)
}

/// The same for a caller who has locked the directory.
pub(super) fn snapshot_under(
    options: &EmbeddedOptions,
    lock: Option<FileLock>,
) -> Result<Box<dyn Snapshot>, OpenError> {
    let dir = &options.dir;
    directory::refuse_half_repaired(dir)?;
    if let Some(fault) = current_format(dir)? {
        return Err(OpenError::incomplete(dir, &[fault]));
    }
    let view = replay_in_memory(examine(options, &dir.join(TABLES_DIR), false)?, options.rows);
    Ok(Box::new(EmbeddedSnapshot::new(&view.map_err(|error| OpenError::Log { dir: dir.clone(), error })?, lock)))
}

/// After a crash, this takes as much memory as the server had for rows that were not in its tables.
fn replay_in_memory(examined: Examined, limits: RowLimits) -> Result<TreeView, LogError> {
    let Examined { tables: mut view, mut recovered, .. } = examined;
    while let Some((position, entry)) = recovered.next()? {
        for part in LogEntry::decode(entry)?.into_parts() {
            let mut batch = Batch::new(view.clone());
            prepare::add_to(&mut batch, &part, None, limits, None)?;
            view.write(batch.into_prepared().changes, position);
        }
    }
    Ok(view)
}
