//! Writes objects in four steps: the name, the new index entries, the object itself, and the removal of old index
//! entries. Each step is complete before the next one begins. The entry of a change feed comes before them all.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, try_join};
use tokio::time::timeout;

use super::change_log::Duties;
use super::clock::later;
use super::database::{Change, Consistency, Mutation, Part, Partition};
use super::doubts::Doubt;
use super::entries::{self, EntryChanges};
use super::guards::Guards;
use super::listed_removals::ListedRemovals;
use super::milestones;
use super::precautions::{Precaution, Precautions};
use super::reads::{Found, Reader, is_living};
use super::requests::{Effort, Queue, in_doubt};
use super::rows::{self, ObjectChanges, StoredSibling, Surroundings};
use super::traces::Traces;
use super::write_order::Flight;
use super::writer::Writer;
use crate::domain::cell::{Cell, Element};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::feed::{Event, InFeeds};
use crate::domain::floor::FloorTarget;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

/// The greatest size of one change of a partition, without spacers. This is a quarter of Cassandra's default limit.
pub(super) const MUTATION_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The greatest size of the request for it, in which each statement repeats the key of the partition. Cassandra's default
/// limit is 16 MiB.
const REQUEST_BYTES_MAX: usize = 15 * 1024 * 1024;
/// The limit of the protocol is 65,535.
const CHANGES_MAX: usize = 60_000;
/// How many parts of a value are written at the same time.
pub(super) const PIECES_TOGETHER: usize = 3;

/// The changes of one write.
struct Steps {
    object: ObjectChanges,
    entries: EntryChanges,
}

/// The state that the steps of one write share.
struct Write {
    name: ObjectName,
    delta: Delta,
    feeds: InFeeds,
    event: Event,
    /// The changes of the expiry queue, which precede the object.
    queued: Vec<Mutation>,
    /// Whether the object is known to have a name.
    is_shown: bool,
    effort: Effort,
    /// The effort for names and index entries. They need a quorum, because reads of the object do not repair them.
    elsewhere: Effort,
}

/// Why a write is not acknowledged.
enum Failure {
    /// The object's mutation was not sent, and never will be.
    Settled(StoreError),
    /// The write may still take effect. With a mutation, it has to.
    InDoubt(StoreError, Option<Mutation>),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Settled(error)
    }
}

/// A step that changes other partitions than the object's.
#[derive(Clone, Copy)]
enum SideStep {
    Name,
    NewEntries,
    OldEntries,
}

/// The steps before and after the object is written. Only tests omit a precaution, to show that the order matters.
fn side_steps(precautions: Precautions) -> [&'static [SideStep]; 2] {
    use SideStep::{Name, NewEntries, OldEntries};
    match [Precaution::NamesFirst, Precaution::EntriesFirst, Precaution::OldEntriesLast]
        .map(|it| precautions.include(it))
    {
        [true, true, true] => [&[Name, NewEntries], &[OldEntries]],
        [false, _, _] => [&[NewEntries], &[Name, OldEntries]],
        [_, false, _] => [&[Name], &[NewEntries, OldEntries]],
        [_, _, false] => [&[Name, NewEntries, OldEntries], &[]],
    }
}

