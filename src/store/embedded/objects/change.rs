//! Turns a delta of an object into the rows that it changes.

use std::collections::BTreeSet;
use std::mem;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use super::floors;
use super::header::{Body, Header, SiblingEntry, Summary};
use super::packed::Packed;
use super::read::{self, StoredObject};
use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::index::IndexEntry;
use crate::domain::key::ObjectName;
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::row_key::{self, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::batch::Batch;
use crate::store::embedded::tree::changes::ROWS_ONE_BY_ONE_MAX;
use crate::store::embedded::tree::view::{Range, View};
use crate::store::encoding::cell_tree::{Actors, CellTree, Edit, EditedCells, TreeSize};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// The state of an object while a delta is applied to it.
struct ObjectChange<'a> {
    batch: &'a mut Batch,
    limits: RowLimits,
    object: &'a ObjectName,
    /// The dot of the delta. It is the id of new rows, since no other delta has it.
    dot: Dot,
    name: &'a RowKey,
    header: &'a mut Header,
    /// Few objects have index entries, and even empty sets take time to drop.
    indexed: Option<Box<IndexChanges>>,
    /// The latest last-modified time of the values that are removed.
    ended_modified: Option<Duration>,
}

#[derive(Default)]
struct IndexChanges {
    /// Index entries of the values that are removed.
    ended: BTreeSet<IndexEntry>,
    /// Index entries of the values that are added.
    begun: BTreeSet<IndexEntry>,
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

/// Adds the rows that a delta changes to the batch.
///
/// # Errors
/// When a necessary row cannot be read. The batch must not be used then.
pub(crate) fn apply(
    batch: &mut Batch,
    limits: RowLimits,
    object: &ObjectName,
    mut found: Box<StoredObject>,
    delta: &Delta,
) -> Result<(), StoreError> {
    let StoredObject { name, row: before, header } = &mut *found;
    let header = header.get_or_insert_with(|| Header::new(RowId::of(delta.dot)));
    ObjectChange { batch, limits, object, dot: delta.dot, name, header, indexed: None, ended_modified: None }
        .apply(delta)?;
    let after = (!header.is_empty()).then(|| header.encode(name));
    if let (Some(before), Some(after)) = (&before, &after) {
        batch.view().garbage().note_replaced(before.len(), after.len());
    }
    if *before != after {
        batch.finish(found.name.row, after);
    }
    Ok(())
}

impl ObjectChange<'_> {
    /// Changes the decoded header, and adds all other changed rows to the batch.
    fn apply(&mut self, delta: &Delta) -> Result<(), StoreError> {
        if let Body::PackedV4(_) = self.header.body {
            self.header.upgrade()?;
        }
        if self.header.is_spread() {
            if !delta.floors.is_empty() {
                self.batch.view().attribute_waste_to(&self.name.row);
                // An update that replaces a field deletes the old rows itself, so that no sweep can fall behind it.
                let rows_max = &mut self.limits.rows_ended_at_once_max;
                *rows_max = (*rows_max).max(2 * delta.puts.len() / delta.floors.len());
            }
            self.expect_rows_of(delta);
        }
        for floor in &delta.floors {
            self.raise(floor)?;
        }
        if self.header.is_empty() {
            // The object has no content left. So it is packed again.
            self.header.body = Body::Packed(Packed::default());
        }
        let mut cells = EditedCells::new();
        for cell in &delta.puts {
            if let Element::Sibling(_) = cell.key.element {
                self.put_sibling(cell);
            } else if self.note_in_header(cell) {
                cells.push(cell);
            }
        }
        if !self.try_put_packed(&mut cells)? {
            if !self.header.is_spread() {
                self.spread()?;
                self.expect_rows_of(delta);
            }
            cells.iter().try_for_each(|cell| self.put_row(cell))?;
        }
        self.write_index()
    }

    fn expect_rows_of(&mut self, delta: &Delta) {
        if is_many(delta) {
            self.batch.expect_many();
        }
    }

