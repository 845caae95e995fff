//! Ends the *doubt* about a write whose outcome is unknown, by finishing or cancelling that write in the background.
//!
//! The write keeps its object's turn until then. A later write could otherwise miss it and overwrite its share of a
//! counter, and the rest of the first write would still arrive. A server that cannot end a doubt stops using its actor.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::clock::later;
use super::database::{Change, Mutation};
use super::entries;
use super::guards::Guards;
use super::intent::Intent;
use super::precautions::Precaution;
use super::progress::Ticket;
use super::reads::is_living;
use super::requests::Effort;
use super::rows;
use super::traces::Traces;
use super::write_order::Flight;
use super::writer::{DOUBTS_BYTES_MAX, Writer};
use crate::domain::dot::Time;
use crate::domain::expiry_rules::QueueEntry;
use crate::domain::feed::Event;
use crate::domain::key::ObjectName;
use crate::domain::selection::Selection;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

/// The least memory that a doubt counts.
const DOUBT_BYTES: usize = 16 * 1024;
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Doubt {
    pub(super) name: ObjectName,
    /// Set if the write may have been sent, and so must be finished. Otherwise its guards decide.
    pub(super) mutation: Option<Mutation>,
    pub(super) guards: Guards,
    pub(super) traces: Traces,
    pub(super) flight: Flight,
    pub(super) ticket: Option<Ticket>,
}

impl Writer {
    /// Waits for all doubts to end, and abandons those that take longer. Returns whether all have ended.
    pub(super) async fn close_doubts(&self, patience: Duration) -> bool {
        let have_ended = matches!(timeout(patience, self.doubts.acquire_many(DOUBTS_BYTES_MAX)).await, Ok(Ok(_)));
        self.doubts.close();
        have_ended
    }

    pub(super) fn end_doubt(self: &Arc<Self>, mut doubt: Doubt) {
        if !self.reader.bounds.precautions.include(Precaution::DoubtsEnd) {
            return self.tidy_up(doubt.name, doubt.traces);
        }
        let changes = doubt.mutation.iter().flat_map(|mutation| &mutation.changes);
        let bytes = DOUBT_BYTES + changes.map(Change::size_bytes).sum::<usize>();
        let memory = self.doubts.clone().try_acquire_many_owned(bytes as u32);
        let (writer, running) = (self.clone(), self.unfinished.running.token());
        task::spawn("the completion of a write", async move {
            let has_ended = memory.is_ok() && writer.try_to_end(&mut doubt).await;
            let Doubt { name, traces, flight, ticket, mutation, .. } = doubt;
            if !has_ended {
                writer.unfinished.abandon(traces.dot.time);
                if let Some(ticket) = ticket {
                    writer.reader.leases.abandon_actor(ticket.dot.actor);
                }
                return;
            }
            writer.compound.note_at(&name, writer.reader.requests.clock.wall());
            drop((flight, ticket, memory));
            let time = traces.dot.time;
            writer.tidy_up(name.clone(), traces);
            if mutation.is_some() {
                writer.keep_trying(time, |effort| writer.announce(&name, time, effort)).await;
            }
            drop(running);
        });
    }

    /// Waits out any outage. Gives up only if the replicas keep rejecting the write, or the store is closed.
    async fn try_to_end(&self, Doubt { name, mutation, guards, .. }: &mut Doubt) -> bool {
        let (requests, mut rejected_for) = (&self.reader.requests, Duration::ZERO);
        // The next write is waiting, so the first attempts are short.
        let mut patience = self.reader.bounds.write_deadline / 5;
        while !self.doubts.is_closed() && rejected_for < self.options.tidying_time {
            let effort = requests.quorum_within(patience);
            patience = (patience * 2).min(self.reader.bounds.write_deadline);
            let ended = match mutation {
                Some(mutation) => requests.write(mutation, effort).await,
                None => guards.settle(self, name, effort).await,
            };
            match ended {
                Ok(()) if mutation.is_some() => guards.finish(self, name).await,
                Ok(()) => {}
                Err(error) => {
                    if matches!(
                        error,
                        StoreError::Failed { .. } | StoreError::Shortfall { .. } | StoreError::Damaged { .. }
                    ) {
                        rejected_for += PAUSE;
                    }
                    sleep(PAUSE).await;
                    continue;
                }
            }
            return true;
        }
        false
    }

    /// Sends the mutation of an unfinished write of any server.
    pub(super) async fn replay(&self, name: &ObjectName, intent: Intent, effort: Effort) -> Result<(), StoreError> {
        let Intent { time, changes } = intent;
        if changes.iter().any(rows::is_of_siblings)
            || self.changes.rule(&name.bucket).is_some_and(|it| !it.indexes.is_empty())
        {
            // The index entries of the replaced values are unknown here.
            self.unfinished.abandon(time);
        }
        self.reader.requests.write(&Mutation { partition: rows::partition(name), changes }, effort).await?;
        self.announce(name, time, Effort { read_from: None, ..effort }).await
    }

    /// Repeats the steps that make a write known, for one that has arrived late. Feeds and the expiry queue may have
    /// passed its first entries, and a sweep may have removed its name and its index entries.
    pub(super) async fn announce(&self, name: &ObjectName, time: Time, effort: Effort) -> Result<(), StoreError> {
        let (requests, now) = (&self.reader.requests, self.reader.requests.clock.wall());
        let found = self.reader.find(name, &Selection::values(), false, effort).await?;
        let exists = found.cells.iter().any(is_living);
        if exists && later(time, self.settling_time()) < now {
            self.names.ensure(name, false, effort).await?;
            let entries = entries::renewed(name, self.options.entry_shards, &found.siblings.unwrap_or_default(), now);
            if !entries.is_empty() {
                self.unfinished.note_outlasting(now);
            }
            requests.write_all(&entries, effort).await?;
        }
        if let Some(rule) = self.changes.rule(&name.bucket) {
            self.add_field_entries(name, &rule.indexes, effort).await?;
        }
        let (duties, event) =
            (self.changes.duties(&name.bucket, now), if exists { Event::Write } else { Event::Other });
        let checks = Vec::from_iter(duties.expiry_rule.map(|_| QueueEntry { due_s: 0, name: name.clone() }));
        tokio::try_join!(
            self.changes.append_now(name, duties.feeds, event),
            self.journal(name, event, now, requests.quorum_within(self.reader.bounds.write_deadline)),
            self.changes.expiry_queue.add(&checks),
        )
        .map(drop)
    }
}