impl Writer {
    /// Writes a delta. `found` has the cells that were read in this turn. The turn ends when the outcome of the write
    /// is known, which may be after this returns.
    pub(super) async fn write(
        self: Arc<Self>,
        flight: Flight,
        name: ObjectName,
        delta: Delta,
        mut guards: Guards,
        mut found: Found,
        limits: (Consistency, Duration),
    ) -> Result<(), StoreError> {
        let reader = &self.reader;
        if !reader.leases.covers(delta.dot) {
            return Err(StoreError::NotGranted);
        }
        let _running = self.unfinished.running.token();
        reader.flights.send(delta.dot.time);

        let proof = guards.key.as_ref().map(|key| key.proof_at(delta.dot.time)).transpose()?;
        let write = self.describe(name, delta, &found, limits);
        let Write { name, delta, .. } = &write;
        let [added, removed] = std::mem::take(&mut found.field_entries);
        let (siblings, listed) = self.read_removed(&write, found).await?;
        let has_head = delta.puts.iter().any(|cell| cell.key.is_root_presence());
        let ticket = has_head.then(|| reader.progress.begin(&reader.leases)).transpose()?;
        let Steps { mut object, mut entries } =
            self.steps(name, delta, &siblings, listed, ticket.as_ref().map(|it| it.dot))?;
        object.changes.extend(proof);
        let has_field_entries = !(added.is_empty() && removed.is_empty());
        added.iter().chain(&removed).try_for_each(|it| check_size(&it.partition, &it.changes))?;
        entries.added.extend(added);
        entries.removed.extend(removed);
        let traces = Traces::of(name, delta, &object, std::mem::take(&mut entries.touched), write.is_shown);
        if write.feeds.any() {
            // Other datacenters' feeds depend on the journal, so even a write that fails must have its journal entry.
            let in_feeds = self.changes.append(name, write.feeds, write.event, delta.dot.time, write.elsewhere);
            Box::pin(try_join(in_feeds, self.journal(name, write.event, delta.dot.time, write.elsewhere))).await?;
        }

        let copies = (reader.datacenters.is_some() && self.copies.are_wanted(name)).then(|| {
            let mutation = |changes| Mutation { partition: rows::partition(name), changes };
            let cells = vec![mutation(object.changes.clone())];
            let chunks: Vec<_> = object.before.iter().cloned().map(mutation).collect();
            [chunks, entries.added.clone(), cells, entries.removed.clone()]
        });
        let [before, after] = side_steps(reader.bounds.precautions);
        let queuing = reader.requests.write_all(&write.queued, write.elsewhere);
        let committed = match join(self.run_side_steps(before, &write, &entries, false), queuing).await {
            (Ok(is_begun), Ok(())) => self.commit(&write, object, &mut guards, is_begun).await,
            (Ok(is_begun), Err(error)) => Err(in_doubt(error, is_begun).into()),
            (Err(error), _) => Err(error.into()),
        };
        if has_field_entries && committed.is_err() {
            // Only a sweep can tell later whether the old or the new entries are outdated.
            self.unfinished.abandon(delta.dot.time);
        }
        match committed {
            Ok(()) => drop((flight, ticket, guards)),
            Err(Failure::Settled(error)) => {
                self.tidy_up(name.detached(), traces);
                return Err(error);
            }
            Err(Failure::InDoubt(error, mutation)) => {
                reader.requests.counters.writes_unknown.count();
                guards.release_claim();
                self.end_doubt(Doubt { name: name.detached(), mutation, guards, traces, flight, ticket });
                return Err(in_doubt(error, true));
            }
        }
        if let Some(copies) = copies {
            self.copies.add(name, copies);
        }
        if delta.puts.is_empty() {
            self.cleaner.take(name);
        }
        let cleaned = self.run_side_steps(after, &write, &entries, true).await;
        if cleaned.is_err() {
            self.try_on(name.detached(), delta.dot.time, entries.removed);
        }
        cleaned.map(drop)
    }

    fn describe(
        &self,
        name: ObjectName,
        mut delta: Delta,
        found: &Found,
        (consistency, time_to_write): (Consistency, Duration),
    ) -> Write {
        let has_deadline = self.reader.bounds.precautions.include(Precaution::Deadline);
        let deadline = later(delta.dot.time, if has_deadline { time_to_write } else { Duration::MAX });
        let Duties { feeds, expiry_rule, expiry_gap } = self.changes.duties(&name.bucket, delta.dot.time);
        let event = Event::of(&delta);
        let mut queued = Vec::from_iter(expiry_gap);
        if event == Event::Expiry {
            // The mark would be a needless tombstone.
            delta.floors.pop();
        } else if let Some(rule) = expiry_rule {
            let is_read = found.expiry_rule.as_ref().is_some_and(|read_for| read_for.serial == rule.serial);
            let before = is_read.then_some(&found.cells[..]);
            queued.extend(self.changes.expiry_queue.entry_for(&rule.policy, &name, before, &delta));
        }
        // The readers of a feed or of the journal look at the object only once.
        let is_followed = feeds.any() || self.reader.datacenters.is_some();
        let elsewhere =
            Effort { consistency: consistency.max(Consistency::Quorum), read_from: None, deadline, queue: Queue::None };
        let effort = if is_followed { elsewhere } else { Effort { consistency, ..elsewhere } };
        // A write from another datacenter may have overtaken its name.
        let is_named = |cell: &Cell| found.arrived.as_ref().is_none_or(|arrived| arrived.is_caught_up(cell.dot));
        let is_shown = found.cells.iter().any(|cell| is_living(cell) && is_named(cell));
        Write { name, delta, feeds, event, queued, is_shown, effort, elsewhere }
    }

