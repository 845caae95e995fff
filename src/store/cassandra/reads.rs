//! Reads small objects as a whole, and selected cells of any object.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::complete_writes::Known;
use super::database::{Consistency, Mutation, Part, Partition, Replicas, Row, Slice};
use super::datacenters::{Arrived, Datacenters};
use super::lease::Leases;
use super::marked_presence;
use super::page_size::FIRST_ROWS;
use super::precautions::Precaution;
use super::progress::Progress;
use super::read_context::{Beginning, Bounds, Shown};
use super::requests::{Effort, READ_TIME, Requests, Stream};
use super::rows::{self, ObjectRow, StoredSibling};
use super::sections::{CONTENT, HEADS, SIBLINGS};
use super::write_order::Flights;
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::expiry_rules::Rule;
use crate::domain::key::ObjectName;
use crate::domain::object_size::content_bytes;
use crate::domain::selection::Selection;
use crate::support::budget::Allowance;
use crate::support::join::join_all;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// The greatest number of reads until an object is at rest.
const LOOKS_MAX: usize = 3;
/// How often a read copies its object from other datacenters. The first copy can bring further writes that were
/// acknowledged before the read, and the context can cover those only after a second copy.
const COPIES_MAX: usize = 2;
/// The greatest number of rows in a page of content. With spacers, so many rows have less than 16 MiB.
pub(super) const PAGE_ROWS: usize = 1_000;
/// How many cells are looked up by one request.
const PLACES_TOGETHER: usize = 100;
/// The number of chunks in a page.
pub(super) const PAGE_CHUNKS: usize = 16;

/// Reads objects.
pub(super) struct Reader {
    pub(super) requests: Arc<Requests>,
    /// Set if several datacenters accept writes independently.
    pub(super) datacenters: Option<Datacenters>,
    pub(super) leases: Leases,
    pub(super) flights: Flights,
    pub(super) known: Known,
    pub(super) progress: Arc<Progress>,
    /// Limits the memory of the reads that hold a large block of rows.
    pub(super) large_blocks: Arc<Semaphore>,
    pub(super) bounds: Bounds,
}

/// The result of reading an object.
pub(super) struct Look {
    /// The state of this server when the last read began, and the writes that it has found complete.
    pub(super) at: Beginning,
    pub(super) shown: Shown,
    pub(super) arrived: Option<Arrived>,
    /// The presence of the root, and the plain values.
    pub(super) values: Vec<Cell>,
    /// The content of the data type, or `None` if it is larger than a page or may have only a part of an update.
    pub(super) content: Option<Vec<Cell>>,
    /// The context for the client.
    pub(super) context: CausalContext,
}

/// The first rows of an object. Only rows of content may be missing.
struct FirstRows {
    rows: Vec<ObjectRow>,
    is_whole: bool,
}

/// Cells, and the siblings among them with the details of their rows.
#[derive(Default)]
pub(super) struct Found {
    pub(super) cells: Vec<Cell>,
    /// `None` if they were not selected.
    pub(super) siblings: Option<Vec<StoredSibling>>,
    /// The writes of other datacenters that had arrived before the read.
    pub(super) arrived: Option<Arrived>,
    /// The rule by which the cells include all that decides when the object expires.
    pub(super) expiry_rule: Option<Arc<Rule>>,
    /// The entries that the write which has read the cells adds to the indexes on fields, and those that it removes.
    pub(super) field_entries: [Vec<Mutation>; 2],
}

/// What selections take of the content of an object.
pub(super) struct SelectedContent<'a> {
    paths: Vec<&'a Path>,
    /// The places of single cells, in order.
    places: Vec<Bytes>,
}

impl<'a> SelectedContent<'a> {
    pub(super) fn of(selections: &'a [Selection]) -> Self {
        let (mut paths, mut places) = (Vec::new(), Vec::new());
        for selection in selections.iter().filter(|selection| section(selection) == CONTENT) {
            match selection {
                Selection::Subtree(path) => paths.push(path),
                Selection::Key(key) => places.push(rows::content_place(key)),
                Selection::Name(path) => {
                    let keys = FieldKind::ALL.into_iter().flat_map(|kind| Selection::keys_of_name(path, kind));
                    places.extend(keys.map(|key| rows::content_place(&key)));
                }
                Selection::Siblings => {}
            }
        }
        places.dyn_sort();
        Self { paths, places }
    }

