//! Turns a delta of an object into the rows that it changes.

use std::collections::BTreeSet;
use std::mem;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use super::floors;
use super::header::{Header, ObjectRows, SiblingEntry, Summary};
use super::read::{self, StoredObject};
use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::index::IndexEntry;
use crate::domain::key::ObjectName;
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::row_key::{self, CellKeys, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::batch::Batch;
use crate::store::embedded::tree::changes::ROWS_ONE_BY_ONE_MAX;
use crate::store::embedded::tree::view::{Range, View};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// Turns a delta into changed rows of one object.
pub(crate) struct ObjectChange<'a> {
    batch: &'a mut Batch,
    limits: RowLimits,
    object: &'a ObjectName,
    /// The dot of the delta. It is the id of new rows, since no other delta has it.
    dot: Dot,
    name: RowKey,
    header: Header,
    /// The header's row before the change.
    stored: Option<Bytes>,
    /// Index entries of the values that are removed.
    ended: BTreeSet<IndexEntry>,
    /// Index entries of the values that are added.
    begun: BTreeSet<IndexEntry>,
    /// The latest last-modified time of the values that are removed.
    ended_modified: Option<Duration>,
}

/// Shortens the contexts in a delta. Only actors that have written the object stay in them. There is one writer, so the
/// store has no cells of other actors, and will not get any. Contexts from clients may be very large, and a delta may
/// repeat them for very many floors. After this step, the cost of the delta does not depend on their size. Floors with
/// empty contexts are removed.
pub(crate) fn cut_contexts(delta: &mut Delta, header: Option<&Header>) {
    // Nearly all contexts are short. Most of the long ones equal the previous one.
    let is_long = |context: &CausalContext| context.entries().len() > 1;
    if !delta.floors.iter().any(|floor| is_long(&floor.context)) {
        return;
    }
    let actors = header.map(Header::all_actors).unwrap_or_default();
    let (mut whole, mut cut) = (CausalContext::new(), CausalContext::new());
    for floor in delta.floors.iter_mut().filter(|floor| is_long(&floor.context)) {
        if floor.context != whole {
            let dot = |&actor: &ActorId| Some(Dot { actor, time: floor.context.time_of(actor)? });
            cut = actors.iter().filter_map(dot).collect();
            whole = mem::replace(&mut floor.context, cut.clone());
        } else {
            floor.context = cut.clone();
        }
    }
    delta.floors.retain(|floor| !floor.context.is_empty());
}

/// If the names of fields in all rows together take more bytes than this, the rows are written in bulk.
const NAMES_BYTES_MAX: usize = 64 * 1024;

/// Inserting a packed row copies all the others, so an object that grows large must be spread before the delta ends.
const CELLS_PER_SIZE_CHECK: usize = 16;

/// Whether a delta has very many rows, or very long ones because of the fields around them.
fn is_many(delta: &Delta) -> bool {
    let of_floors = delta.floors.iter().filter_map(|floor| match &floor.target {
        FloorTarget::Subtree(path) | FloorTarget::Element(CellKey { path, .. }) => Some(path),
        FloorTarget::Siblings => None,
    });
    delta.puts.len() + delta.floors.len() > ROWS_ONE_BY_ONE_MAX
        || has_long_names(delta.puts.iter().map(|cell| &cell.key.path))
        || has_long_names(of_floors)
}

fn has_long_names<'a>(paths: impl Iterator<Item = &'a Path>) -> bool {
    paths.flat_map(Path::fields).try_fold(NAMES_BYTES_MAX, |left, field| left.checked_sub(field.name.len())).is_none()
}

impl<'a> ObjectChange<'a> {
    /// Begins to change an object. The caller may have read it already.
    ///
    /// # Errors
    /// When it cannot be read.
    #[inline]
    pub(crate) fn begin(
        batch: &'a mut Batch,
        limits: RowLimits,
        object: &'a ObjectName,
        found: Option<Box<StoredObject>>,
        dot: Dot,
    ) -> Result<Self, StoreError> {
        let found = match found {
            Some(found) => found,
            None => StoredObject::find(batch, object)?,
        };
        let StoredObject { name, row: stored, header } = *found;
        let header = header.unwrap_or_else(|| Header::new(RowId::of(dot)));
        let (ended, begun) = (BTreeSet::new(), BTreeSet::new());
        Ok(Self { batch, limits, object, dot, name, header, stored, ended, begun, ended_modified: None })
    }

