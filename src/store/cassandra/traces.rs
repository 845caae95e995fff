//! Removes the names, index entries and chunks that a failed write has left behind.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::database::{Change, Mutation};
use super::entries::{self, Dated};
use super::precautions::Precaution;
use super::reads::is_living;
use super::requests::Effort;
use super::rows::{self, ObjectChanges};
use super::writer::Writer;
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

const TIDYING_PAUSE: Duration = Duration::from_secs(1);

/// Everything outside of the object that a failed write may have written.
pub(super) struct Traces {
    pub(super) dot: Dot,
    /// Whether this write may have created the name of the object.
    is_named: bool,
    entries: Dated,
    /// The removal of the parts of its value.
    chunks: Option<Mutation>,
}

impl Traces {
    pub(super) fn of(name: &ObjectName, delta: &Delta, object: &ObjectChanges, entries: Dated, is_shown: bool) -> Self {
        let chunks = || {
            let changes = vec![Change::Delete { rows: rows::chunk_rows(delta.dot), time: delta.dot.time }];
            Mutation { partition: rows::partition(name), changes }
        };
        // This does not keep the value itself, which is large.
        let has_chunks = !object.before.is_empty();
        let is_named = !is_shown && delta.puts.iter().any(is_living);
        Self { dot: delta.dot, is_named, entries, chunks: has_chunks.then(chunks) }
    }
}

impl Writer {
    /// Removes the traces of a failed write once it has settled, as far as no value needs them.
    pub(super) fn tidy_up(self: &Arc<Self>, name: ObjectName, traces: Traces) {
        if !traces.is_named && traces.entries.is_empty() && traces.chunks.is_none() {
            return;
        }
        if self.is_standby() {
            return self.unfinished.abandon(traces.dot.time);
        }
        let Some(tidying) = self.begin_tidying(traces.dot.time) else { return };
        let writer = self.clone();
        task::spawn("the cleanup after a failed write", async move {
            let is_late = writer.reader.bounds.precautions.include(Precaution::LateUndoing);
            sleep(if is_late { writer.settling_time() } else { Duration::ZERO }).await;
            writer.keep_trying(traces.dot.time, |effort| writer.remove_traces(&name, &traces, effort)).await;
            drop(tidying);
        });
    }

    async fn remove_traces(&self, name: &ObjectName, traces: &Traces, effort: Effort) -> Result<(), StoreError> {
        let siblings = self.reader.stored_siblings(name, self.reader.everywhere(effort)?).await?;
        if entries::outlast(&traces.entries, &siblings) {
            self.unfinished.note_outlasting(self.reader.requests.clock.wall());
        }
        let is_lost = siblings.iter().all(|sibling| sibling.dot != traces.dot);
        let spares_living = !is_lost || self.reader.bounds.precautions.include(Precaution::UndoingSparesLiving);
        let mut undone =
            entries::undone(name, self.options.entry_shards, traces.entries.clone(), &siblings, spares_living);
        undone.extend(traces.chunks.clone().filter(|_| is_lost));
        self.remove_rows(name, &undone, effort).await?;
        // A listing then checks whether the object exists.
        if is_lost && traces.is_named { self.names.mark(name, effort).await } else { Ok(()) }
    }

    /// Repeats the removal of old index entries by the write with this time.
    pub(super) fn try_on(self: &Arc<Self>, name: ObjectName, write: Time, mutations: Vec<Mutation>) {
        let Some(tidying) = self.begin_tidying(write) else { return };
        let writer = self.clone();
        task::spawn("the removal of old index entries", async move {
            writer.keep_trying(write, |effort| writer.remove_rows(&name, &mutations, effort)).await;
            drop(tidying);
        });
    }

    fn begin_tidying(&self, write: Time) -> Option<(OwnedSemaphorePermit, TaskTrackerToken)> {
        let permit = self.tidying.clone().try_acquire_owned().inspect_err(|_| self.unfinished.abandon(write)).ok()?;
        Some((permit, self.unfinished.running.token()))
    }

    /// Cleans up after the write with this time, or leaves that to a sweep.
    pub(super) async fn keep_trying<F: Future<Output = Result<(), StoreError>>>(
        &self,
        write: Time,
        tidy: impl Fn(Effort) -> F,
    ) {
        let requests = &self.reader.requests;
        let effort = requests.quorum_within(self.options.tidying_time);
        while effort.deadline > requests.clock.wall() {
            if tidy(effort).await.is_ok() {
                return;
            }
            sleep(TIDYING_PAUSE).await;
        }
        self.unfinished.abandon(write);
    }
}