    /// The streams of one actor's selected rows.
    pub(super) fn streams(&self, object: &Partition, actor: ActorId) -> Vec<Stream> {
        let stream = |slice| Stream::new(object.clone(), slice, PAGE_ROWS);
        let of_paths = self.paths.iter().map(|path| stream(rows::content_rows(actor, path)));
        let of_places = self.places.chunks(PLACES_TOGETHER).map(|places| places.iter().cloned().map(Part::Blob));
        of_paths.chain(of_places.map(|places| stream(rows::content_of(actor)).among(places.collect()))).collect()
    }

    /// Whether a row is worth decoding. An update needs few of them.
    fn may_have(&self, row: &ObjectRow) -> bool {
        row.section == CONTENT && (!self.paths.is_empty() || self.places.binary_search(&row.place).is_ok())
    }
}

/// The large values whose chunks a read has asked for last, and how often in a row.
#[derive(Default)]
struct ChunkReads {
    dots: Vec<Dot>,
    count: usize,
}

impl Reader {
    /// Extends reads to every datacenter that may have other writes. A removal must be based on such a read.
    ///
    /// # Errors
    /// When a datacenter is known to be unreachable.
    pub(super) fn everywhere(&self, effort: Effort) -> Result<Effort, StoreError> {
        self.datacenters.as_ref().map_or(Ok(effort), |datacenters| datacenters.everywhere(effort, READ_TIME))
    }

