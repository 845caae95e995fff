//! Converts the cells of an object to rows, and a delta to changes of rows.
//!
//! | section | place | value | record |
//! |---|---|---|---|
//! | 0, heads | `00` | how many rows the write put, what its server knew, its ticket, and the last compound write | a mark |
//! | 1, siblings | a time | the value, if it is small | metadata, and what the put replaced |
//! | 2, content | path and element | the payload | a mark, in presence rows |
//! | 3, chunks | the time of the sibling, and a number | a piece of its value | |
//!
//! Reads always include both columns. A read repairs only the columns that it reads. After a read of one column, a
//! replica could have the record of one value and the bytes of another.
//!
//! The key of a row is the section, the actor and the place. So each deletion has one actor, and its time is compared
//! only with times of the same actor. A row is deleted exactly if the context of the floor covers it.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint};

use super::database::{Change, Column, Part, Partition, Row, RowKey, Slice, Table};
use super::long_names::{NAME_BYTES_KEPT, cut, partition_of};
use super::milestones;
use super::reusable_rows::Place;
use super::sections::{CHUNKS, CONTENT, HEADS, SIBLINGS};
use crate::domain::cell::{Cell, CellKey, Element, FieldName, Path, Payload};
use crate::domain::content::Content;
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::encoding::content_record;
use crate::store::encoding::payload::{decode_payload, encode_payload, payload_bytes};
use crate::store::encoding::place::{put_element, put_path, take_element, take_path};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The place of a head. It stands for the presence of the root, and each actor has one.
const HEAD: &[u8] = &[0];

/// Longer names of fields are shortened to this length. Fields are nested, and the key of a row has at most 65,535
/// bytes.
const FIELD_BYTES_KEPT: usize = 255;

/// Larger values are stored in chunks.
const VALUE_BYTES_MAX: usize = 64 * 1024;
const CHUNK_BYTES: usize = 256 * 1024;
/// How many chunks are written together. If there are more, they are written before the sibling.
const CHUNKS_TOGETHER: usize = 12;

/// The greatest number of entries in the context of a head. Without a limit, heads could become larger than the rest of
/// a small object.
const PAIRS_MAX: usize = 64;

// Versions of the encodings. If two heads have the same time, the greater bytes win. So a merged head replaces an
// original one, and a later merge replaces an earlier one.
const HEAD_OF_WRITE: u8 = 1;
const HEAD_OF_MERGE: u8 = 2;
const RECORD: u8 = 1;
const PAYLOAD: u8 = 1;
/// Before the payload are the names that were shortened.
const PAYLOAD_OF_CUT: u8 = 2;

pub(super) fn partition(name: &ObjectName) -> Partition {
    partition_of(Table::Objects, &name.bucket, vec![Part::Blob(cut(&name.key, NAME_BYTES_KEPT))])
}

/// A partition for the store's own rows. A client may have an object with this name, but that has other sections.
pub(super) fn own_partition(key: &[u8]) -> Partition {
    partition(&ObjectName { bucket: BucketName::new(None, Bytes::from_static(&[0])), key: Bytes::copy_from_slice(key) })
}

pub(super) fn actor_part(actor: ActorId) -> Part {
    Part::Number(actor.0.cast_signed())
}

/// All rows of the sections up to one.
pub(super) fn sections_to(last: i64) -> Slice {
    Slice { prefix: Vec::new(), from: Bound::Unbounded, to: Bound::Included(Part::Number(last)) }
}

/// All rows of a section.
pub(super) fn section(section: i64) -> Slice {
    Slice::of(vec![Part::Number(section)])
}

fn section_of(section: i64, actor: ActorId) -> Slice {
    Slice::of(vec![Part::Number(section), actor_part(actor)])
}

fn row_at(section: i64, actor: ActorId, place: Bytes) -> RowKey {
    vec![Part::Number(section), actor_part(actor), Part::Blob(place)]
}

/// An actor's rows of content whose places have this beginning.
fn rows_within(actor: ActorId, beginning: Vec<u8>) -> Slice {
    let to = match end_of(&beginning) {
        Some(end) => Bound::Excluded(Part::Blob(end)),
        None => Bound::Unbounded,
    };
    let from = Bound::Included(Part::Blob(beginning.into()));
    Slice { prefix: vec![Part::Number(CONTENT), actor_part(actor)], from, to }
}

