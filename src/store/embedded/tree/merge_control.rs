//! Controls a running merge. It syncs the output in pieces, paces the merge, and ends it early when the store closes
//! or the disk has no room for it. A merge that has ended early has changed nothing, and can be repeated.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use parking_lot::{Mutex, MutexGuard};

use super::pieces::{Collector, Owners};
use super::writeback::{Syncs, Writeback};
use crate::store::embedded::disk_space::DiskSpace;
use crate::store::embedded::throttle::{FREE_RUNS, RUNS_PRESSING};
use crate::store::embedded::{row_key, row_value};
use crate::store::pacing::{self, Pacer, SLACK_IF_AWAITED};
use crate::support::activity;

/// How a merge ranks against requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Priority {
    /// It ends early before writes are slowed down for it.
    Optional,
    #[default]
    Needed,
    /// Somebody waits for it, so it rests less.
    Ordered,
}

/// The state that a merge shares with other threads.
#[derive(Default)]
pub(super) struct MergeControl {
    pub(super) space: DiskSpace,
    pub(super) syncs: Arc<Syncs>,
    stopping: AtomicBool,
    /// Whether there are no clients to give way to.
    hurried: AtomicBool,
    /// The number of runs of new tables, as of the last change.
    new_runs: AtomicUsize,
    current: Mutex<Current>,
    /// Merges keep all idempotency keys until this is known.
    pub(super) key_retention: Mutex<Option<Duration>>,
}

/// The running merge, or the last one.
#[derive(Default)]
pub(super) struct Current {
    pub(super) priority: Priority,
    /// A key that it has passed lately.
    pub(super) reached: Vec<u8>,
}

impl MergeControl {
    /// `dir` has the files of the tables.
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { syncs: Syncs::new(&dir), space: DiskSpace::new(dir), ..Self::default() }
    }

    pub(super) fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock()
    }

    pub(super) fn note_new_runs(&self, runs: usize) {
        self.new_runs.store(runs, Ordering::Relaxed);
    }

    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.hurry();
    }

    pub(super) fn hurry(&self) {
        self.hurried.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.hurried.load(Ordering::Relaxed)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// The [slack](pacing) of a merge, and of the deletion of its old files.
    pub(super) fn slack(&self) -> f64 {
        let slack = pacing::slack(self.new_runs.load(Ordering::Relaxed), RUNS_PRESSING);
        match self.current().priority {
            _ if self.is_hurried() || activity::is_idle() => 0.0,
            Priority::Ordered => slack.min(SLACK_IF_AWAITED),
            Priority::Optional | Priority::Needed => slack,
        }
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
        self.space.admit_compaction(0)
    }
}

/// Makes a [`MergeFilter`] for each merge.
pub(super) struct MergeFilters(pub(super) Arc<MergeControl>, pub(super) Owners);

/// The crate calls this for each row that a merge keeps.
struct MergeFilter {
    control: Arc<MergeControl>,
    collector: Collector,
    key_retention: Option<Duration>,
    writeback: Writeback,
    pacer: Pacer,
}

/// A panic in a merge fails the store, so no later merge sees a half-made change.
impl std::panic::RefUnwindSafe for MergeFilters {}

impl Factory for MergeFilters {
    fn name(&self) -> &str {
        "ombak"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let (control, collector) = (self.0.clone(), self.1.collector());
        let (writeback, key_retention) = (Writeback::new(&control.syncs), *control.key_retention.lock());
        Box::new(MergeFilter { writeback, control, collector, key_retention, pacer: Pacer::begin() })
    }
}

impl CompactionFilter for MergeFilter {
    fn filter_item(&mut self, row: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.control.is_stopping() {
            return Err(io::Error::from(ErrorKind::Interrupted).into());
        }
        let value = row.value()?;
        let bytes = row.key().len() + value.len();
        // This may uncover an older version of the row, but that one is checked against its own time.
        let is_expired_key =
            self.key_retention.filter(|_| row.key().starts_with(row_key::used_keys())).is_some_and(|retention| {
                row_value::decode_used_key(row.key(), &value).is_ok_and(|key| !row_value::is_kept(&key, retention))
            });
        let verdict = if is_expired_key { Verdict::Destroy } else { self.collector.verdict(&row)? };
        let written_bytes = if matches!(verdict, Verdict::Keep) { bytes } else { 0 };
        if self.writeback.note(written_bytes, || self.control.slack())? || self.control.space.is_claimed() {
            self.control.note_piece(row.key())?;
        }
        self.pacer.note(bytes, || self.control.slack());
        Ok(verdict)
    }

    #[expect(clippy::panic, reason = "nothing else stops the crate here")]
    fn finish(self: Box<Self>) {
        // The crate is about to list the new tables, and takes no error any more. So from now on the flusher must not
        // take one that is meant for the last sync. A panic fails the store.
        self.control.syncs.set_paused(true);
        if let Err(error) = self.writeback.check() {
            panic!("{error}");
        }
    }
}
