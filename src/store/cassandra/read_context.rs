//! Computes the context of a read.
//!
//! The context `{A: t}` says that the reader has seen all writes of A up to t. But a read of several replicas is no
//! snapshot. They answer at different moments, and a write may have reached only some of them. So the times of the
//! cells that were read are not always a correct context.
//!
//! A write is *complete* if it was acknowledged, or can no longer be acknowledged. It is *fresh* if it may have begun
//! during the read. Then the read may have missed an earlier write of the same actor, so the object is read again. The
//! second read returns all earlier writes of that actor, because an actor begins a write only when more than half of
//! the replicas have the one before.
//!
//! If the rows do not show that a write is complete, the reader waits until the [progress](super::progress) of its server
//! does. So a context covers every write that was acknowledged before the read.

use std::collections::BTreeMap;
use std::time::Duration;

use super::clock::later;
use super::precautions::{Precaution, Precautions};
use super::progress::Publications;
use super::rows::{self, Head, ObjectRow};
use super::sections::{CONTENT, HEADS, SIBLINGS};
use crate::domain::cell::{Element, FieldKind};
use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The time limits that all servers share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// No write is acknowledged after this time.
    pub(super) write_deadline: Duration,
    /// The greatest difference between the clocks of two servers.
    pub(super) clock_skew_max: Duration,
    /// After this time, repairs have taken every write to all replicas.
    pub(super) actor_rest: Duration,
    pub(super) precautions: Precautions,
}

/// The state of this server when a read begins.
#[derive(Clone, Debug)]
pub(super) struct Beginning {
    /// The time of this server's clock.
    pub(super) start: Time,
    /// This server's actor, and the time up to which the server knows the outcome of its own writes to the object.
    pub(super) own: Option<Dot>,
    /// The writes that are known to be complete.
    pub(super) known: CausalContext,
    pub(super) publications: Publications,
}

/// The last write of an actor that a read returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Last {
    time: Time,
    written: Time,
    /// How many rows of content it has put. `None` for a sibling, which is a single row, and so complete when it is
    /// read.
    rows: Option<u64>,
    ticket: Option<Dot>,
    compound: Time,
}

/// A last write that may not be complete.
pub(super) struct Incomplete {
    pub(super) dot: Dot,
    pub(super) ticket: Dot,
    /// How many rows of content it has put.
    pub(super) rows: u64,
    /// From this time on, its age makes it complete.
    pub(super) at_latest: Time,
}

/// The last write of each actor, and the writes that their servers knew to be complete.
#[derive(Clone, Debug, Default)]
pub(super) struct Shown {
    last: BTreeMap<ActorId, Last>,
    known: BTreeMap<ActorId, CausalContext>,
    /// The number of rows of content that each actor wrote together with its head.
    counts: BTreeMap<ActorId, u64>,
}

/// Which of these writes are fresh, and which are complete.
#[derive(Clone, Debug)]
pub(super) struct Judged {
    is_fresh: BTreeMap<ActorId, bool>,
    is_complete: BTreeMap<ActorId, bool>,
}

impl Shown {
    /// Collects the last writes from the rows of an object.
    pub(super) fn by(rows: &[ObjectRow]) -> Result<Self, StoreError> {
        let mut shown = Self::default();
        for row in rows.iter().filter(|row| row.section == HEADS) {
            let Head { written, rows, known, ticket, compound } = Head::read(row)?;
            shown.last.insert(row.actor, Last { time: row.time, written, rows: Some(rows), ticket, compound });
            shown.known.insert(row.actor, known);
        }
        for row in rows.iter().filter(|row| row.section == CONTENT) {
            shown.count(row.dot());
        }
        for row in rows.iter().filter(|row| row.section == SIBLINGS) {
            let time = row.time;
            if shown.last.get(&row.actor).is_none_or(|last| last.time < time) {
                shown.last.insert(row.actor, Last { time, written: time, rows: None, ticket: None, compound: time });
            }
        }
        Ok(shown)
    }