/// The first bytes after all that have this beginning, if there are any.
fn end_of(beginning: &[u8]) -> Option<Bytes> {
    let last = beginning.iter().rposition(|&byte| byte != 0xff)?;
    let mut end = beginning[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}

/// An actor's content at or below a path.
pub(super) fn content_rows(actor: ActorId, path: &Path) -> Slice {
    rows_within(actor, spell_path(path, &mut Vec::new()))
}

/// The content at or below a path, between two [places](place_of). The bounds apply to the rows of each actor.
pub(super) fn content_between(path: &Path, from: Option<&Bytes>, until: Option<&Bytes>) -> Slice {
    let all = content_rows(ActorId(0), path);
    let from = from.map_or(all.from, |place| Bound::Included(Part::Blob(place.clone())));
    let to = until.map_or(all.to, |place| Bound::Excluded(Part::Blob(place.clone())));
    Slice { prefix: vec![Part::Number(CONTENT)], from, to }
}

/// The place at which the rows of a cell begin. With shortened names, a few earlier rows may follow it too.
pub(super) fn first_place(key: &CellKey) -> Bytes {
    group(&spell(key).0)
}

pub(super) fn is_of_siblings(change: &Change) -> bool {
    let (Change::Put { row, .. } | Change::Clear { row, .. } | Change::Delete { rows: Slice { prefix: row, .. }, .. }) =
        change;
    row.first() == Some(&Part::Number(SIBLINGS))
}

/// All rows of content of an actor.
pub(super) fn content_of(actor: ActorId) -> Slice {
    section_of(CONTENT, actor)
}

/// The place of a cell in the rows of its actor.
pub(super) fn content_place(key: &CellKey) -> Bytes {
    spell(key).0
}

/// The chunks of a sibling's value.
pub(super) fn chunk_rows(dot: Dot) -> Slice {
    let bound = |time: u64| Part::Blob(Bytes::copy_from_slice(&time.to_be_bytes()));
    Slice {
        prefix: vec![Part::Number(CHUNKS), actor_part(dot.actor)],
        from: Bound::Included(bound(dot.time.0)),
        to: Bound::Excluded(bound(dot.time.0 + 1)),
    }
}

/// The size of most places, in bytes.
const PLACE_BYTES: usize = 48;

/// Encodes a path. If it must shorten a name, it adds the whole name to `whole`.
fn spell_path(path: &Path, whole: &mut Vec<Bytes>) -> Vec<u8> {
    let mut place = Vec::with_capacity(PLACE_BYTES);
    if path.fields().iter().all(|field| field.name.len() <= FIELD_BYTES_KEPT) {
        put_path(&mut place, path);
        return place;
    }
    let short = |field: &FieldName| {
        if field.name.len() > FIELD_BYTES_KEPT {
            whole.push(field.name.clone());
        }
        FieldName { name: cut(&field.name, FIELD_BYTES_KEPT), kind: field.kind }
    };
    put_path(&mut place, &Path::from(path.fields().iter().map(short).collect::<Vec<_>>()));
    place
}

/// The place of a cell of content, and the whole names that had to be shortened.
fn spell(key: &CellKey) -> (Bytes, Vec<Bytes>) {
    let mut whole = Vec::new();
    let mut place = spell_path(&key.path, &mut whole);
    match &key.element {
        Element::Member(member) if member.len() > NAME_BYTES_KEPT => {
            whole.push(member.clone());
            put_element(&mut place, &Element::Member(cut(member, NAME_BYTES_KEPT)));
        }
        element => put_element(&mut place, element),
    }
    (place.into(), whole)
}

/// The place of a row among the others. Shortened names end with a hash, so their order is lost. Therefore, all
/// shortened names with the same beginning share a place. These places have the order of the rows.
fn group(place: &Bytes) -> Bytes {
    let Some((path, rest)) = take_path(place) else { return place.clone() };
    let mut before = Vec::new();
    for field in path.fields() {
        if field.name.len() > FIELD_BYTES_KEPT {
            return group_behind(before, &path, &field.name[..FIELD_BYTES_KEPT]);
        }
        before.push(field.clone());
    }
    match take_element(rest) {
        Some((Element::Member(member), _)) if member.len() > NAME_BYTES_KEPT => {
            let mut group = Vec::new();
            put_path(&mut group, &path);
            put_element(&mut group, &Element::Member(member.slice(..NAME_BYTES_KEPT)));
            behind(group)
        }
        _ => place.clone(),
    }
}

fn group_behind(mut before: Vec<FieldName>, path: &Path, kept: &[u8]) -> Bytes {
    let kind = path.fields()[before.len()].kind;
    before.push(FieldName { name: Bytes::copy_from_slice(kept), kind });
    let mut group = Vec::new();
    put_path(&mut group, &Path::from(before));
    // Removes the kind, which follows the name.
    group.pop();
    behind(group)
}

/// Replaces the end of a name, which is `00 01`. The result is after all rows with this name, and before all longer
/// names.
fn behind(mut ended: Vec<u8>) -> Bytes {
    ended.pop();
    ended.push(0x02);
    ended.into()
}

/// The place of a row of content among those of all actors.
pub(super) fn place_of(row: &Row) -> Bytes {
    match row.key.last() {
        Some(Part::Blob(place)) => group(place),
        _ => Bytes::new(),
    }
}

/// A row of an object.
#[derive(Clone, Debug)]
pub(super) struct ObjectRow {
    pub(super) section: i64,
    pub(super) actor: ActorId,
    pub(super) place: Bytes,
    /// The time of its write.
    pub(super) time: Time,
    pub(super) value: Bytes,
    record: Option<Bytes>,
    /// See [`marked_presence`](super::marked_presence). A later write of the row ends the mark.
    pub(super) is_marked: bool,
}

impl ObjectRow {
    pub(super) fn read(row: Row) -> Result<Self, StoreError> {
        let damaged = StoreError::Damaged { what: "row of an object" };
        let [Part::Number(section), Part::Number(actor), Part::Blob(place)] = &row.key[..] else { return Err(damaged) };
        let (section, actor, place) = (*section, ActorId(actor.cast_unsigned()), place.clone());
        let [value, record] = row.columns;
        let Column { value, time } = value.ok_or(damaged)?;
        let is_marked = section != SIBLINGS && record.as_ref().is_some_and(|mark| mark.time >= time);
        Ok(Self { section, actor, place, time, value, record: record.map(|record| record.value), is_marked })
    }

    pub(super) fn key(&self) -> RowKey {
        row_at(self.section, self.actor, self.place.clone())
    }

    /// For a head or a presence row, its actor's content in that object or field.
    pub(super) fn rows_inside(&self) -> Slice {
        match self.place.split_last() {
            Some((_element, path)) if self.section == CONTENT => rows_within(self.actor, path.to_vec()),
            _ => content_of(self.actor),
        }
    }

    /// Marks a head or a presence row. The value is repeated, because a replica may lack it.
    pub(super) fn mark(&self) -> Change {
        put(self.key(), [Some(self.value.clone()), Some(Bytes::from_static(&[1]))], self.time)
    }

    /// Deletes this version of a row of content, with its spacers.
    pub(super) fn deletion(&self) -> Vec<Change> {
        if self.value.len() < milestones::SPACING_BYTES {
            return vec![milestones::delete_row(self.key(), self.time)];
        }
        milestones::delete_rows(rows_within(self.actor, self.place.to_vec()), self.time)
    }

    pub(super) fn dot(&self) -> Dot {
        Dot { actor: self.actor, time: self.time }
    }
}

/// The value of a head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// When it was written. For a merged head, this differs from the time of its dot.
    pub(super) written: Time,
    /// The number of rows of content in its write.
    pub(super) rows: u64,
    /// The writes of the object that its server knew to be complete.
    pub(super) known: CausalContext,
    /// The name of its write in the [progress](super::progress) of its server. 0.2.0 neither writes nor reads it.
    pub(super) ticket: Option<Dot>,
    /// Its actor has made no [compound write](super::compound_writes) of the object after this time.
    pub(super) compound: Time,
}

