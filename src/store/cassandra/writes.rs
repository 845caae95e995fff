//! Writes objects in four steps: the name, the new index entries, the object itself, and the removal of old index
//! entries. Each step is complete before the next one begins. The entry of a change feed comes before them all.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{TryFutureExt, join, try_join, try_join3};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::change_log::{Duties, SharedLog};
use super::cleaner::Cleaner;
use super::clock::later;
use super::database::{Change, Consistency, Mutation, Part, Partition};
use super::entries::{self, Dated, EntryChanges};
use super::idempotency::doubts::Doubts;
use super::listed_removals::ListedRemovals;
use super::milestones;
use super::names::Names;
use super::precautions::{Precaution, Precautions};
use super::reads::{Found, Reader, is_living};
use super::recovery::unfinished::Unfinished;
use super::replaced_chunks::ReplacedChunks;
use super::requests::{Effort, in_doubt};
use super::reusable_rows::Places;
use super::rows::{self, ObjectChanges, StoredSibling, Surroundings};
use super::write_copies::WriteCopies;
use super::write_order::Flight;
use crate::domain::cell::{Cell, Element};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::expiry_rules::QueueEntry;
use crate::domain::feed::{Event, InFeeds};
use crate::domain::floor::FloorTarget;
use crate::domain::key::ObjectName;
use crate::store::Fence;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

/// The greatest size of one change of a partition, without spacers. This is a quarter of Cassandra's default limit.
pub(super) const MUTATION_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The greatest size of the request for it, in which each statement repeats the key of the partition. Cassandra's default
/// limit is 16 MiB.
const REQUEST_BYTES_MAX: usize = 15 * 1024 * 1024;
/// The limit of the protocol is 65,535.
const CHANGES_MAX: usize = 60_000;
/// How many parts of a value are written at the same time.
pub(super) const PIECES_TOGETHER: usize = 3;
const TIDYING_PAUSE: Duration = Duration::from_secs(1);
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
    pub(super) doubts: Doubts,
    pub(super) copies: WriteCopies,
    pub(super) changes: SharedLog,
    pub(super) fence: OnceLock<Arc<Fence>>,
    places: Places,
    pub(super) cleaner: Cleaner,
    tidying: Arc<Semaphore>,
}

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
    /// Whether a feed or the journal lists the write. Their readers look at the object only once.
    is_followed: bool,
    /// Whether the object is known to have a name.
    is_shown: bool,
    has_key: bool,
    effort: Effort,
    /// The effort for names and index entries. They need a quorum, because reads of the object do not repair them.
    elsewhere: Effort,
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

/// Everything outside of the object that a failed write may have written.
struct Traces {
    dot: Dot,
    /// Whether this write may have created the name of the object.
    is_named: bool,
    entries: Dated,
    /// The removal of the parts of its value.
    chunks: Option<Mutation>,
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
            doubts: Doubts::default(),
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