    /// Lists the actor of a data type's cell. Returns false for the presence of the root, which only the header stores.
    #[inline(always)]
    fn note_in_header(&mut self, cell: &Cell) -> bool {
        let (Dot { actor, time }, header) = (cell.dot, &mut *self.header);
        header.data_type.get_or_insert_with(|| RowId::of(self.dot));
        let presence = cell.key.is_root_presence().then_some(time);
        match header.actors.iter_mut().find(|(listed, _)| *listed == actor) {
            Some((_, stored)) if presence.is_some() && (cell.dot == self.dot || *stored < presence) => {
                *stored = presence
            }
            Some(_) => {}
            None => header.actors.push((actor, presence)),
        }
        presence.is_none()
    }

    /// Returns false if the object is spread, or must become spread.
    fn try_put_packed(&mut self, cells: &mut EditedCells<'_>) -> Result<bool, StoreError> {
        let Body::Packed(packed) = &mut self.header.body else { return Ok(false) };
        let size_max = TreeSize { cells: self.limits.packed_cells_max, bytes: self.limits.packed_size_bytes_max };
        Ok(cells.len() <= size_max.cells
            && packed.tree.edit(&self.header.actors, Edit::Put(self.dot), cells, size_max)?
            && !packed.exceeds(self.limits))
    }

    /// Gives each packed sibling and cell a row in the store.
    #[inline(never)]
    fn spread(&mut self) -> Result<(), StoreError> {
        let Body::Packed(packed) = mem::replace(&mut self.header.body, Body::Spread) else { return Ok(()) };
        for (slot, value) in packed.siblings {
            self.batch.put(Bytes::copy_from_slice(&row_key::sibling(self.header.id, slot)), value);
        }
        let (Some(data_type), mut cells) = (self.header.data_type, Vec::new()) else { return Ok(()) };
        packed.tree.cells_within(&self.header.actors, &Path::root(), &mut cells)?;
        for cell in cells {
            let row = row_key::cell(data_type, &cell.key, cell.dot.actor);
            let value = row_value::encode_cell(Some(&row), &cell);
            self.batch.put(row.row, value);
        }
        Ok(())
    }

    /// Puts the row of a data type's cell. Nobody may read it before it is written.
    #[inline(never)]
    fn put_row(&mut self, cell: &Cell) -> Result<(), StoreError> {
        let Some(data_type) = self.header.data_type else { return Ok(()) };
        let row = row_key::cell(data_type, &cell.key, cell.dot.actor);
        // The cells of this request are later than all stored cells of its actor. But cells of other actors may arrive
        // late, or again.
        if cell.dot != self.dot && self.is_overtaken(data_type, &row, cell)? {
            return Ok(());
        }
        let value = row_value::encode_cell(Some(&row), cell);
        self.batch.write_unread(row.row, Some(value))
    }

    /// Whether the object already has the cell or a later one of its actor, or has a floor that covers it.
    fn is_overtaken(&self, data_type: RowId, row: &RowKey, Cell { key, dot, .. }: &Cell) -> Result<bool, StoreError> {
        if row_value::time_at(self.batch, row)?.is_some_and(|stored| stored >= dot.time) {
            return Ok(true);
        }
        let floors = floors::floors_above(self.batch, self.header, data_type, &key.path)?;
        Ok(floors.iter().any(|floor| floor.covers(key, *dot)))
    }

    #[inline(never)]
    fn put_sibling(&mut self, cell: &Cell) {
        let siblings = &mut self.header.siblings;
        if cell.dot != self.dot && siblings.iter().any(|sibling| sibling.dot == cell.dot) {
            return;
        }
        siblings.retain(|sibling| sibling.dot != cell.dot);
        let mut taken: Vec<u32> = siblings.iter().map(|sibling| sibling.slot).collect();
        taken.dyn_sort();
        // The slot is the first free number.
        let slot = (0..).zip(&taken).take_while(|(slot, taken)| slot == *taken).count() as u32;
        let Payload::Content(content) = &cell.payload else { return };
        let mut indexed = false;
        for entry in content.index_entries() {
            indexed = true;
            self.indexed.get_or_insert_default().begun.insert(entry);
        }
        siblings.push(SiblingEntry {
            dot: cell.dot,
            slot,
            deleted: content.deleted,
            indexed,
            summary: Summary::of(content),
        });
        self.write_sibling(slot, Some(row_value::encode_cell(None, cell)));
    }