impl Head {
    fn encode(&self, time: Time) -> Bytes {
        let mut out = BytesMut::new();
        if self.written == time {
            out.put_u8(HEAD_OF_WRITE);
        } else {
            out.put_u8(HEAD_OF_MERGE);
            out.put_u64(self.written.0);
        }
        encode_varint(self.rows, &mut out);
        put_context(&self.known, &mut out);
        if let Some(Dot { actor, time }) = self.ticket {
            out.put_u64(actor.0);
            out.put_u64(time.0);
            encode_varint(self.written.0.saturating_sub(self.compound.0), &mut out);
        }
        out.freeze()
    }

    pub(super) fn read(row: &ObjectRow) -> Result<Self, StoreError> {
        let mut value = row.value.clone();
        let mut read = || {
            let written = match value.try_get_u8().ok()? {
                HEAD_OF_WRITE => row.time,
                HEAD_OF_MERGE => Time(value.try_get_u64().ok()?),
                _ => return None,
            };
            let rows = decode_varint(&mut value).ok()?;
            let known = take_context(&mut value)?;
            let ticket = value.try_get_u64().ok().zip(value.try_get_u64().ok());
            let ticket = ticket.map(|(actor, time)| Dot { actor: ActorId(actor), time: Time(time) });
            let compound = Time(written.0.saturating_sub(decode_varint(&mut value).unwrap_or(0)));
            Some(Self { written, rows, known, ticket, compound })
        };
        read().ok_or(StoreError::Damaged { what: "head of an object" })
    }
}