    /// Adds the changed rows to the batch.
    ///
    /// # Errors
    /// When a necessary row cannot be read. The batch must not be used then.
    pub(crate) fn apply(mut self, delta: &Delta) -> Result<(), StoreError> {
        // A packed object writes no rows of its own, so its delta is examined only if the object becomes spread.
        let mut unexamined = Some(delta);
        let mut prepare_batch = |change: &mut Self| {
            if unexamined.take_if(|_| change.header.packed.is_none()).is_some_and(is_many) {
                change.batch.expect_many();
            }
        };
        prepare_batch(&mut self);
        if self.header.packed.is_none() {
            self.batch.view().attribute_waste_to(&self.name.row);
        }
        for floor in &delta.floors {
            self.raise(floor)?;
        }
        if self.header.is_empty() {
            // The object has no content left. So it is packed again.
            self.header.packed.get_or_insert_default();
        }
        let mut keys = CellKeys::default();
        for cells in delta.puts.chunks(CELLS_PER_SIZE_CHECK) {
            for cell in cells {
                prepare_batch(&mut self);
                self.put(cell, &mut keys)?;
            }
            self.spread_when_large()?;
        }
        self.write_index()?;
        self.spread_when_large()?;
        let header = (!self.header.is_empty()).then(|| self.header.encode(&self.name));
        if let (Some(before), Some(after)) = (&self.stored, &header) {
            self.batch.view().garbage().note_replaced(before.len(), after.len());
        }
        if self.stored != header {
            self.batch.finish(self.name.row, header);
        }
        Ok(())
    }

