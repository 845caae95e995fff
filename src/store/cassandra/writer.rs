//! The state that a server's writes share. [`writes`](super::writes) has their steps.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;

use super::change_log::SharedLog;
use super::cleaner::Cleaner;
use super::compound_writes::CompoundWrites;
use super::names::Names;
use super::reads::Reader;
use super::recovery::unfinished::Unfinished;
use super::replaced_chunks::ReplacedChunks;
use super::reusable_rows::Places;
use super::write_copies::WriteCopies;
use crate::store::Fence;

/// The memory for the mutations of all [doubts](super::doubts).
pub(super) const DOUBTS_BYTES_MAX: u32 = 256 * 1024 * 1024;
/// The greatest number of failed writes that are cleaned up at the same time. Further ones are left to a sweep.
const TIDIED_MAX: usize = 10_000;

/// The settings for writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteOptions {
    /// The number of partitions of an index.
    pub(super) entry_shards: u16,
    /// When the name of a deleted object is this old, it is removed.
    pub(super) name_cleaned_after: Duration,
    /// How many objects a server remembers.
    pub(super) remembered_max: usize,
    /// How long a server tries to clean up after a failed write.
    pub(super) tidying_time: Duration,
    /// Whether all reads and writes have a quorum.
    pub(super) quorum_floor: bool,
}

/// Writes objects.
pub(super) struct Writer {
    pub(super) reader: Arc<Reader>,
    pub(super) names: Arc<Names>,
    pub(super) options: WriteOptions,
    pub(super) replaced_chunks: ReplacedChunks,
    pub(super) unfinished: Unfinished,
    pub(super) doubts: Arc<Semaphore>,
    pub(super) copies: WriteCopies,
    pub(super) compound: CompoundWrites,
    pub(super) changes: SharedLog,
    pub(super) fence: OnceLock<Arc<Fence>>,
    pub(super) places: Places,
    pub(super) cleaner: Cleaner,
    pub(super) tidying: Arc<Semaphore>,
}

impl Writer {
    pub(super) fn new(reader: Arc<Reader>, names: Names, changes: SharedLog, options: WriteOptions) -> Self {
        let names = Arc::new(names);
        // By then, no server relies on an old name any more.
        let cleaned_after = options.name_cleaned_after + reader.bounds.clock_skew_max * 2;
        Self {
            cleaner: Cleaner::start(&reader, &names, cleaned_after),
            reader,
            names,
            options,
            replaced_chunks: ReplacedChunks::default(),
            unfinished: Unfinished::new(),
            doubts: Arc::new(Semaphore::new(DOUBTS_BYTES_MAX as usize)),
            compound: CompoundWrites::new(options.remembered_max),
            copies: WriteCopies::default(),
            changes,
            fence: OnceLock::new(),
            places: Places::new(options.remembered_max),
            tidying: Arc::new(Semaphore::new(TIDIED_MAX)),
        }
    }

    /// A standby repeats a failed write with the same timestamps, so deleting that write's index entries or chunks would
    /// hide them permanently. Cleanup therefore waits until the promotion.
    pub(super) fn is_standby(&self) -> bool {
        self.fence.get().is_some_and(|fence| fence.cause().is_some())
    }

    /// For this time, the value of a failed write may still appear, and it needs its index entries.
    pub(super) fn settling_time(&self) -> Duration {
        self.reader.bounds.write_deadline + self.options.tidying_time
    }
}