fn put_context(context: &CausalContext, out: &mut BytesMut) {
    encode_varint(context.entries().len() as u64, out);
    for (actor, time) in context.entries() {
        out.put_u64(actor.0);
        out.put_u64(time.0);
    }
}

fn take_context(from: &mut Bytes) -> Option<CausalContext> {
    let count = usize::try_from(decode_varint(from).ok()?).ok()?;
    if from.len() / 16 < count {
        return None;
    }
    Some((0..count).map(|_| Dot { actor: ActorId(from.get_u64()), time: Time(from.get_u64()) }).collect())
}

/// A sibling with the details of its row.
#[derive(Clone, Debug)]
pub(super) struct StoredSibling {
    pub(super) dot: Dot,
    place: Bytes,
    /// The content, without the value if that is in chunks.
    pub(super) content: Content,
    /// The context of its put, which covers all replaced siblings.
    pub(super) covered: CausalContext,
    pub(super) value_bytes: usize,
}

impl StoredSibling {
    pub(super) fn read(row: &ObjectRow) -> Result<Self, StoreError> {
        let read = || {
            let mut record = row.record.clone()?;
            let (RECORD, deleted) = (record.try_get_u8().ok()?, record.try_get_u8().ok()?) else { return None };
            let value_bytes = usize::try_from(decode_varint(&mut record).ok()?).ok()?;
            let covered = take_context(&mut record)?;
            let mut content = content_record::decode(record, deleted == 1)?;
            content.value = row.value.clone();
            content.unread_bytes = value_bytes.checked_sub(content.value.len())?;
            Some(Self { dot: row.dot(), place: row.place.clone(), content, covered, value_bytes })
        };
        read().ok_or(StoreError::Damaged { what: "value of an object" })
    }

    pub(super) fn is_chunked(&self) -> bool {
        self.value_bytes > VALUE_BYTES_MAX
    }

    /// Deletes this sibling and its chunks.
    pub(super) fn deletion(&self) -> impl Iterator<Item = Change> {
        let row = Slice::of(row_at(SIBLINGS, self.dot.actor, self.place.clone()));
        let chunks = self.is_chunked().then(|| chunk_rows(self.dot));
        [row].into_iter().chain(chunks).map(|rows| Change::Delete { rows, time: self.dot.time })
    }

    /// Adds the value from its chunks.
    pub(super) fn join_chunks(&mut self, chunks: Vec<Row>) -> Result<(), StoreError> {
        let mut value = BytesMut::with_capacity(self.value_bytes);
        for chunk in chunks {
            let chunk = ObjectRow::read(chunk)?;
            if chunk.dot() == self.dot {
                value.extend_from_slice(&chunk.value);
            }
        }
        if value.len() != self.value_bytes {
            return Err(INCOMPLETE_VALUE);
        }
        (self.content.value, self.content.unread_bytes) = (value.freeze(), 0);
        Ok(())
    }

    pub(super) fn cell(&self) -> Cell {
        let key = CellKey { path: Path::root(), element: Element::Sibling(self.dot.time) };
        Cell { key, dot: self.dot, payload: Payload::Content(Box::new(self.content.clone())) }
    }
}

/// The siblings among the rows, without those that another sibling has replaced. So a replaced value stays deleted even
/// if the database has lost its tombstone.
pub(super) fn siblings(rows: &[ObjectRow]) -> Result<Vec<StoredSibling>, StoreError> {
    let rows = rows.iter().filter(|row| row.section == SIBLINGS);
    let mut siblings: Vec<StoredSibling> = rows.map(StoredSibling::read).collect::<Result<_, _>>()?;
    let mut covered = CausalContext::new();
    siblings.iter().for_each(|sibling| covered.join(&sibling.covered));
    siblings.retain(|sibling| !covered.covers(sibling.dot));
    Ok(siblings)
}

/// The cell of a row of content, or of a head.
pub(super) fn cell(row: &ObjectRow) -> Result<Cell, StoreError> {
    if row.section == HEADS {
        let key = CellKey { path: Path::root(), element: Element::Presence };
        return Ok(Cell { key, dot: row.dot(), payload: Payload::Mark });
    }
    let damaged = || StoreError::Damaged { what: "cell of an object" };
    let (path, rest) = take_path(&row.place).ok_or_else(damaged)?;
    let (element, []) = take_element(rest).ok_or_else(damaged)? else { return Err(damaged()) };
    let mut key = CellKey { path, element };
    let mut value = row.value.clone();
    match value.try_get_u8() {
        Ok(PAYLOAD) => {}
        Ok(PAYLOAD_OF_CUT) => key = whole_key(key, &mut value).ok_or_else(damaged)?,
        _ => return Err(damaged()),
    }
    let payload = decode_payload(&key.element, value)?;
    Ok(Cell { key, dot: row.dot(), payload })
}

