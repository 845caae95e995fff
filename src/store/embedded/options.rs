//! The options of an embedded store.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::idleness::Idleness;
use super::log::disk::{Disk, SystemDisk};
use crate::domain::dot::ActorId;

/// The options for opening a store.
#[derive(Clone)]
pub struct EmbeddedOptions {
    /// The data directory. It is made if it does not exist.
    pub dir: PathBuf,
    /// Memory for the cache of tables' blocks, in bytes.
    pub cache_size_bytes: u64,
    /// Memory for flushed memtables that still serve look-ups, in bytes.
    pub recent_size_bytes_max: usize,
    /// Memory for everything else, in bytes. This number is only shown to people, and is not a limit.
    pub rest_size_bytes: u64,
    /// The actor for a new directory. A server also gives it to a copy of one.
    pub new_actor: ActorId,
    /// The limits for packed objects and for deletes.
    pub rows: RowLimits,
    /// When a write counts as durable.
    pub durability: Durability,
    /// Memory for rows that are not in the tables yet, in bytes. When it is used up, writers wait.
    pub unflushed_size_bytes_max: usize,
    /// The size of the files of the commit log, in bytes.
    pub log_file_size_bytes: u64,
    /// The access to the files of the log.
    pub log_disk: Arc<dyn Disk>,
    /// Whether any thread may be about to write. Without this, the log never waits for more entries.
    pub idleness: Option<Arc<Idleness>>,
}

/// The moment from which a write counts as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// It is on disk.
    #[default]
    Fsync,
    /// The operating system has it. It is on disk after this time at most. Until then a power failure may take it.
    Relaxed(Duration),
    /// The operating system has it. A power failure may take it at any time. Benches use this to measure the store
    /// without the disk.
    NoneForBenches,
}

impl EmbeddedOptions {
    /// The usual options for a directory.
    pub fn new(dir: PathBuf, new_actor: ActorId) -> Self {
        Self {
            dir,
            cache_size_bytes: 32 * 1024 * 1024,
            recent_size_bytes_max: 16 * 1024 * 1024,
            rest_size_bytes: 32 * 1024 * 1024,
            new_actor,
            rows: RowLimits::default(),
            durability: Durability::default(),
            unflushed_size_bytes_max: 64 * 1024 * 1024,
            log_file_size_bytes: 8 * 1024 * 1024,
            log_disk: Arc::new(SystemDisk),
            idleness: None,
        }
    }
}

/// The limits for packed objects and for deletes.
#[derive(Clone, Copy, Debug)]
pub struct RowLimits {
    /// An object is packed in one row while its cells take no more than this, in bytes.
    pub packed_size_bytes_max: usize,
    /// An object is packed in one row while it has no more cells than this.
    pub packed_cells_max: usize,
    /// When a field is removed, up to this many rows are deleted at once, or twice as many as the update adds. If it
    /// has more, a floor covers them, and the sweep deletes them.
    pub rows_ended_at_once_max: usize,
    /// The number of rows that the sweep reads in one step. Other writes wait while it deletes the dead ones among
    /// them. With zero, there is no sweep.
    pub rows_swept_per_step_max: usize,
}

impl Default for RowLimits {
    fn default() -> Self {
        Self {
            packed_size_bytes_max: 4096,
            packed_cells_max: 128,
            rows_ended_at_once_max: 128,
            rows_swept_per_step_max: 128,
        }
    }
}
