//! Limits causal contexts to the writes that have certainly arrived in this datacenter.
//!
//! A read that sees a remote actor's write may still lack that actor's earlier writes. A context must not cover them.
//! It lists the remote cells that it cannot cover instead.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use super::{Datacenters, OPTIONAL_READ_TIME};
use crate::domain::cell::Cell;
use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::key::ObjectName;
use crate::domain::listed_cells::ListedCells;
use crate::store::cassandra::read_context::Shown;
use crate::store::cassandra::requests::{Effort, Stream};
use crate::store::cassandra::rows::{self, ObjectRow};
use crate::store::cassandra::sections::CONTENT;
use crate::support::receipt::StoreError;

const PAGE_ROWS: usize = 1_000;
/// Allows two attempts to time out, after which a page has a single row.
const PAGE_TIME: Duration = Duration::from_secs(15);
const MARKED_ROWS_MAX: usize = 256;

/// The writes to one object that had arrived at some moment. Any later local read returns them.
#[derive(Clone)]
pub(in crate::store::cassandra) struct Arrived {
    datacenter: u64,
    local_actors: Arc<HashSet<ActorId>>,
    position: Time,
    copied: CausalContext,
}

impl Arrived {
    pub(in crate::store::cassandra) fn is_local(&self, actor: ActorId) -> bool {
        self.local_actors.contains(&actor)
    }

    /// Whether a write has arrived together with its name and its index entries.
    pub(in crate::store::cassandra) fn is_caught_up(&self, dot: Dot) -> bool {
        dot.time <= self.position || self.local_actors.contains(&dot.actor)
    }

    /// Whether all writes that a context covers have arrived.
    pub(in crate::store::cassandra) fn includes(&self, context: &CausalContext) -> bool {
        let mut dots = context.entries().iter().map(|&(actor, time)| Dot { actor, time });
        dots.all(|dot| self.is_caught_up(dot) || self.copied.covers(dot))
    }

    /// Reduces the context of a read to the writes that have arrived.
    pub(in crate::store::cassandra) fn limit(&self, context: &CausalContext, shown: &Shown) -> CausalContext {
        let limited = |&(actor, time): &(ActorId, Time)| {
            let write = shown.last_write(actor)?;
            if self.is_caught_up(write) {
                return Some(Dot { actor, time });
            }
            // Restored and imported cells keep their original times, which say nothing about their arrival.
            let position = (shown.time_of(actor) == Some(write.time)).then_some(self.position);
            let arrived = position.max(self.copied.time_of(actor)).filter(|time| time.0 > 0)?;
            Some(Dot { actor, time: time.min(arrived) })
        };
        context.entries().iter().filter_map(limited).collect()
    }

    pub(in crate::store::cassandra) fn empty_list(&self) -> ListedCells {
        ListedCells::new(self.datacenter)
    }

    /// Whether a write came from another datacenter, and the context omits it.
    fn must_list(&self, dot: Dot, context: &CausalContext, shown: &Shown) -> bool {
        !context.covers(dot) && !self.local_actors.contains(&shown.last_write(dot.actor).unwrap_or(dot).actor)
    }

    /// Adds the remote cells that a context omits to a list.
    pub(in crate::store::cassandra) fn list(
        &self,
        listed: &mut ListedCells,
        cells: &[Cell],
        context: &CausalContext,
        shown: &Shown,
    ) {
        cells
            .iter()
            .filter(|cell| self.must_list(cell.dot, context, shown))
            .for_each(|cell| listed.add(&cell.key, cell.dot));
    }

    /// Completes a limited context. `content` is `None` if it has not been read.
    pub(in crate::store::cassandra) fn with_list(
        &self,
        context: CausalContext,
        shown: &Shown,
        values: &[Cell],
        content: Option<&[Cell]>,
    ) -> CausalContext {
        let mut listed = self.empty_list();
        self.list(&mut listed, values, &context, shown);
        if let Some(content) = content {
            self.list(&mut listed, content, &context, shown);
        } else {
            let heads = values.iter().filter(|cell| cell.key.is_root_presence()).map(|cell| cell.dot);
            heads.filter(|dot| self.must_list(*dot, &context, shown)).for_each(|dot| listed.add_unknown(dot));
        }
        context.with_listed(listed)
    }
}

impl Datacenters {
    pub(in crate::store::cassandra) fn arrived(&self, name: &ObjectName) -> Arrived {
        let local_actors = self.observed().local_actors.clone();
        Arrived { datacenter: self.id(), local_actors, position: self.position(name), copied: self.copied.of(name) }
    }

    /// Tries to make the complete writes in `context` arrive now. Returns whether another read would cover more.
    pub(in crate::store::cassandra) async fn hasten(
        &self,
        name: &ObjectName,
        context: &CausalContext,
        before: &Arrived,
        effort: Effort,
    ) -> bool {
        // The local read that follows needs time too.
        let time_max = OPTIONAL_READ_TIME.min(self.requests.time_left(effort) / 2);
        if let Ok(effort) = self.everywhere(effort, time_max)
            && self.copy(name, effort).await.is_ok()
        {
            self.copied.learn(name, context);
            return true;
        }
        // The writer may be a server that has just started in this datacenter.
        self.local_slots().await.is_ok_and(|slots| slots.iter().any(|slot| !before.local_actors.contains(&slot.actor)))
    }

    /// Reads an object from every datacenter, so that read repair copies it to this one. Chunks are not read.
    /// Returns the first [marked rows](crate::store::cassandra::marked_presence).
    pub(super) async fn copy(&self, name: &ObjectName, effort: Effort) -> Result<Vec<ObjectRow>, StoreError> {
        let mut marked = Vec::new();
        let mut stream = Stream::new(rows::partition(name), rows::sections_to(CONTENT), PAGE_ROWS);
        while !stream.is_ended {
            if self.now() >= effort.deadline {
                return Err(StoreError::Unanswered { wanted: 1, had: 0 });
            }
            stream.go_on(&self.copying, self.everywhere(effort, PAGE_TIME)?).await?;
            let rows = stream.rows.drain(..).flat_map(ObjectRow::read);
            marked.extend(rows.filter(|row| row.is_marked).take(MARKED_ROWS_MAX - marked.len()));
        }
        Ok(marked)
    }
}