/// Restores the whole names, which are before the payload.
fn whole_key(key: CellKey, value: &mut Bytes) -> Option<CellKey> {
    let mut take = || {
        let length = usize::try_from(value.try_get_u32().ok()?).ok()?;
        (value.len() >= length).then(|| value.split_to(length))
    };
    let mut fields = key.path.fields().to_vec();
    for field in fields.iter_mut().filter(|field| field.name.len() > FIELD_BYTES_KEPT) {
        field.name = take()?;
    }
    let element = match key.element {
        Element::Member(member) if member.len() > NAME_BYTES_KEPT => Element::Member(take()?),
        element => element,
    };
    Some(CellKey { path: Path::from(fields), element })
}

/// The state of the object before a write.
pub(super) struct Surroundings<'a> {
    pub(super) siblings: &'a [StoredSibling],
    /// Whether reads and writes have quorums. Then an acknowledged value that is not among them is gone for good.
    pub(super) has_all_siblings: bool,
    /// The row of this server's last value, if the row can have no other value.
    pub(super) own_place: Option<Place>,
    /// The writes that are known to be complete.
    pub(super) known: &'a CausalContext,
    /// The ticket of the write, if it has a head.
    pub(super) ticket: Option<Dot>,
    /// See [`Head::compound`].
    pub(super) compound: Time,
    /// The latest time that a write of another actor can have.
    pub(super) latest: Time,
}

/// The changes of an object's partition for a delta.
#[derive(Debug, Default)]
pub(super) struct ObjectChanges {
    /// Chunks of a value, which are written first. They are invisible without the sibling.
    pub(super) before: Vec<Vec<Change>>,
    /// All other changes, which are applied together.
    pub(super) changes: Vec<Change>,
    /// The deletion of chunks that readers may still need.
    pub(super) later: Vec<Change>,
    /// The row of the new value, if there is one.
    pub(super) own_place: Option<Place>,
}

/// Limits the time of a floor. It must not cover the request's own cells, nor future writes.
fn bounded(time: Time, actor: ActorId, dot: Dot, latest: Time) -> Time {
    time.min(if actor == dot.actor { dot.time.previous() } else { latest })
}

/// Limits the context of a floor.
fn bounded_context(context: &CausalContext, dot: Dot, latest: Time) -> CausalContext {
    let entries = context.entries().iter();
    entries.map(|&(actor, time)| Dot { actor, time: bounded(time, actor, dot, latest) }).collect()
}