    /// Writes a delta. `found` has the cells that were read in this turn. The turn ends when the outcome of the write
    /// is known. The `proof` for an idempotency key is written together with the cells.
    pub(super) async fn write(
        self: Arc<Self>,
        flight: Flight,
        name: ObjectName,
        delta: Delta,
        proof: Option<Change>,
        found: Found,
        limits: (Consistency, Duration),
    ) -> Result<(), StoreError> {
        let reader = &self.reader;
        if !reader.leases.covers(delta.dot) {
            return Err(StoreError::NotGranted);
        }
        let _running = self.unfinished.running.token();
        reader.flights.send(delta.dot.time);

        let write = self.describe(name, delta, &found, proof.is_some(), limits);
        let Write { name, delta, .. } = &write;
        let (siblings, listed) = self.read_removed(&write, found).await?;
        let has_head = delta.puts.iter().any(|cell| cell.key.is_root_presence());
        let ticket = has_head.then(|| reader.progress.begin(&reader.leases)).transpose()?;
        let Steps { mut object, mut entries } =
            self.steps(name, delta, &siblings, listed, ticket.as_ref().map(|it| it.dot))?;
        object.changes.extend(proof);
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
            (Ok(is_begun), Ok(())) => self.commit(&write, object, is_begun).await,
            (Ok(is_begun), Err(error)) => Err(in_doubt(error, is_begun)),
            (Err(error), _) => Err(error),
        };
        drop((flight, ticket));
        if let Err(error) = committed {
            self.tidy_up(name.detached(), traces);
            return Err(error);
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
        has_key: bool,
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
        let is_followed = feeds.any() || self.reader.datacenters.is_some();
        let elsewhere =
            Effort { consistency: consistency.max(Consistency::Quorum), read_from: None, deadline, is_listing: false };
        let effort = if is_followed { elsewhere } else { Effort { consistency, ..elsewhere } };
        // A write from another datacenter may have overtaken its name.
        let is_named = |cell: &Cell| found.arrived.as_ref().is_none_or(|arrived| arrived.is_caught_up(cell.dot));
        let is_shown = found.cells.iter().any(|cell| is_living(cell) && is_named(cell));
        Write { name, delta, feeds, event, queued, is_followed, is_shown, has_key, effort, elsewhere }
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

    /// Writes the object and its journal entry. Succeeds only if the write may be acknowledged.
    async fn commit(
        self: &Arc<Self>,
        write: &Write,
        mut object: ObjectChanges,
        is_begun: bool,
    ) -> Result<(), StoreError> {
        let (reader, Write { name, delta, .. }) = (&self.reader, write);
        let (own_place, replaced) = (object.own_place.take(), std::mem::take(&mut object.later));
        let writing = self.write_object(name, object, is_begun, write.effort);
        let (written, journaled) =
            join(writing, self.journal(name, write.event, delta.dot.time, write.elsewhere)).await;
        let error = match written {
            Ok(()) => {
                if let Some(place) = own_place {
                    self.places.put(name, place);
                }
                if !replaced.is_empty() {
                    let deletion = Mutation { partition: rows::partition(name), changes: replaced };
                    self.replaced_chunks.delete_later(reader.clone(), deletion);
                }
                let is_in_time = reader.requests.clock.wall() <= write.effort.deadline;
                if is_in_time && reader.leases.is_held(delta.dot.actor) && journaled.is_ok() {
                    return Ok(());
                }
                StoreError::Unanswered { wanted: 1, had: 0 }
            }
            Err(error) if error.is_certain() => return Err(error),
            Err(error) => {
                if write.has_key {
                    self.doubts.note(name, delta);
                }
                error
            }
        };
        reader.requests.counters.writes_unknown.count();
        if write.is_followed || !write.queued.is_empty() {
            self.append_again(write);
        }
        Err(error)
    }

    /// Tells the other datacenters about a write, if they accept writes independently.
    async fn journal(&self, name: &ObjectName, event: Event, time: Time, effort: Effort) -> Result<(), StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(()) };
        Box::pin(datacenters.journal.append(name, event == Event::Expiry, time, effort)).await
    }

    /// Removes index entries or chunks of an object. Other datacenters find removed index entries in the journal.
    async fn remove_rows(&self, name: &ObjectName, removals: &[Mutation], effort: Effort) -> Result<(), StoreError> {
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
        let around = Surroundings { siblings, has_all_siblings, own_place, known, ticket, latest };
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

    /// Writes the object's own partition. `is_begun` says that an earlier step has written something.
    async fn write_object(
        &self,
        name: &ObjectName,
        object: ObjectChanges,
        mut is_begun: bool,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let partition = rows::partition(name);
        let of = |changes| Mutation { partition: partition.clone(), changes };
        let pieces: Vec<Mutation> = object.before.into_iter().map(of).collect();
        for together in pieces.chunks(PIECES_TOGETHER) {
            self.reader.requests.write_all(together, effort).await.map_err(|error| in_doubt(error, is_begun))?;
            is_begun = true;
        }
        self.reader.requests.write(&of(object.changes), effort).await.map_err(|error| in_doubt(error, is_begun))
    }

    /// Removes the traces of a failed write once it has settled, as far as no value needs them.
    fn tidy_up(self: &Arc<Self>, name: ObjectName, traces: Traces) {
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

    /// Makes a second entry in the feeds, the journal and the expiry queue for a write with an unknown outcome, once it
    /// has settled.
    fn append_again(self: &Arc<Self>, &Write { ref name, ref delta, feeds, event, ref queued, .. }: &Write) {
        let name = name.detached();
        let checks = Vec::from_iter(queued.first().map(|_| QueueEntry { due_s: 0, name: name.clone() }));
        let write = delta.dot.time;
        let Some(tidying) = self.begin_tidying(write) else { return };
        let writer = self.clone();
        task::spawn("the retry of a change feed entry", async move {
            sleep(writer.settling_time()).await;
            let Reader { requests, bounds, .. } = &*writer.reader;
            let append = |_| {
                let effort = requests.quorum_within(bounds.write_deadline);
                let journaled = writer.journal(&name, event, requests.clock.wall(), effort);
                let queued = writer.changes.expiry_queue.add(&checks);
                try_join3(writer.changes.append_now(&name, feeds, event), journaled, queued).map_ok(drop)
            };
            writer.keep_trying(write, append).await;
            drop(tidying);
        });
    }

    /// Repeats the removal of old index entries by the write with this time.
    fn try_on(self: &Arc<Self>, name: ObjectName, write: Time, mutations: Vec<Mutation>) {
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
    async fn keep_trying<F: Future<Output = Result<(), StoreError>>>(&self, write: Time, tidy: impl Fn(Effort) -> F) {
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

impl Traces {
    fn of(name: &ObjectName, delta: &Delta, object: &ObjectChanges, entries: Dated, is_shown: bool) -> Self {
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