    /// Returns the siblings whose index entries and chunks the write may have to remove, and the removals of the cells
    /// that its context lists.
    async fn read_removed(
        &self,
        Write { name, delta, effort, .. }: &Write,
        found: Found,
    ) -> Result<(Vec<StoredSibling>, Vec<Change>), StoreError> {
        let siblings = match found.siblings {
            Some(siblings) => siblings,
            None if touches_siblings(delta) => self.reader.stored_siblings(name, *effort).await?,
            None => Vec::new(),
        };
        if !ListedRemovals::are_needed_for(delta) {
            return Ok((siblings, Vec::new()));
        }
        // Searching a very large field could outlast the write's deadline on every retry, so the request is refused.
        let search = Box::pin(ListedRemovals::find(&self.reader, name, delta, &siblings, *effort));
        let listed = timeout(self.reader.bounds.write_deadline / 2, search)
            .await
            .map_err(|_| StoreError::IncompleteContext)??;
        if listed.needs_sweep {
            self.unfinished.abandon(delta.dot.time);
        }
        Ok((siblings, listed.changes))
    }

    /// `is_begun` and the result say whether a step has changed what clients can see.
    async fn run_side_steps(
        &self,
        steps: &[SideStep],
        write: &Write,
        EntryChanges { added, removed, .. }: &EntryChanges,
        mut is_begun: bool,
    ) -> Result<bool, StoreError> {
        let (name, effort) = (&write.name, write.elsewhere);
        for step in steps {
            let has_changed = match step {
                SideStep::Name => self.name(name, &write.delta, write.is_shown, effort).await,
                SideStep::NewEntries => self.reader.requests.write_all(added, effort).await.map(|()| !added.is_empty()),
                SideStep::OldEntries => self.remove_rows(name, removed, effort).await.map(|()| !removed.is_empty()),
            };
            is_begun |= has_changed.map_err(|error| in_doubt(error, is_begun))?;
        }
        Ok(is_begun)
    }

    /// Writes the object and its journal entry. Succeeds only if the write may be acknowledged. `is_begun` says that an
    /// earlier step has written something.
    async fn commit(
        &self,
        write: &Write,
        ObjectChanges { before, changes, later, own_place }: ObjectChanges,
        guards: &mut Guards,
        mut is_begun: bool,
    ) -> Result<(), Failure> {
        let (reader, &Write { ref name, ref delta, effort, .. }) = (&self.reader, write);
        let of = |changes| Mutation { partition: rows::partition(name), changes };
        for together in before.into_iter().map(of).collect::<Vec<_>>().chunks(PIECES_TOGETHER) {
            reader.requests.write_all(together, effort).await.map_err(|error| in_doubt(error, is_begun))?;
            is_begun = true;
        }
        let mutation = of(changes);
        if guards.exist() {
            let quorum = Effort { consistency: Consistency::Quorum, ..effort };
            match Box::pin(guards.prepare(self, name, (delta.dot.time, &mutation), quorum)).await {
                Err(error) if error.is_certain() => return Err(in_doubt(error, is_begun).into()),
                prepared => prepared.map_err(|error| Failure::InDoubt(error, None))?,
            }
        }
        let journaling = self.journal(name, write.event, delta.dot.time, write.elsewhere);
        let (written, journaled) = join(reader.requests.write(&mutation, effort), journaling).await;
        match written {
            Err(error) if error.is_certain() && !guards.exist() => return Err(in_doubt(error, is_begun).into()),
            Err(error) => return Err(Failure::InDoubt(error, Some(mutation))),
            Ok(()) => {}
        }
        if let Some(place) = own_place {
            self.places.put(name, place);
        }
        if !later.is_empty() {
            self.replaced_chunks.delete_later(reader.clone(), of(later));
        }
        let is_in_time = reader.requests.clock.wall() <= effort.deadline;
        if !(is_in_time && reader.leases.is_held(delta.dot.actor) && journaled.is_ok()) {
            return Err(Failure::InDoubt(StoreError::Unanswered { wanted: 1, had: 0 }, Some(mutation)));
        }
        guards.finish(self, name).await;
        Ok(())
    }