pub(super) fn object_changes(delta: &Delta, around: &Surroundings<'_>) -> ObjectChanges {
    let dot = delta.dot;
    let mut written = ObjectChanges { changes: Vec::with_capacity(delta.puts.len()), ..ObjectChanges::default() };
    let floors: Vec<Floor> = delta
        .floors
        .iter()
        .map(|floor| Floor { context: bounded_context(&floor.context, dot, around.latest), ..floor.clone() })
        .collect();
    let mut covered = CausalContext::new();
    for floor in floors.iter().filter(|floor| floor.target == FloorTarget::Siblings) {
        covered.join(&floor.context);
    }
    for cell in &delta.puts {
        match (&cell.key.element, &cell.payload) {
            (Element::Sibling(_), Payload::Content(content)) => {
                put_sibling(cell.dot, content, &covered, delta, around, &mut written);
            }
            _ if cell.key.is_root_presence() => written.changes.push(put_head(cell.dot, delta, around)),
            _ => {
                let put = put_cell(cell);
                written.changes.extend(milestones::spacers(&put));
                written.changes.push(put);
            }
        }
    }
    // If the request itself writes chunks, an earlier failed write by this actor may have left chunks too.
    let puts_chunks = |cell: &Cell| matches!(&cell.payload, Payload::Content(content) if is_chunked(content));
    let chunked = around.siblings.iter().filter(|sibling| sibling.is_chunked()).map(|sibling| sibling.dot.actor);
    let chunk_writers: BTreeSet<ActorId> =
        chunked.chain(delta.puts.iter().any(puts_chunks).then_some(dot.actor)).collect_tree();
    let mut replaced = replaced_by_large(around.siblings);
    let dots = covered.entries().iter().map(|&(actor, time)| Dot { actor, time });
    replaced.join(&dots.filter(|dot| chunk_writers.contains(&dot.actor)).collect());
    // Without a new large value, a reader that must begin again needs no chunks.
    match delta.puts.iter().any(|cell| cell.dot == dot && puts_chunks(cell)) {
        true => written.later = delete_chunks(&replaced),
        false => written.changes.extend(delete_chunks(&replaced)),
    }
    for floor in &floors {
        for &(actor, time) in floor.context.entries() {
            let changes = &mut written.changes;
            let mut delete = |rows| changes.push(Change::Delete { rows, time });
            match &floor.target {
                FloorTarget::Siblings => delete(section_of(SIBLINGS, actor)),
                FloorTarget::Subtree(path) if path.fields().is_empty() => {
                    delete(Slice::of(row_at(HEADS, actor, Bytes::from_static(HEAD))));
                    delete(section_of(CONTENT, actor));
                }
                FloorTarget::Subtree(path) => {
                    let rows = rows_within(actor, spell_path(path, &mut Vec::new()));
                    changes.extend(milestones::delete_rows(rows, time));
                }
                FloorTarget::Element(CellKey { element: Element::Sibling(of), .. }) => {
                    // If the sibling was not read, it does not exist.
                    let ended = Dot { actor, time: *of };
                    if let Some(sibling) = around.siblings.iter().find(|sibling| sibling.dot == ended && *of <= time) {
                        delete(Slice::of(row_at(SIBLINGS, actor, sibling.place.clone())));
                        if sibling.is_chunked() {
                            delete(chunk_rows(ended));
                        }
                    }
                }
                FloorTarget::Element(key) if key.is_root_presence() => {
                    delete(Slice::of(row_at(HEADS, actor, Bytes::from_static(HEAD))));
                }
                FloorTarget::Element(key) => {
                    let (place, whole) = spell(key);
                    let may_have_spacers = whole.iter().map(Bytes::len).sum::<usize>() > milestones::SPACING_BYTES / 2;
                    if may_have_spacers && matches!(key.element, Element::Member(_)) {
                        changes.extend(milestones::delete_rows(rows_within(actor, place.into()), time));
                    } else {
                        changes.push(milestones::delete_row(row_at(CONTENT, actor, place), time));
                    }
                }
            }
        }
    }
    written
}

/// What the large values among some siblings have replaced. Its chunks may still be there.
pub(super) fn replaced_by_large(siblings: &[StoredSibling]) -> CausalContext {
    let mut replaced = CausalContext::new();
    siblings.iter().filter(|sibling| sibling.is_chunked()).for_each(|sibling| replaced.join(&sibling.covered));
    replaced
}

/// Deletes the chunks of all values that a context covers.
pub(super) fn delete_chunks(context: &CausalContext) -> Vec<Change> {
    context.entries().iter().map(|&(actor, time)| Change::Delete { rows: section_of(CHUNKS, actor), time }).collect()
}

fn put_cell(cell: &Cell) -> Change {
    let (place, whole) = spell(&cell.key);
    let mut value = Vec::with_capacity(1 + payload_bytes(&cell.payload));
    value.put_u8(if whole.is_empty() { PAYLOAD } else { PAYLOAD_OF_CUT });
    for name in &whole {
        value.put_u32(u32::try_from(name.len()).unwrap_or(u32::MAX));
        value.put_slice(name);
    }
    encode_payload(&cell.payload, &mut value);
    put(row_at(CONTENT, cell.dot.actor, place), [Some(value.into()), None], cell.dot.time)
}

fn put_head(dot: Dot, delta: &Delta, around: &Surroundings<'_>) -> Change {
    let Surroundings { known, ticket, compound, .. } = *around;
    let is_counted = |cell: &&Cell| {
        cell.dot == dot && !cell.key.is_root_presence() && !matches!(cell.key.element, Element::Sibling(_))
    };
    let rows = delta.puts.iter().filter(is_counted).count() as u64;
    // The head's own time is later than any earlier time of its actor.
    let others = known.entries().iter().filter(|(actor, _)| *actor != dot.actor);
    let known = if known.entries().len() > PAIRS_MAX {
        CausalContext::new()
    } else {
        others.map(|&(actor, time)| Dot { actor, time }).collect()
    };
    let written = if dot == delta.dot { dot.time } else { delta.dot.time };
    let head = Head { written, rows, known, ticket, compound }.encode(dot.time);
    put(row_at(HEADS, dot.actor, Bytes::from_static(HEAD)), [Some(head), None], dot.time)
}

fn put(row: RowKey, columns: [Option<Bytes>; 2], time: Time) -> Change {
    Change::Put { row, columns, time }
}