    /// Drops the counts of rows.
    pub(super) fn without_counts(self) -> Self {
        Self { counts: BTreeMap::new(), ..self }
    }

    /// Counts a row of content if the last write of its actor has put it.
    pub(super) fn count(&mut self, dot: Dot) {
        if self.last.get(&dot.actor).is_some_and(|last| last.time == dot.time) {
            *self.counts.entry(dot.actor).or_default() += 1;
        }
    }

    /// The actors that have written content.
    pub(super) fn writers_of_content(&self) -> impl Iterator<Item = ActorId> {
        self.known.keys().copied()
    }

    /// The time of an actor's last write.
    pub(super) fn time_of(&self, actor: ActorId) -> Option<Time> {
        self.last.get(&actor).map(|last| last.time)
    }

    /// Which server stored an actor's last write, and when. For a restored or imported write, this is not its dot.
    pub(super) fn last_write(&self, actor: ActorId) -> Option<Dot> {
        let last = self.last.get(&actor)?;
        Some(Dot { actor: last.ticket.map_or(actor, |ticket| ticket.actor), time: last.written })
    }

    /// Decides which writes are fresh and which are complete. `at` is the state when the read began, and `before` is
    /// the result of the previous read.
    pub(super) fn judge(&self, at: &Beginning, before: Option<&Self>, bounds: Bounds) -> Judged {
        let takes = |precaution| bounds.precautions.include(precaution);
        let is_own =
            |actor: ActorId, last: &Last| at.own.is_some_and(|own| own.actor == actor && last.time <= own.time);
        let is_fresh = |(&actor, last): (&ActorId, &Last)| {
            let is_shown_before = before.and_then(|before| before.time_of(actor)).is_some_and(|time| time >= last.time);
            let may_be_begun_since = later(last.written, bounds.clock_skew_max) >= at.start;
            let was_complete = is_own(actor, last) || at.known.covers(Dot { actor, time: last.time });
            let is_fresh = may_be_begun_since && !was_complete && !is_shown_before;
            (actor, is_fresh && takes(Precaution::SecondLook))
        };
        let is_fresh: BTreeMap<ActorId, bool> = self.last.iter().map(is_fresh).collect_tree();
        // A head says which writes its server knew to be complete. This counts only if the head was written before the
        // read.
        let mut known = at.known.clone();
        let is_told_before = |actor: &ActorId| !is_fresh[actor] || !takes(Precaution::ToldBefore);
        self.known.iter().filter(|(actor, _)| is_told_before(actor)).for_each(|(_, told)| known.join(told));
        let deadline = if takes(Precaution::Age) { bounds.write_deadline } else { Duration::ZERO };
        let age = deadline + bounds.clock_skew_max;
        let is_complete = |(&actor, last): (&ActorId, &Last)| {
            let is_counted = || last.rows == Some(self.counts.get(&actor).copied().unwrap_or_default());
            let is_complete = !takes(Precaution::Completeness)
                || last.rows.is_none()
                || is_own(actor, last)
                || later(last.written, age) < at.start
                || known.covers(Dot { actor, time: last.time })
                || is_counted();
            (actor, is_complete)
        };
        let is_complete = self.last.iter().map(is_complete).collect_tree();
        Judged { is_fresh, is_complete }
    }

    /// The writes that a reader can wait for.
    pub(super) fn incomplete(&self, judged: &Judged, bounds: Bounds) -> Vec<Incomplete> {
        let incomplete = self.last.iter().filter(|(actor, _)| !judged.is_complete[actor]);
        incomplete.filter_map(|(&actor, last)| last.as_incomplete(actor, bounds)).collect()
    }

