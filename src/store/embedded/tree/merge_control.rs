//! Controls a running merge. It syncs the output in pieces, pauses the merge, and ends it early when the store closes
//! or the disk is nearly full. A merge that has ended early has changed nothing, and can be repeated.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};

use super::pieces::{Collector, Owners};
use super::rest::Stretch;
use super::writeback::Writeback;
use crate::store::embedded::pace::FREE_RUNS;

/// From this number of new runs on, a merge does not pause.
const NEW_RUNS_PRESSING: usize = 24;
/// The factor between the pauses and the work of a merge if there are no new runs.
const REST_TIMES_MAX: f64 = 3.0;
/// A merge leaves this much of the disk to the commit log, in bytes.
const DISK_RESERVE_BYTES: u64 = 32 * 1024 * 1024;

/// How a merge ranks against requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It ends early before writes are slowed down for it.
    Optional,
    #[default]
    Needed,
    /// Somebody waits for it, so it does not pause.
    Ordered,
}

/// The state that a merge shares with other threads.
#[derive(Default)]
pub(super) struct MergeControl {
    /// The directory with the files of the tables.
    dir: PathBuf,
    stopping: AtomicBool,
    /// The number of runs of new tables, as of the last change.
    new_runs: AtomicUsize,
    current: Mutex<Current>,
}

/// The running merge, or the last one.
#[derive(Default)]
pub(super) struct Current {
    pub(super) priority: Priority,
    /// A key that it has passed lately.
    pub(super) reached: Vec<u8>,
}

impl MergeControl {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, ..Self::default() }
    }

    pub(super) fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_new_runs(&self, runs: usize) {
        self.new_runs.store(runs, Ordering::Relaxed);
    }

    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// The factor between the pauses and the work of a merge. With more new runs, the pauses are shorter.
    pub(super) fn rest_times(&self) -> f64 {
        if self.current().priority == Priority::Ordered {
            return 0.0;
        }
        let waiting = self.new_runs.load(Ordering::Relaxed).min(NEW_RUNS_PRESSING);
        REST_TIMES_MAX * (NEW_RUNS_PRESSING - waiting) as f64 / NEW_RUNS_PRESSING as f64
    }

    /// Notes that a merge has written another piece, up to a key.
    ///
    /// # Errors
    /// When the merge must end.
    fn note_piece(&self, key: &[u8]) -> io::Result<()> {
        let mut current = self.current();
        key.clone_into(&mut current.reached);
        if current.priority == Priority::Optional && self.new_runs.load(Ordering::Relaxed) >= FREE_RUNS {
            return Err(ErrorKind::Interrupted.into());
        }
        match rustix::fs::statvfs(&self.dir) {
            // Some file systems tell no size.
            Ok(disk) if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < DISK_RESERVE_BYTES => {
                Err(io::Error::new(ErrorKind::StorageFull, "the disk is too full for a merge"))
            }
            _ => Ok(()),
        }
    }
}

/// Makes a [`MergeFilter`] for each merge.
pub(super) struct MergeFilters(pub(super) Arc<MergeControl>, pub(super) Owners);

/// The crate calls this for each row that a merge keeps.
struct MergeFilter {
    control: Arc<MergeControl>,
    collector: Collector,
    writeback: Writeback,
    stretch: Stretch,
}

impl Factory for MergeFilters {
    fn name(&self) -> &str {
        "ombak"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let (control, collector) = (self.0.clone(), self.1.collector());
        Box::new(MergeFilter { writeback: Writeback::new(&control.dir), control, collector, stretch: Stretch::begin() })
    }
}

impl CompactionFilter for MergeFilter {
    fn filter_item(&mut self, row: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.control.is_stopping() {
            return Err(io::Error::from(ErrorKind::Interrupted).into());
        }
        let bytes = row.key().len() + row.value()?.len();
        if self.writeback.note(bytes) {
            self.control.note_piece(row.key())?;
        }
        self.stretch.note(bytes, || self.control.rest_times());
        self.collector.verdict(&row)
    }
}