    /// Runs `read` with all replicas, or with all local replicas if another datacenter turns out to be unreachable.
    pub(super) async fn with_all_replicas<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        effort: Effort,
        read: impl Fn(Effort) -> F,
    ) -> Result<T, StoreError> {
        let effort = Effort { consistency: Consistency::All, ..effort };
        let Some(datacenters) = &self.datacenters else { return read(effort).await };
        match Box::pin(datacenters.while_reachable(read(effort))).await {
            Err(_) if !datacenters.are_reachable() => {
                read(Effort { read_from: Some(Replicas::AllLocal), ..effort }).await
            }
            result => result,
        }
    }

    /// Reads an object, again if necessary, and computes the context for the client. Without `memory` for
    /// large values, it leaves them out.
    pub(super) async fn look(
        &self,
        name: &ObjectName,
        mut memory: Option<&mut Allowance>,
        effort: Effort,
    ) -> Result<Look, StoreError> {
        let (mut attempts, mut copies) = (ChunkReads::default(), 0);
        loop {
            match self.look_once(name, memory.as_deref_mut(), &mut attempts, copies < COPIES_MAX, effort).await {
                Ok(Some(look)) => return Ok(look),
                Ok(None) => copies += 1,
                Err(error) => self.check_retry(error, &attempts, effort)?,
            }
        }
    }

    /// Adds the cells at one key of the content to the values of a look. Only a large object needs another request.
    pub(super) async fn add_to_values(
        &self,
        name: &ObjectName,
        look: &mut Look,
        key: &CellKey,
        effort: Effort,
    ) -> Result<(), StoreError> {
        if let Some(content) = &look.content {
            look.values.extend(content.iter().filter(|cell| cell.key.is_same(key)).cloned());
            return Ok(());
        }
        let selections = [Selection::Key(key.clone())];
        let writers: Vec<ActorId> = look.shown.writers_of_content().collect();
        let cells = self.find_content(name, &selections, &writers, effort).await?;
        look.values.extend(cells.into_iter().filter(|cell| cell.key.is_same(key)));
        Ok(())
    }

    /// Lets a read begin again if it has missed chunks, as long as that is because their values were replaced.
    fn check_retry(&self, error: StoreError, attempts: &ChunkReads, effort: Effort) -> Result<(), StoreError> {
        if error != rows::INCOMPLETE_VALUE || attempts.count == LOOKS_MAX {
            Err(error)
        } else if self.requests.clock.wall() >= effort.deadline {
            Err(StoreError::Unanswered { wanted: 1, had: 0 })
        } else {
            Ok(())
        }
    }

    /// Returns `None` if the read should be repeated, because more writes of other datacenters have just arrived.
    async fn look_once(
        &self,
        name: &ObjectName,
        memory: Option<&mut Allowance>,
        attempts: &mut ChunkReads,
        may_hasten: bool,
        effort: Effort,
    ) -> Result<Option<Look>, StoreError> {
        let partition = rows::partition(name);
        let arrived = self.datacenters.as_ref().map(|datacenters| datacenters.arrived(name));
        let mut before = None;
        let mut looks = 0;
        // The writes that earlier looks have found complete, or have waited for.
        let mut complete = CausalContext::new();
        loop {
            looks += 1;
            let mut at = self.begin(name);
            at.known.join(&complete);
            let FirstRows { rows, is_whole } = self.first_rows(&partition, effort).await?;
            let shown = Shown::by(&rows)?;
            self.check_own(&at, &shown);
            let mut judged = shown.judge(&at, before.as_ref().map(|(shown, _)| shown), self.bounds);
            // Writes that only later looks show have begun during the read.
            if looks == 1 {
                complete = self.await_all(name, shown.incomplete(&judged, self.bounds), effort).await?;
                // The content of a large object is still to be read.
                if !is_whole {
                    at.known.join(&complete);
                    judged = shown.judge(&at, None, self.bounds);
                }
            }
            let mut doubtful = Vec::new();
            if is_whole && self.bounds.precautions.include(Precaution::PagesAgree) {
                doubtful = shown.unconfirmed(&at, Some(&rows), self.bounds);
                // For an old write, a single read of its server's progress serves all later reads.
                if looks == 1 && !doubtful.is_empty() && judged.is_at_rest() && self.have_ended(&doubtful, effort).await
                {
                    continue;
                }
            }
            let is_enough = judged.is_at_rest() || (!is_whole && judged.has_all_siblings(&shown));
            let mut context = match &before {
                _ if is_enough || !self.bounds.precautions.include(Precaution::SecondLook) => shown.context(&judged),
                Some((shown_before, judged_before)) if looks == LOOKS_MAX => {
                    shown_before.context_by_later(judged_before, &shown, &judged)
                }
                _ => {
                    self.requests.counters.looks_repeated.count();
                    complete.join(&shown.context(&judged));
                    before = Some((shown, judged));
                    continue;
                }
            };
            if let Some((datacenters, arrived)) = self.datacenters.as_ref().zip(arrived.as_ref()) {
                let limited = arrived.limit(&context, &shown);
                if may_hasten
                    && limited != context
                    && Box::pin(datacenters.hasten(name, &context, arrived, effort)).await
                {
                    return Ok(None);
                }
                context = limited;
            }
            self.known.learn(name, &context);
            // Later pages may lack rows that were counted here.
            at.known.join(&context);
            let mut siblings = rows::siblings(&rows)?;
            if let Some(memory) = memory {
                let bytes = siblings.iter().map(|sibling| content_bytes(&sibling.content)).sum();
                memory.make_room(bytes).await?;
                siblings = self.with_chunks(&partition, siblings, attempts, effort).await?;
                memory.take(bytes).await?;
            }
            let mut values: Vec<Cell> = siblings.iter().map(StoredSibling::cell).collect();
            for row in rows.iter().filter(|row| row.section == HEADS) {
                values.push(rows::cell(row)?);
            }
            let content = rows.iter().filter(|row| row.section == CONTENT).map(rows::cell);
            let is_atomic = is_whole && doubtful.is_empty() && !rows.iter().any(|row| shown.lacks_head_of(row));
            let content = if is_atomic { Some(content.collect::<Result<Vec<_>, _>>()?) } else { None };
            if let Some(arrived) = &arrived {
                context = arrived.with_list(context, &shown, &values, content.as_deref());
            }
            return Ok(Some(Look { at, shown, arrived, values, content, context }));
        }
    }

    /// The state of this server before a read.
    pub(super) fn begin(&self, name: &ObjectName) -> Beginning {
        let waits = self.bounds.precautions.include(Precaution::OwnWritesEnd);
        let ended = if waits { self.flights.ended(name) } else { self.flights.sent() };
        let own = self.leases.actor().map(|actor| Dot { actor, time: ended });
        let publications = self.progress.publications();
        Beginning { start: self.requests.clock.wall(), own, known: self.known.of(name), publications }
    }

    /// Checks that no other server writes as this server's actor. Such a write would have a later time than all writes
    /// of this server.
    fn check_own(&self, at: &Beginning, shown: &Shown) {
        let Some(Dot { actor, .. }) = at.own else { return };
        if self.leases.is_held(actor) && shown.time_of(actor).is_some_and(|time| time > self.flights.sent()) {
            tracing::error!(
                actor = actor.0,
                "another server is writing with this server's actor ID; switching to a new actor ID"
            );
            if self.bounds.precautions.include(Precaution::OneServerAnActor) {
                self.leases.abandon_actor(actor);
            }
        }
    }

    /// Reads an object up to the beginning of its content.
    async fn first_rows(&self, partition: &Partition, effort: Effort) -> Result<FirstRows, StoreError> {
        let mut stream = Stream::new(partition.clone(), rows::sections_to(CONTENT), FIRST_ROWS);
        let mut read = Vec::new();
        while !self.requests.is_heavy(partition) {
            stream.go_on(&self.requests, effort).await?;
            read.reserve(stream.rows.len());
            for row in stream.rows.drain(..) {
                read.push(ObjectRow::read(row)?);
            }
            if stream.is_ended {
                marked_presence::filter_whole(&mut read);
                return Ok(FirstRows { rows: read, is_whole: true });
            }
            if read.last().is_some_and(|row| row.section == CONTENT) {
                // The content will be read again.
                read.retain(|row| !row.is_marked || row.section == HEADS);
                marked_presence::filter_part(&mut read, partition, &self.requests, effort).await?;
                return Ok(FirstRows { rows: read, is_whole: false });
            }
        }
        // The first row of content may come after very many deletions, which an update need not pass.
        let stream = Stream::new(partition.clone(), rows::sections_to(SIBLINGS), FIRST_ROWS);
        let rows = self.requests.rows(stream, effort).await?;
        Ok(FirstRows { rows: self.decode(partition, rows, effort).await?, is_whole: false })
    }

    /// Adds the values that are stored in chunks.
    async fn with_chunks(
        &self,
        partition: &Partition,
        siblings: Vec<StoredSibling>,
        attempts: &mut ChunkReads,
        effort: Effort,
    ) -> Result<Vec<StoredSibling>, StoreError> {
        let dots: Vec<Dot> =
            siblings.iter().filter(|sibling| sibling.is_chunked()).map(|sibling| sibling.dot).collect();
        *attempts = ChunkReads { count: if dots == attempts.dots { attempts.count + 1 } else { 1 }, dots };
        let join =
            |effort| join_all(siblings.into_iter().map(move |sibling| self.with_value(partition, sibling, effort)));
        let Some(datacenters) = self.datacenters.as_ref().filter(|_| attempts.count > 1 && !attempts.dots.is_empty())
        else {
            return join(effort).await.into_iter().collect();
        };
        // The same values are still incomplete, so they may have overtaken their chunks on the way to this datacenter.
        let joining = join(self.everywhere(effort)?);
        Box::pin(datacenters.while_reachable(async { joining.await.into_iter().collect() })).await
    }

    async fn with_value(
        &self,
        partition: &Partition,
        mut sibling: StoredSibling,
        effort: Effort,
    ) -> Result<StoredSibling, StoreError> {
        if sibling.is_chunked() {
            let chunks = Stream::new(partition.clone(), rows::chunk_rows(sibling.dot), PAGE_CHUNKS);
            sibling.join_chunks(self.requests.rows(chunks, effort).await?)?;
        }
        Ok(sibling)
    }

    /// Reads an object for a backup during a partition, omitting the large values that this datacenter has only in
    /// part. No client may receive the context of this read.
    pub(super) async fn look_at_whole_values(
        &self,
        name: &ObjectName,
        memory: &mut Allowance,
        effort: Effort,
    ) -> Result<Look, StoreError> {
        let mut look = self.look(name, None, effort).await?;
        look.values.retain(|cell| cell.key.is_root_presence());
        let siblings = self.stored_siblings(name, effort).await?;
        memory.take(siblings.iter().map(|sibling| content_bytes(&sibling.content)).sum()).await?;
        for sibling in siblings {
            match self.with_value(&rows::partition(name), sibling, effort).await {
                Err(error) if error == rows::INCOMPLETE_VALUE => tracing::warn!(
                    bucket = ?name.bucket,
                    key = ?name.key,
                    "omitting a large value, because part of it is in an unreachable datacenter"
                ),
                whole => look.values.push(whole?.cell()),
            }
        }
        Ok(look)
    }

    /// Reads the selected cells, without a context. Unless it `is_for_client`, it leaves out large values, because writes
    /// need only their sizes. For a client, it also repeats a read that may have missed the content because of a write.
    pub(super) async fn find(
        &self,
        name: &ObjectName,
        selections: &[Selection],
        is_for_client: bool,
        effort: Effort,
    ) -> Result<Found, StoreError> {
        let (mut attempts, mut may_repeat) = (ChunkReads::default(), is_for_client);
        loop {
            match self.find_once(name, selections, (is_for_client, may_repeat), &mut attempts, effort).await {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => may_repeat = false,
                Err(error) => self.check_retry(error, &attempts, effort)?,
            }
        }
    }

    /// Returns `None` if the read should be repeated. The heads of a large object are read before its content, which a
    /// delete or another server's replacement may have removed in between.
    async fn find_once(
        &self,
        name: &ObjectName,
        selections: &[Selection],
        (with_values, may_repeat): (bool, bool),
        attempts: &mut ChunkReads,
        effort: Effort,
    ) -> Result<Option<Found>, StoreError> {
        let Some(last_section) = selections.iter().map(section).max() else { return Ok(Some(Found::default())) };
        let partition = rows::partition(name);
        let arrived = self.datacenters.as_ref().map(|datacenters| datacenters.arrived(name));
        let content = SelectedContent::of(selections);
        let skips_tombstones = || content.paths.is_empty() && self.requests.hints.has_many_tombstones(&partition);
        let (rows, is_whole) = if last_section == CONTENT && !skips_tombstones() {
            let first = self.first_rows(&partition, effort).await?;
            (first.rows, first.is_whole)
        } else {
            (self.rows(name, rows::sections_to(last_section.min(SIBLINGS)), effort).await?, last_section != CONTENT)
        };
        let asks_for_siblings = selections.iter().any(|selection| section(selection) == SIBLINGS);
        let siblings = match rows::siblings(&rows)? {
            _ if !asks_for_siblings => None,
            siblings if with_values => Some(self.with_chunks(&partition, siblings, attempts, effort).await?),
            siblings => Some(siblings),
        };
        let mut cells: Vec<Cell> = siblings.iter().flatten().map(StoredSibling::cell).collect();
        for row in rows.iter().filter(|row| row.section == HEADS || (is_whole && content.may_have(row))) {
            cells.push(rows::cell(row)?);
        }
        if !is_whole {
            let writers: Vec<ActorId> = Shown::by(&rows)?.writers_of_content().collect();
            let of_content = self.find_content(name, selections, &writers, effort).await?;
            if may_repeat && of_content.is_empty() && !writers.is_empty() {
                let heads = self.rows(name, rows::section(HEADS), effort).await?;
                let earlier_heads = rows.iter().filter(|row| row.section == HEADS);
                if earlier_heads.map(ObjectRow::dot).ne(heads.iter().map(ObjectRow::dot)) {
                    return Ok(None);
                }
            }
            cells.extend(of_content);
        }
        cells.retain(|cell| selections.iter().any(|selection| selection.takes(&cell.key)));
        Ok(Some(Found { cells, siblings, arrived, ..Found::default() }))
    }

    /// Reads the selected cells of a large content, and the presence of selected registers.
    async fn find_content(
        &self,
        name: &ObjectName,
        selections: &[Selection],
        writers: &[ActorId],
        effort: Effort,
    ) -> Result<Vec<Cell>, StoreError> {
        let mut content = SelectedContent::of(selections);
        for selection in selections {
            if let Selection::Key(CellKey { path, element: Element::Register }) = selection {
                content.places.push(rows::content_place(&CellKey { path: path.clone(), element: Element::Presence }));
            }
        }
        content.places.dyn_sort();
        content.places.dedup();
        let mut cells = self.content_of_writers(&rows::partition(name), &content, writers, effort).await?;
        // A selection may ask for the presence alone.
        let asks_for_value = |field: &Path| {
            let value = CellKey { path: field.clone(), element: Element::Register };
            content.paths.iter().any(|path| value.path.is_within(path))
                || content.places.binary_search(&rows::content_place(&value)).is_ok()
        };
        self.complete_registers(name, &mut cells, asks_for_value, effort).await?;
        Ok(cells)
    }

    /// Reads the selected rows of each writer, at a moment of its own.
    pub(super) async fn content_of_writers(
        &self,
        partition: &Partition,
        content: &SelectedContent<'_>,
        writers: &[ActorId],
        effort: Effort,
    ) -> Result<Vec<Cell>, StoreError> {
        let streams = writers.iter().flat_map(|&actor| content.streams(partition, actor));
        let reading = streams.map(|stream| self.requests.rows(stream, effort));
        let mut cells = Vec::new();
        for rows in join_all(reading).await {
            for row in self.decode(partition, rows?, effort).await? {
                cells.push(rows::cell(&row)?);
            }
        }
        Ok(cells)
    }

    /// Reads rows of an object.
    pub(super) async fn rows(
        &self,
        name: &ObjectName,
        rows: Slice,
        effort: Effort,
    ) -> Result<Vec<ObjectRow>, StoreError> {
        let partition = rows::partition(name);
        let rows = self.requests.rows(Stream::new(partition.clone(), rows, FIRST_ROWS), effort).await?;
        self.decode(&partition, rows, effort).await
    }

    /// Decodes some rows of an object, without the marked rows that do not count.
    pub(super) async fn decode(
        &self,
        object: &Partition,
        rows: Vec<Row>,
        effort: Effort,
    ) -> Result<Vec<ObjectRow>, StoreError> {
        let mut rows: Vec<ObjectRow> = rows.into_iter().map(ObjectRow::read).collect::<Result<_, _>>()?;
        marked_presence::filter_part(&mut rows, object, &self.requests, effort).await?;
        Ok(rows)
    }

    /// Reads the siblings of an object, without the values that are stored in chunks.
    pub(super) async fn stored_siblings(
        &self,
        name: &ObjectName,
        effort: Effort,
    ) -> Result<Vec<StoredSibling>, StoreError> {
        rows::siblings(&self.rows(name, rows::section(SIBLINGS), effort).await?)
    }

    /// Whether an object exists. It does if it has a data type, or a value that is no tombstone.
    pub(super) async fn exists(&self, name: &ObjectName, effort: Effort) -> Result<bool, StoreError> {
        let rows = self.rows(name, rows::sections_to(SIBLINGS), effort).await?;
        let has_content = rows.iter().any(|row| row.section == HEADS);
        Ok(has_content || rows::siblings(&rows)?.iter().any(|sibling| !sibling.content.deleted))
    }
}

/// The section of the selected cells.
fn section(selection: &Selection) -> i64 {
    match selection {
        Selection::Siblings => SIBLINGS,
        Selection::Key(CellKey { element: Element::Sibling(_), .. }) => SIBLINGS,
        Selection::Key(key) if key.is_root_presence() => HEADS,
        Selection::Key(_) | Selection::Subtree(_) | Selection::Name(_) => CONTENT,
    }
}

/// Whether an object with this cell exists. Tombstones do not count.
pub(super) fn is_living(cell: &Cell) -> bool {
    !matches!(&cell.payload, Payload::Content(content) if content.deleted)
}