    /// Tells the other datacenters about a write, if they accept writes independently.
    pub(super) async fn journal(
        &self,
        name: &ObjectName,
        event: Event,
        time: Time,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(()) };
        Box::pin(datacenters.journal.append(name, event == Event::Expiry, time, effort)).await
    }

    /// Removes index entries or chunks of an object. Other datacenters find removed index entries in the journal.
    pub(super) async fn remove_rows(
        &self,
        name: &ObjectName,
        removals: &[Mutation],
        effort: Effort,
    ) -> Result<(), StoreError> {
        let Reader { requests, datacenters, bounds, .. } = &*self.reader;
        let removing = requests.write_all(removals, effort);
        let Some(datacenters) = datacenters.as_ref().filter(|_| !removals.is_empty()) else { return removing.await };
        let journaled =
            datacenters.journal.append_removals(name, removals, requests.quorum_within(bounds.write_deadline));
        Box::pin(try_join(removing, journaled)).await.map(drop)
    }

    /// Writes or marks the name of the object. Returns whether this has changed what a listing may show.
    async fn name(&self, name: &ObjectName, delta: &Delta, is_shown: bool, effort: Effort) -> Result<bool, StoreError> {
        if delta.puts.iter().any(is_living) {
            Ok(self.names.ensure(name, is_shown, effort).await? && !is_shown)
        } else if self.reader.bounds.precautions.include(Precaution::NamesAreMarked) {
            self.names.mark(name, effort).await.map(|()| false)
        } else {
            Ok(false)
        }
    }

    /// The changes for a delta, unless they are too large.
    fn steps(
        &self,
        name: &ObjectName,
        delta: &Delta,
        siblings: &[StoredSibling],
        listed_removals: Vec<Change>,
        ticket: Option<Dot>,
    ) -> Result<Steps, StoreError> {
        let reader = &self.reader;
        let latest = match reader.bounds.precautions.include(Precaution::NothingOfTheFuture) {
            true => later(reader.requests.clock.wall(), reader.bounds.clock_skew_max),
            false => Time(i64::MAX.cast_unsigned()),
        };
        let is_sibling = |cell: &Cell| matches!(cell.key.element, Element::Sibling(_));
        let own_place = if delta.puts.iter().any(is_sibling) { self.places.take(name) } else { None };
        let has_all_siblings = self.options.quorum_floor;
        let known = &reader.known.of(name);
        let compound = ticket.map_or(delta.dot.time, |_| self.compound.note(name, delta, &reader.leases));
        let around = Surroundings { siblings, has_all_siblings, own_place, known, ticket, compound, latest };
        let mut object = rows::object_changes(delta, &around);
        object.changes.extend(listed_removals);
        if self.replaced_chunks.is_full() {
            object.changes.append(&mut object.later);
        }
        let entries = entries::entry_changes(name, self.options.entry_shards, delta, siblings);
        for Mutation { partition, changes } in entries.added.iter().chain(&entries.removed) {
            check_size(partition, changes)?;
        }
        check_size(&rows::partition(name), &object.changes)?;
        Ok(Steps { object, entries })
    }
}

/// Refuses changes of a partition that are too large for one request.
fn check_size(partition: &Partition, changes: &[Change]) -> Result<(), StoreError> {
    let is_spacer = |change: &&Change| matches!(change, Change::Put { row, .. } if milestones::is_spacer(row));
    let bytes: usize = changes.iter().map(Change::size_bytes).sum();
    let of_spacers: usize = changes.iter().filter(is_spacer).map(Change::size_bytes).sum();
    if changes.len() > CHANGES_MAX || bytes - of_spacers > MUTATION_BYTES_MAX {
        return Err(StoreError::TooLarge { size_bytes_max: MUTATION_BYTES_MAX });
    }
    let key_bytes: usize = partition.key.iter().map(Part::size_bytes).sum();
    if bytes + changes.len() * key_bytes > REQUEST_BYTES_MAX {
        return Err(StoreError::TooLarge { size_bytes_max: REQUEST_BYTES_MAX });
    }
    Ok(())
}

/// Whether a delta puts or deletes plain values. Then their rows must be known.
fn touches_siblings(delta: &Delta) -> bool {
    let ends = |target: &FloorTarget| match target {
        FloorTarget::Siblings => true,
        FloorTarget::Element(key) => matches!(key.element, Element::Sibling(_)),
        FloorTarget::Subtree(_) => false,
    };
    delta.puts.iter().any(|cell| matches!(cell.key.element, Element::Sibling(_)))
        || delta.floors.iter().any(|floor| ends(&floor.target))
}