    /// The view for reads of the object's own rows.
    fn view(&self) -> ObjectRows<'_> {
        self.header.rows(self.batch)
    }

    /// Puts a packed row, and returns the room for its value. `None` if the object is spread, as it is for a large value.
    #[inline(always)]
    fn put_packed(&mut self, key: &[u8], value_bytes: usize) -> Result<Option<&mut [u8]>, StoreError> {
        if value_bytes > self.limits.packed_size_bytes_max {
            self.spread()?;
        }
        let Some(packed) = &mut self.header.packed else { return Ok(None) };
        packed.put(key, value_bytes).map(Some)
    }

    fn delete_row(&mut self, key: &[u8]) -> Result<(), StoreError> {
        match &mut self.header.packed {
            Some(packed) => packed.delete(key)?,
            None => self.batch.delete(Bytes::copy_from_slice(key)),
        }
        Ok(())
    }

    /// Puts the row of a data type's cell. Nobody may read it before it is written.
    #[inline]
    fn put_cell<'c>(&mut self, data_type: RowId, cell: &'c Cell, keys: &mut CellKeys<'c>) -> Result<(), StoreError> {
        // A row goes into the packed rows without memory of its own.
        if self.header.packed.is_some()
            && let key = keys.whole(data_type, &cell.key, cell.dot.actor)
            && !row_key::is_cut(key)
            && let Some(room) = self.put_packed(key, row_value::cell_bytes(cell))?
        {
            row_value::write_cell(room, cell);
            return Ok(());
        }
        let row = row_key::cell(data_type, &cell.key, cell.dot.actor);
        let value = row_value::encode_cell(Some(&row), cell);
        match self.put_packed(&row.row, value.len())? {
            Some(room) => room.copy_from_slice(&value),
            None => self.batch.write_unread(row.row, Some(value))?,
        }
        Ok(())
    }

    /// Deletes the row of a cell. It may be deleted more than once.
    fn delete_cell(&mut self, key: Bytes) -> Result<(), StoreError> {
        match &mut self.header.packed {
            Some(packed) => packed.delete(&key)?,
            None => self.batch.write_unread(key, None)?,
        }
        Ok(())
    }

    /// Makes a packed object spread if it has become too large.
    #[inline]
    fn spread_when_large(&mut self) -> Result<(), StoreError> {
        let Some(packed) = &self.header.packed else { return Ok(()) };
        if packed.count()? > self.limits.packed_cells_max || packed.encoded().len() > self.limits.packed_size_bytes_max
        {
            self.spread()?;
        }
        Ok(())
    }

    /// Gives each packed row a row in the store.
    fn spread(&mut self) -> Result<(), StoreError> {
        let Some(packed) = self.header.packed.take() else { return Ok(()) };
        packed.scan(&Range::all(), |table| self.header.id_in(table), &mut |key, value| {
            self.batch.put(key, value);
            Ok(ControlFlow::Continue(()))
        })
    }

    fn put<'c>(&mut self, cell: &'c Cell, keys: &mut CellKeys<'c>) -> Result<(), StoreError> {
        // The cells of this request are later than all stored cells of its actor. But cells of other actors may arrive
        // late, or again.
        if cell.dot != self.dot && self.is_overtaken(cell)? {
            return Ok(());
        }
        if let Element::Sibling(_) = cell.key.element {
            return self.put_sibling(cell);
        }
        let data_type = *self.header.data_type.get_or_insert(RowId::of(self.dot));
        if cell.key.is_root_presence() {
            self.header.see(cell.dot);
            return Ok(());
        }
        if self.header.actors.iter().all(|(actor, _)| *actor != cell.dot.actor) {
            self.header.actors.push((cell.dot.actor, None));
        }
        self.put_cell(data_type, cell, keys)
    }

    /// Whether the object already has the cell or a later one of its actor, or has a floor that covers it.
    #[inline(never)]
    fn is_overtaken(&self, cell: &Cell) -> Result<bool, StoreError> {
        let Cell { key, dot, .. } = cell;
        if let Element::Sibling(_) = key.element {
            return Ok(self.header.siblings.iter().any(|sibling| sibling.dot == *dot));
        }
        let Some(data_type) = self.header.data_type else { return Ok(false) };
        if key.is_root_presence() {
            return Ok(self.header.presence().any(|stored| stored.actor == dot.actor && stored.time >= dot.time));
        }
        let row = row_key::cell(data_type, key, dot.actor);
        if row_value::time_at(&self.view(), &row)?.is_some_and(|stored| stored >= dot.time) {
            return Ok(true);
        }
        let floors = floors::floors_above(&self.view(), &self.header, data_type, &key.path)?;
        Ok(floors.iter().any(|floor| floor.covers(key, *dot)))
    }

    #[inline(never)]
    fn put_sibling(&mut self, cell: &Cell) -> Result<(), StoreError> {
        let siblings = &mut self.header.siblings;
        siblings.retain(|sibling| sibling.dot != cell.dot);
        let mut taken: Vec<u32> = siblings.iter().map(|sibling| sibling.slot).collect();
        taken.dyn_sort();
        // The slot is the first free number.
        let slot = (0..).zip(&taken).take_while(|(slot, taken)| slot == *taken).count() as u32;
        let Payload::Content(content) = &cell.payload else { return Ok(()) };
        let mut indexed = false;
        for entry in content.index_entries() {
            indexed = true;
            self.begun.insert(entry);
        }
        siblings.push(SiblingEntry {
            dot: cell.dot,
            slot,
            deleted: content.deleted,
            indexed,
            summary: Summary::of(content),
        });
        let key = row_key::sibling(self.header.id, slot);
        match self.put_packed(&key, row_value::cell_bytes(cell))? {
            Some(room) => row_value::write_cell(room, cell),
            None => self.batch.put(Bytes::copy_from_slice(&key), row_value::encode_cell(None, cell)),
        }
        Ok(())
    }

    /// Removes the cells that a floor covers.
    #[inline(never)]
    fn raise(&mut self, floor: &Floor) -> Result<(), StoreError> {
        match &floor.target {
            FloorTarget::Siblings => self.end_siblings(|dot| floor.context.covers(dot)),
            FloorTarget::Element(CellKey { element: Element::Sibling(time), .. }) => {
                self.end_siblings(|dot| dot.time == *time && floor.context.covers(dot))
            }
            FloorTarget::Element(key) => self.end_element(key, &floor.context),
            FloorTarget::Subtree(path) => self.end_subtree(path, &floor.context),
        }
    }

    /// Removes siblings.
    fn end_siblings(&mut self, ended: impl Fn(Dot) -> bool) -> Result<(), StoreError> {
        let gone: Vec<SiblingEntry> = self.header.siblings.extract_if(.., |sibling| ended(sibling.dot)).collect();
        self.ended_modified = self.ended_modified.max(latest_modified(&gone));
        for sibling in gone {
            if sibling.indexed {
                let content = read::plain_value(&self.view(), self.header.id, &sibling)?;
                self.ended.extend(content.index_entries());
            }
            self.delete_row(&row_key::sibling(self.header.id, sibling.slot))?;
        }
        Ok(())
    }

    /// Updates the index entries of the object to those of its current values. Several values may have the same entry.
    ///
    /// Entries have the time of the latest value, so that a query need not ask the headers of young objects for their
    /// ages. An entry that stays is written again if that time goes back, or on to another minute.
    fn write_index(&mut self) -> Result<(), StoreError> {
        let modified = latest_modified(&self.header.siblings);
        let goes_back = modified < self.ended_modified;
        if goes_back {
            for sibling in self.header.siblings.iter().filter(|sibling| sibling.indexed) {
                let content = read::plain_value(&self.view(), self.header.id, sibling)?;
                self.begun.extend(content.index_entries());
            }
        }
        if self.begun.is_empty() && self.ended.is_empty() {
            return Ok(());
        }
        let minute = |time: Option<Duration>| time.map(|time| time.as_secs() / 60);
        let is_outdated = goes_back || minute(modified) != minute(self.ended_modified);
        let begun = mem::take(&mut self.begun);
        let mut ended = mem::take(&mut self.ended);
        for entry in begun.iter().filter(|entry| is_outdated || !ended.contains(entry)) {
            let row = row_key::posting(self.object, &entry.index, &entry.term);
            let value = row_value::encode_posting(&row, modified);
            self.batch.put(row.row, value);
        }
        ended.retain(|entry| !begun.contains(entry));
        if ended.is_empty() {
            return Ok(());
        }
        for sibling in self.header.siblings.iter().filter(|sibling| sibling.indexed) {
            let content = read::plain_value(&self.view(), self.header.id, sibling)?;
            content.index_entries().for_each(|entry| {
                ended.remove(&entry);
            });
        }
        for entry in ended {
            self.batch.delete(row_key::posting(self.object, &entry.index, &entry.term).row);
        }
        Ok(())
    }

    /// Removes the cells of an element that the context covers.
    fn end_element(&mut self, key: &CellKey, context: &CausalContext) -> Result<(), StoreError> {
        let Some(data_type) = self.header.data_type else { return Ok(()) };
        for at in 0..self.header.actors.len() {
            let (actor, _) = self.header.actors[at];
            if context.time_of(actor).is_none() {
                continue;
            }
            let row = row_key::cell(data_type, key, actor);
            if row_value::time_at(&self.view(), &row)?.is_some_and(|time| context.covers(Dot { actor, time })) {
                self.delete_cell(row.row)?;
            }
        }
        Ok(())
    }

    /// Removes the cells at and under a path that the context covers. If there are few rows, this deletes them at once.
    /// Otherwise it leaves a floor. If the whole data type is removed, no floor is needed, since the header no longer
    /// refers to its rows.
    fn end_subtree(&mut self, path: &Path, context: &CausalContext) -> Result<(), StoreError> {
        let Some(data_type) = self.header.data_type else { return Ok(()) };
        let is_root = path.fields().is_empty();
        if is_root {
            for (actor, presence) in &mut self.header.actors {
                *presence = presence.filter(|&time| !context.covers(Dot { actor: *actor, time }));
            }
        }
        let ends_all = is_root && self.header.presence().next().is_none();
        match self.rows_ended(data_type, path, (!ends_all).then_some(context))? {
            Some(rows) => rows.into_iter().try_for_each(|row| self.delete_cell(row))?,
            None => {
                let raised = ends_all || self.put_floors(data_type, path, context)?;
                if raised {
                    self.queue_sweep(data_type, path);
                }
            }
        }
        if ends_all {
            self.header.data_type = None;
            self.header.floors = 0;
            self.header.actors.clear();
        }
        Ok(())
    }

    /// The rows at and under a path that a context covers, or without a context all rows there. `None` if there are too
    /// many rows to read.
    fn rows_ended(
        &self,
        data_type: RowId,
        path: &Path,
        context: Option<&CausalContext>,
    ) -> Result<Option<Vec<Bytes>>, StoreError> {
        // The rows of a packed object are in memory.
        let rows_max = if self.header.packed.is_some() { usize::MAX } else { self.limits.rows_ended_at_once_max };
        let mut seen = 0;
        let mut ended = Vec::new();
        let prefix = row_key::subtree(data_type, path);
        self.view().scan(Range::prefix(row_key::scan_prefix(&prefix)), &mut |row, value| {
            seen += 1;
            if seen > rows_max {
                return Ok(ControlFlow::Break(()));
            }
            if match context {
                None => true,
                Some(context) => floors::ends(path, context, &row, value)?,
            } {
                ended.push(row);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((seen <= rows_max).then_some(ended))
    }

    /// Raises the floors at a path, for all actors that have cells. Returns whether any floor has changed.
    fn put_floors(&mut self, data_type: RowId, path: &Path, context: &CausalContext) -> Result<bool, StoreError> {
        let mut raised = false;
        for &(actor, _) in &self.header.actors {
            let Some(time) = context.time_of(actor) else { continue };
            let row = row_key::floor(data_type, path, actor);
            let stored = row_value::time_at(self.batch, &row)?;
            if stored.is_some_and(|stored| stored >= time) {
                continue;
            }
            if stored.is_none() {
                self.header.floors += 1;
            }
            raised = true;
            let value = row_value::encode_time(&row, time);
            self.batch.put(row.row, value);
        }
        Ok(raised)
    }

    /// Queues a sweep of a path. The row in the queue has the key of the object's header, since the header counts the
    /// floors.
    fn queue_sweep(&mut self, data_type: RowId, path: &Path) {
        let row = row_key::queue(data_type, path);
        let value = row_value::encode_queue(&row, &self.name);
        self.batch.queue(row.row, value);
    }
}

/// The latest last-modified time that a header tells of these values.
fn latest_modified(siblings: &[SiblingEntry]) -> Option<Duration> {
    siblings.iter().filter_map(|sibling| sibling.summary).map(Summary::modified).max()
}