    fn write_sibling(&mut self, slot: u32, value: Option<Bytes>) {
        if let Body::Packed(packed) = &mut self.header.body {
            packed.siblings.retain(|(taken, _)| *taken != slot);
            return value.into_iter().for_each(|value| packed.siblings.push((slot, value)));
        }
        let key = Bytes::copy_from_slice(&row_key::sibling(self.header.id, slot));
        match value {
            Some(value) => self.batch.put(key, value),
            None => self.batch.delete(key),
        }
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
                let content = read::plain_value(self.batch, self.header, &sibling)?;
                self.indexed.get_or_insert_default().ended.extend(content.index_entries());
            }
            self.write_sibling(sibling.slot, None);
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
                let content = read::plain_value(self.batch, self.header, sibling)?;
                self.indexed.get_or_insert_default().begun.extend(content.index_entries());
            }
        }
        let Some(IndexChanges { mut ended, begun }) = self.indexed.take().map(|changes| *changes) else {
            return Ok(());
        };
        let minute = |time: Option<Duration>| time.map(|time| time.as_secs() / 60);
        let is_outdated = goes_back || minute(modified) != minute(self.ended_modified);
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
            let content = read::plain_value(self.batch, self.header, sibling)?;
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
        if let Body::Packed(Packed { tree, .. }) = &mut self.header.body {
            let mut cells = Vec::new();
            tree.cells_at(&self.header.actors, key, &mut cells)?;
            return delete_covered(tree, &self.header.actors, &cells, context);
        }
        for &(actor, _) in &self.header.actors {
            if context.time_of(actor).is_none() {
                continue;
            }
            let row = row_key::cell(data_type, key, actor);
            if row_value::time_at(self.batch, &row)?.is_some_and(|time| context.covers(Dot { actor, time })) {
                self.batch.write_unread(row.row, None)?;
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
        match &mut self.header.body {
            Body::Packed(Packed { tree, .. }) if ends_all => *tree = CellTree::default(),
            Body::Packed(Packed { tree, .. }) => {
                let mut cells = Vec::new();
                tree.cells_within(&self.header.actors, path, &mut cells)?;
                delete_covered(tree, &self.header.actors, &cells, context)?;
            }
            _ => match self.rows_ended(data_type, path, (!ends_all).then_some(context))? {
                Some(rows) => rows.into_iter().try_for_each(|row| self.batch.write_unread(row, None))?,
                None if ends_all || self.put_floors(data_type, path, context)? => {
                    let (key, value) = row_value::queued_sweep(data_type, path, self.name);
                    self.batch.queue(key, value);
                }
                None => {}
            },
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
        let rows_max = self.limits.rows_ended_at_once_max;
        let mut seen = 0;
        let mut ended = Vec::new();
        let prefix = row_key::subtree(data_type, path);
        self.batch.scan(Range::prefix(row_key::scan_prefix(&prefix)), &mut |row, value| {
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
}

fn delete_covered(
    tree: &mut CellTree,
    actors: &Actors,
    cells: &[Cell],
    context: &CausalContext,
) -> Result<(), StoreError> {
    let mut covered = cells.iter().filter(|cell| context.covers(cell.dot)).collect();
    tree.edit(actors, Edit::Delete, &mut covered, TreeSize::MAX).map(drop)
}

/// The latest last-modified time that a header tells of these values.
fn latest_modified(siblings: &[SiblingEntry]) -> Option<Duration> {
    siblings.iter().filter_map(|sibling| sibling.summary).map(Summary::modified).max()
}
