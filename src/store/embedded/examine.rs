//! Finds out whether a data directory has all that a start needs, without changing anything.

use std::ops::ControlFlow;
use std::path::Path;

use super::directory::{LOG_DIR, OpenError};
use super::log::{self, ExpectedLog, LogError, Recovered};
use super::log_entry::LogEntry;
use super::metadata::{self, NO_LOG};
use super::options::EmbeddedOptions;
use super::tree::layers::TreeView;
use super::tree::table_files::TableFiles;
use super::tree::view::{Range, View};
use super::{maps, row_key};
use crate::domain::atomix::Partitions;
use crate::domain::dot::ActorId;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// What a start goes on from.
pub(super) struct Examined {
    /// The actor of the directory, if it has one yet.
    pub(super) actor: Option<ActorId>,
    pub(super) tables: TreeView,
    /// The position up to which the tables are complete.
    pub(super) held: LogPosition,
    /// The entries after it.
    pub(super) recovered: Recovered,
}

impl Examined {
    /// The number of partitions with which Atomix maps were written, if any were.
    pub(super) fn map_partitions(mut self) -> Result<Option<Partitions>, LogError> {
        while let Some((_, entry)) = self.recovered.next()? {
            if let LogEntry::Map(delta) = LogEntry::decode(entry)? {
                return Ok(Some(delta.partitions));
            }
        }
        Ok(maps::read::partitions(&self.tables)?.first().map(|state| state.partitions))
    }
}

/// Examines the tables in `tables_dir`, and the log of the data directory.
///
/// # Errors
/// When a file is missing, cut short or from another copy, or when rows that every start reads are damaged.
pub(super) fn examine(options: &EmbeddedOptions, tables_dir: &Path, is_migrated: bool) -> Result<Examined, OpenError> {
    let dir = &options.dir;
    let mut files = TableFiles::open(tables_dir, options.cache_size_bytes);
    // A migration looks at its tables several times, and their releases made no checkpoints.
    if !is_migrated {
        files.identify(tables_dir);
    }
    let Some(tables) = files.set().filter(|_| files.faults.is_empty()) else {
        return Err(OpenError::incomplete(dir, &files.faults));
    };
    let tables = TreeView::of_tables(tables);
    let damaged = |error| OpenError::Damaged { dir: dir.clone(), error };
    for needed in [row_key::records(), row_key::all_deferred(), row_key::all_map_numbers()] {
        tables.scan(Range::prefix(needed), &mut |_, _| Ok(ControlFlow::Continue(()))).map_err(damaged)?;
    }
    metadata::clock_bound(&tables).map_err(damaged)?;
    let actor = metadata::actor(&tables).map_err(damaged)?;
    let held = metadata::position_held(&tables).map_err(damaged)?;
    let expected = metadata::log_name(&tables).and_then(|name| expected_log(name, held, is_migrated));
    let recovered = whole_log(options, held, expected.map_err(damaged)?);
    Ok(Examined {
        actor,
        tables,
        held,
        recovered: recovered.map_err(|error| OpenError::Log { dir: dir.clone(), error })?,
    })
}

/// The entries after `held`.
///
/// # Errors
/// When some of them may be lost, or when the log does not belong to the tables.
pub(super) fn whole_log(
    options: &EmbeddedOptions,
    held: LogPosition,
    expected: ExpectedLog,
) -> Result<Recovered, LogError> {
    let dir = options.dir.join(LOG_DIR);
    log::check_sizes(&dir, expected, options.log_file_size_bytes)?;
    // Tables that need no log may be from an earlier copy than the log next to them.
    if expected == ExpectedLog::None {
        let later = log::recover(&dir, held, ExpectedLog::Any).and_then(|mut left| left.next());
        if matches!(later, Ok(Some(_)) | Err(LogError::Missing { .. })) {
            return Err(LogError::Foreign { dir });
        }
    }
    log::recover(&dir, held, expected)
}

/// The log that a start must find, according to the name in the tables.
pub(super) fn expected_log(name: Option<u64>, held: LogPosition, is_migrated: bool) -> Result<ExpectedLog, StoreError> {
    match name {
        Some(NO_LOG) => Ok(ExpectedLog::None),
        Some(name) => Ok(ExpectedLog::Named(name)),
        // The tables of earlier formats have no name of a log.
        None if is_migrated => Ok(ExpectedLog::Any),
        // The name is stored before the first write. So there was no log.
        None if held == LogPosition(0) => Ok(ExpectedLog::None),
        None => Err(StoreError::Damaged { what: "write-ahead log identifier" }),
    }
}