    /// The compound writes that a read may have seen only in part, because they were not known to have ended when it
    /// began. `content` has all rows, if they are from a single page.
    pub(super) fn unconfirmed(&self, at: &Beginning, content: Option<&[ObjectRow]>, bounds: Bounds) -> Vec<Incomplete> {
        let compound = self.last.iter().filter(|(_, last)| last.compound >= last.written);
        let is_confirmed = |write: &Incomplete| {
            self.counts.get(&write.dot.actor).is_some_and(|count| content.is_some() && *count >= write.rows)
                || at.own.is_some_and(|own| {
                    own.actor == write.ticket.actor && self.last[&write.dot.actor].written <= own.time
                })
                || at.publications.tell_of(write.ticket)
                || later(write.at_latest, bounds.actor_rest) < at.start
                || content.is_some_and(|rows| rows_of(write.dot, rows) >= write.rows)
        };
        compound.filter_map(|(&actor, last)| last.as_incomplete(actor, bounds)).filter(|it| !is_confirmed(it)).collect()
    }

    /// Whether a row of content belongs to a write whose head was not read.
    pub(super) fn lacks_head_of(&self, row: &ObjectRow) -> bool {
        row.section == CONTENT && (!self.known.contains_key(&row.actor) || self.time_of(row.actor) < Some(row.time))
    }

    /// Whether `after` shows no compound write that these heads lack. They were read at the time `start` or later.
    pub(super) fn agrees_with(&self, after: &Self, start: Time, bounds: Bounds) -> bool {
        let is_known = |(actor, last): (&ActorId, &Last)| {
            let has_ended = later(last.compound, bounds.write_deadline + bounds.clock_skew_max) < start;
            self.last.get(actor).is_some_and(|before| last.compound <= before.written)
                || (last.compound < last.written && has_ended)
        };
        after.last.iter().all(is_known) && self.known.keys().all(|actor| after.known.contains_key(actor))
    }

    /// The context of a read that is not repeated. It leaves out the last write of an actor if that may not be
    /// complete.
    pub(super) fn context(&self, judged: &Judged) -> CausalContext {
        let seen = |(&actor, last): (&ActorId, &Last)| {
            let time = if judged.is_complete[&actor] { last.time } else { last.time.previous() };
            Dot { actor, time }
        };
        self.last.iter().map(seen).collect()
    }

    /// The context of a read that was repeated, if the later read has fresh or incomplete writes too.
    pub(super) fn context_by_later(&self, judged: &Judged, later: &Self, judged_later: &Judged) -> CausalContext {
        let seen = |(&actor, last): (&ActorId, &Last)| {
            let is_complete_now = later.time_of(actor) == Some(last.time) && judged_later.is_complete[&actor];
            let is_complete = judged.is_complete[&actor] || is_complete_now;
            Dot { actor, time: if is_complete { last.time } else { last.time.previous() } }
        };
        self.last.iter().map(seen).collect()
    }
}

impl Last {
    fn as_incomplete(&self, actor: ActorId, bounds: Bounds) -> Option<Incomplete> {
        let at_latest = later(self.written, bounds.write_deadline + bounds.clock_skew_max + Duration::from_micros(1));
        Some(Incomplete { dot: Dot { actor, time: self.time }, ticket: self.ticket?, rows: self.rows?, at_latest })
    }
}

/// Counts the rows of a write. The presence of a register stands for its value too, which an assignment may have replaced.
pub(super) fn rows_of(write: Dot, rows: &[ObjectRow]) -> u64 {
    let cells =
        rows.iter().filter(|row| row.section == CONTENT && row.dot() == write).filter_map(|row| rows::cell(row).ok());
    let count = cells.map(|cell| match (cell.key.path.fields().last().map(|field| field.kind), cell.key.element) {
        (Some(FieldKind::Register), Element::Presence) => 2,
        (_, Element::Register) => 0,
        _ => 1,
    });
    count.sum()
}

impl Judged {
    /// Whether the read has certainly missed nothing.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.is_fresh.values().any(|&is_fresh| is_fresh) && self.is_complete.values().all(|&is_complete| is_complete)
    }

    /// Whether the read has certainly missed no sibling.
    pub(super) fn has_all_siblings(&self, shown: &Shown) -> bool {
        !shown.last.iter().any(|(actor, last)| last.rows.is_none() && self.is_fresh[actor])
    }
}