/// Writes a sibling. A large value is written in chunks.
fn put_sibling(
    dot: Dot,
    content: &Content,
    covered: &CausalContext,
    delta: &Delta,
    around: &Surroundings<'_>,
    written: &mut ObjectChanges,
) {
    if around.siblings.iter().any(|sibling| sibling.dot == dot) {
        // The sibling exists already.
        return;
    }
    // The sibling gets a new row, or the row of this server's last value if that is replaced now or is gone.
    let mut place = Bytes::copy_from_slice(&dot.time.0.to_be_bytes());
    if dot == delta.dot {
        let is_there = |last: &Dot| around.siblings.iter().any(|sibling| sibling.dot == *last);
        let is_free = |last: &Dot| if is_there(last) { covered.covers(*last) } else { around.has_all_siblings };
        if let Some((last_place, _)) =
            around.own_place.as_ref().filter(|(_, last)| last.actor == dot.actor && is_free(last))
        {
            place = last_place.clone();
        }
        written.own_place = Some((place.clone(), dot));
    }
    let is_chunked = is_chunked(content);
    let mut record = BytesMut::new();
    record.put_u8(RECORD);
    record.put_u8(content.deleted.into());
    encode_varint(content.value.len() as u64, &mut record);
    let none = CausalContext::new();
    put_context(if dot == delta.dot { covered } else { &none }, &mut record);
    content_record::encode(&Content { value: Bytes::new(), ..content.clone() }, &mut record);
    let value = if is_chunked { Bytes::new() } else { content.value.clone() };
    written.changes.push(put(row_at(SIBLINGS, dot.actor, place), [Some(value), Some(record.freeze())], dot.time));
    if is_chunked {
        let mut groups = chunks(dot, &content.value);
        // A single group of chunks can be written together with the sibling.
        if groups.len() == 1 {
            written.changes.extend(groups.remove(0));
        }
        written.before.extend(groups);
    }
}

fn is_chunked(content: &Content) -> bool {
    content.value.len() > VALUE_BYTES_MAX
}

fn chunks(dot: Dot, value: &Bytes) -> Vec<Vec<Change>> {
    let chunk = |number: usize| {
        let bytes = value.slice(number * CHUNK_BYTES..value.len().min((number + 1) * CHUNK_BYTES));
        let number = u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
        let place = [&dot.time.0.to_be_bytes()[..], &number].concat();
        put(row_at(CHUNKS, dot.actor, place.into()), [Some(bytes), None], dot.time)
    };
    let all: Vec<Change> = (0..value.len().div_ceil(CHUNK_BYTES)).map(chunk).collect();
    all.chunks(CHUNKS_TOGETHER).map(<[Change]>::to_vec).collect()
}

