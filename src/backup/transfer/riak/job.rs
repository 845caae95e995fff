//! What all tasks of an import share: its options, its counts, its pace, and the way to its command.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use super::pace::Pace;
use super::plan::{Event, Mode, Plan, Tally};
use crate::domain::dot::Time;
use crate::domain::imported::Source;
use crate::domain::printable;
use crate::domain::props::BucketProps;
use crate::engine::{Engine, EngineOptions};

/// Where an import runs.
pub(crate) struct Target {
    /// A dry run needs none.
    pub(crate) engine: Option<Engine>,
    pub(crate) limits: EngineOptions,
    /// The directory for the names of all keys.
    pub(crate) scratch: PathBuf,
}

impl Target {
    pub(crate) fn of(engine: &Engine, scratch: PathBuf) -> Self {
        Self { engine: Some(engine.clone()), limits: engine.options().clone(), scratch }
    }
}

pub(super) struct Job {
    pub(super) plan: Plan,
    pub(super) target: Target,
    pub(super) events: mpsc::Sender<Event>,
    /// The number of keys that were listed in this pass.
    pub(super) listed: AtomicU64,
    /// The number of keys to read in this pass, once it is known.
    pub(super) total: AtomicU64,
    pub(super) pace: Pace,
    /// If this is set, a pass removes only objects from this source.
    pub(super) removable: Option<Source>,
    tally: Mutex<Tally>,
}

/// The types whose objects a pass reads.
pub(super) type Types = BTreeMap<Bytes, Arc<Type>>;

pub(super) struct Type {
    /// Its properties at the source.
    pub(super) props: BucketProps,
    /// What was copied since this time is not read again.
    pub(super) resumed_since: Option<Time>,
}

impl Job {
    pub(super) fn new(plan: Plan, target: Target, events: mpsc::Sender<Event>) -> Self {
        let (listed, total, tally) = Default::default();
        let is_limited = matches!(plan.mode, Mode::Follow { .. }) && !plan.is_same_source;
        let removable = is_limited.then(|| Source::at(&plan.access.address));
        Self { pace: Pace::new(plan.rate), removable, plan, target, events, listed, total, tally }
    }

    /// The engine, if the import writes to it.
    pub(super) fn writes_to(&self) -> Option<&Engine> {
        self.target.engine.as_ref().filter(|_| !matches!(self.plan.mode, Mode::Verify | Mode::DryRun))
    }

    pub(super) fn is_following(&self) -> bool {
        matches!(self.plan.mode, Mode::Follow { .. })
    }

    pub(super) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }

    /// The import ends soon if its command is gone.
    pub(super) async fn tell(&self, event: Event) {
        let _ = self.events.send(event).await;
    }

    /// Prints a line about a type, a bucket or an object. The text may come from the source.
    pub(super) async fn remark(&self, subject: &str, text: &str) {
        self.tell(Event::Line(format!("{subject}: {}", printable::line(text)))).await;
    }

    /// The same for something that makes the import fail.
    pub(super) async fn problem(&self, subject: &str, text: &str) {
        self.tally().problems += 1;
        self.remark(subject, text).await;
    }
}