/// Some chunks of a value are missing. The value may have been replaced since its row was read.
pub(super) const INCOMPLETE_VALUE: StoreError = StoreError::Damaged { what: "large value" };

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::domain::cell::FieldKind;

    const DOT: Dot = Dot { actor: ActorId(u64::MAX), time: Time(9) };

    /// Names with the same beginning, of lengths around the limit.
    fn name(kept: usize) -> impl Strategy<Value = Bytes> {
        let length = prop_oneof![0..3_usize, kept - 1..kept + 3, Just(kept * 2)];
        (length, vec(prop_oneof![Just(0), Just(1), Just(0xff), any::<u8>()], 0..3)).prop_map(
            |(length, end): (usize, Vec<u8>)| {
                let beginning = vec![b'x'; length.saturating_sub(end.len())];
                [beginning, end].concat().into()
            },
        )
    }

    fn key() -> impl Strategy<Value = CellKey> {
        let kind = prop_oneof![Just(FieldKind::Map), Just(FieldKind::Set)];
        let field = (name(FIELD_BYTES_KEPT), kind).prop_map(|(name, kind)| FieldName { name, kind });
        let element =
            prop_oneof![Just(Element::Presence), Just(Element::Flag), name(NAME_BYTES_KEPT).prop_map(Element::Member)];
        (vec(field, 0..3), element).prop_map(|(fields, element)| CellKey { path: Path::from(fields), element })
    }

    fn stored(change: Change) -> ObjectRow {
        let Change::Put { row, columns, time } = change else { panic!("{change:?}") };
        let columns = columns.map(|value| value.map(|value| Column { value, time }));
        ObjectRow::read(Row { key: row, columns }).unwrap()
    }

    proptest! {
        #[test]
        fn a_cell_is_read_as_it_was_written(key in key()) {
            let written = Cell { key, dot: DOT, payload: Payload::Mark };
            prop_assert_eq!(cell(&stored(put_cell(&written))).unwrap(), written);
        }

        #[test]
        fn rows_are_in_the_order_of_their_cells_but_for_names_that_were_cut(mut keys in vec(key(), 1..20)) {
            keys.sort();
            let mut places: Vec<Bytes> = keys.iter().map(|key| spell(key).0).collect();
            prop_assert!(places.iter().map(group).is_sorted(), "{keys:?}");
            places.sort();
            prop_assert!(places.iter().map(group).is_sorted(), "{places:?}");
            for place in &places {
                prop_assert!(group(place) <= place);
            }
        }

        #[test]
        fn a_slice_of_content_has_what_lies_within_the_path(keys in vec(key(), 1..20), of in any::<prop::sample::Index>()) {
            let path = &of.get(&keys).path;
            let rows = content_rows(DOT.actor, path);
            for key in &keys {
                let row = row_at(CONTENT, DOT.actor, spell(key).0);
                prop_assert_eq!(rows.contains(&row), key.path.is_within(path), "{:?} in {:?}", key, path);
            }
            let from = of.get(&keys);
            let prefix = content_of(DOT.actor).prefix;
            let rows = Slice { prefix, ..content_between(path, Some(&first_place(from)), None) };
            for key in keys.iter().filter(|key| key.path.is_within(path) && *key >= from) {
                prop_assert!(rows.contains(&row_at(CONTENT, DOT.actor, spell(key).0)), "{:?} behind {:?}", key, from);
            }
        }
    }

    #[test]
    fn a_put_takes_the_row_of_the_own_value_that_it_replaces() {
        let dot = |time| Dot { time: Time(time), ..DOT };
        let sibling = |time| StoredSibling {
            dot: dot(time),
            place: "old".into(),
            content: Content::default(),
            covered: CausalContext::new(),
            value_bytes: 0,
        };
        let put = |covered: u64, siblings: &[StoredSibling], own_place| {
            let key = CellKey { path: Path::root(), element: Element::Sibling(Time(9)) };
            let cell = Cell { key, dot: dot(9), payload: Payload::Content(Box::default()) };
            let context = [dot(covered)].into_iter().collect();
            let floors = vec![Floor { target: FloorTarget::Siblings, context }];
            let around = Surroundings {
                siblings,
                has_all_siblings: false,
                own_place,
                known: &CausalContext::new(),
                ticket: None,
                compound: Time(9),
                latest: Time(9),
            };
            object_changes(&Delta { dot: dot(9), puts: vec![cell], floors }, &around).own_place.unwrap().0
        };
        let own = |time| Some(("old".into(), dot(time)));
        assert_eq!(put(5, &[sibling(5)], own(5)), "old");
        let new = 9_u64.to_be_bytes();
        // The row may have another value than the one that was read, or that value stays.
        assert_eq!(put(5, &[sibling(5)], None), new[..]);
        assert_eq!(put(5, &[], own(5)), new[..]);
        assert_eq!(put(4, &[sibling(5)], own(5)), new[..]);
    }

    #[test]
    fn a_merge_of_large_siblings_writes_the_chunks_of_each() {
        let value = Bytes::from(vec![0; (CHUNKS_TOGETHER + 1) * CHUNK_BYTES]);
        let sibling = |time| Cell {
            key: CellKey { path: Path::root(), element: Element::Sibling(time) },
            dot: Dot { time, ..DOT },
            payload: Payload::Content(Box::new(Content { value: value.clone(), ..Content::default() })),
        };
        let delta = Delta::merging(DOT, vec![sibling(Time(1)), sibling(Time(2))], Vec::new());
        let around = Surroundings {
            siblings: &[],
            has_all_siblings: true,
            own_place: None,
            known: &CausalContext::new(),
            ticket: None,
            compound: Time(9),
            latest: Time(9),
        };
        assert_eq!(object_changes(&delta, &around).before.concat().len(), 2 * (CHUNKS_TOGETHER + 1));
    }

    #[test]
    fn a_head_says_when_it_was_merged() {
        let known: CausalContext = [Dot { actor: ActorId(3), time: Time(4) }].into_iter().collect();
        for (written, ticket) in [(Time(9), None), (Time(9), Some(DOT)), (Time(1 << 60), Some(DOT))] {
            let head = Head {
                written,
                rows: 300,
                known: known.clone(),
                ticket,
                compound: if ticket.is_some() { Time(5) } else { written },
            };
            let row = stored(put(row_at(HEADS, DOT.actor, HEAD.into()), [Some(head.encode(DOT.time)), None], DOT.time));
            assert_eq!(Head::read(&row).unwrap(), head);
        }
    }
}
