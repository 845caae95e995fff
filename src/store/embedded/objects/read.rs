//! Reads objects: their live cells, and their state in the store.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::floors::floors_above;
use super::header::{Body, Header, SiblingEntry};
use super::packed::PackedPage;
use super::scan::{LivePages, LiveScan, is_scanned_for, scan_for};
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, Path, Payload};
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{content, object};
use crate::store::embedded::row_key::{self, CellKeys, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::view::View;
use crate::store::encoding::payload::decode_payload;
use crate::store::{CellPages, Layout, ObjectState, OpenObject, Seen};
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::receipt::StoreError;

/// An object at the time of a read.
#[derive(Debug)]
pub(crate) struct StoredObject {
    /// The key of its header's row.
    pub(crate) name: RowKey,
    /// The value of that row, if the object exists.
    pub(crate) row: Option<Bytes>,
    /// The decoded value.
    pub(crate) header: Option<Header>,
}

impl StoredObject {
    /// Looks for an object. The result is boxed, because a write passes it on several times.
    pub(crate) fn find(view: &dyn View, name: &ObjectName) -> Result<Box<Self>, StoreError> {
        // A header is large. Filling in the box avoids moving it several times.
        let mut object = Box::new(Self { name: row_key::name(name), row: None, header: None });
        object.row = view.get(&object.name.row)?;
        if let Some(row) = &object.row {
            object.header = Some(Header::of_row(row)?);
        }
        Ok(object)
    }
}

/// An object and the view from which it was read.
pub(crate) struct Found {
    pub(crate) view: TreeView,
    pub(crate) object: Box<StoredObject>,
}

/// What was read, or else the size of the values that it would hold, in bytes.
pub(crate) type Fitting<T> = Result<T, usize>;

/// The object, and its selected live cells if their plain values have at most `room` bytes.
pub(crate) fn read(
    view: &TreeView,
    name: &ObjectName,
    selections: &[Selection],
    room: usize,
) -> Result<(Box<StoredObject>, Fitting<LiveCells>), StoreError> {
    let object = StoredObject::find(view, name)?;
    let cells = match &object.header {
        Some(header) if header.values_bytes() > room && selections.contains(&Selection::Siblings) => {
            Err(header.values_bytes())
        }
        Some(header) if !selections.is_empty() => {
            attribute_waste(view, &object.name, header);
            Ok(live_cells(view, header, selections)?)
        }
        _ => Ok(LiveCells::default()),
    };
    Ok((object, cells))
}

/// Opens an object, to read its data type at and under a path. Its plain values, and its large rows in memory, must have at most
/// `room` bytes.
pub(crate) fn open(
    view: &TreeView,
    name: &ObjectName,
    (path, from): (Path, Option<CellKey>),
    register: Option<&CellKey>,
    room: usize,
) -> Result<Fitting<OpenObject>, StoreError> {
    let header = header_or_empty(view, name)?;
    let spread = header.spread_data_type();
    let reserved_bytes =
        |data_type| view.reserved_bytes(|| row_key::scan_prefix(&row_key::subtree(data_type, &path)).to_vec());
    match header.values_bytes() + spread.map_or(0, reserved_bytes) {
        bytes if bytes > room => Ok(Err(bytes)),
        _ => opened(view, header, (path, from), register).map(Ok),
    }
}

/// Opens an object with a known header. The cells of `register` are added to its values.
pub(crate) fn opened(
    view: &TreeView,
    header: Header,
    (path, from): (Path, Option<CellKey>),
    register: Option<&CellKey>,
) -> Result<OpenObject, StoreError> {
    let values = values(view, &header, register)?;
    let seen = object::context_of(&values);
    // Every write of the object also writes its header. So a reader of the header already depends on all of these
    // writes.
    let pages: Box<dyn CellPages> = match header.body {
        Body::Packed(packed) => {
            Box::new(PackedPage { tree: Some(packed.tree), actors: header.actors, path, from, seen })
        }
        _ => Box::new(LivePages { scan: LiveScan::new(view, &header, path, from)?, seen }),
    };
    Ok(OpenObject { values, pages })
}

/// Attributes the dead cells that the view's scans meet to an object.
#[inline]
fn attribute_waste(view: &TreeView, name: &RowKey, header: &Header) {
    if header.spread_data_type().is_some() {
        view.attribute_waste_to(&name.row);
    }
}

/// The header of an object. If the object does not exist, the header is empty.
#[inline]
fn header_or_empty(view: &TreeView, name: &ObjectName) -> Result<Header, StoreError> {
    let name = row_key::name(name);
    let Some(row) = view.get(&name.row)? else { return Ok(Header::new(RowId([0; 16]))) };
    Header::of_row(&row).inspect(|header| attribute_waste(view, &name, header))
}

/// The state of an object in the store. Of a large plain value it has only what the header tells.
pub(crate) fn inspect(view: &TreeView, name: &ObjectName) -> Result<ObjectState, StoreError> {
    let mut header = header_or_empty(view, name)?;
    let mut cells = Vec::new();
    header.siblings.retain(|sibling| {
        let Some(large) = sibling.summary.filter(|summary| summary.value_bytes() > SMALL_BYTES_MAX) else {
            return true;
        };
        let (modified, unread_bytes) = (large.modified(), large.value_bytes());
        let content = content::Content { modified, unread_bytes, deleted: sibling.deleted, ..Default::default() };
        cells.push(Cell { key: sibling_key(sibling), dot: sibling.dot, payload: Payload::Content(Box::new(content)) });
        false
    });
    let mut values = values(view, &header, None)?;
    if !cells.is_empty() {
        values = LiveCells::new([values.all(), &cells].concat());
    }
    let layout = if header.is_spread() { Layout::Spread } else { Layout::Packed };
    Ok(ObjectState { values: Seen::at_one_moment(values), layout, floors: header.floors })
}

fn sibling_key(sibling: &SiblingEntry) -> CellKey {
    CellKey { path: Path::root(), element: Element::Sibling(sibling.dot.time) }
}

/// The cells that [`Selection::values_and`] selects.
pub(crate) fn values(view: &TreeView, header: &Header, register: Option<&CellKey>) -> Result<LiveCells, StoreError> {
    let mut cells = Vec::with_capacity(header.actors.len() + header.siblings.len() + usize::from(register.is_some()));
    add_presence(header, &mut cells);
    siblings(view, header, &Selection::Siblings, &mut cells)?;
    if let Some(key) = register {
        cells_at(view, header, key, &mut CellKeys::default(), &mut cells)?;
    }
    Ok(LiveCells::new(cells))
}

/// The cells of one register.
#[inline]
pub(crate) fn register(view: &TreeView, header: &Header, key: &CellKey) -> Result<Vec<Cell>, StoreError> {
    let mut cells = Vec::with_capacity(header.actors.len());
    cells_at(view, header, key, &mut CellKeys::default(), &mut cells).map(|()| cells)
}

fn add_presence(header: &Header, cells: &mut Vec<Cell>) {
    for dot in header.presence() {
        cells.push(Cell {
            key: CellKey { path: Path::root(), element: Element::Presence },
            dot,
            payload: Payload::Mark,
        });
    }
}

/// The selected live cells.
pub(crate) fn live_cells(view: &TreeView, header: &Header, selections: &[Selection]) -> Result<LiveCells, StoreError> {
    let expected = |selection: &Selection| match selection {
        Selection::Siblings => header.siblings.len(),
        Selection::Name(_) => 2,
        Selection::Key(_) | Selection::Subtree(_) => 1,
    };
    let scanned = if header.is_spread() { scan_for(view, header, selections)? } else { None };
    let is_scanned = scanned.is_some();
    let mut cells = scanned.unwrap_or_else(|| Vec::with_capacity(selections.iter().map(expected).sum()));
    let mut keys = CellKeys::default();
    for selection in selections.iter().filter(|selection| !(is_scanned && is_scanned_for(selection))) {
        if matches!(selection, Selection::Subtree(path) if path.fields().is_empty()) {
            add_presence(header, &mut cells);
        }
        match (selection, &header.body) {
            (Selection::Key(CellKey { element: Element::Sibling(_), .. }) | Selection::Siblings, _) => {
                siblings(view, header, selection, &mut cells)?;
            }
            (Selection::Key(key), _) if key.is_root_presence() => add_presence(header, &mut cells),
            (_, Body::Packed(packed)) => packed.tree.select(&header.actors, selection, &mut cells)?,
            (Selection::Key(key), _) => cells_at(view, header, key, &mut keys, &mut cells)?,
            (Selection::Name(path), _) => spread_cells_of_name(view, header, path, &mut cells)?,
            (Selection::Subtree(path), _) => {
                let _all = LiveScan::new(view, header, path.clone(), None)?.visit(|cell| {
                    cells.push(cell.to_cell()?);
                    Ok(ControlFlow::Continue(()))
                })?;
            }
        }
    }
    Ok(LiveCells::new(cells))
}

/// Visits the live cells at and under a path, in order.
pub(crate) fn visit_within(
    view: &TreeView,
    header: &Header,
    path: Path,
    mut visit: impl FnMut(Cell) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    if let Body::Packed(_) = header.body {
        _ = live_cells(view, header, &[Selection::Subtree(path)])?.into_cells().into_iter().try_for_each(visit);
        return Ok(());
    }
    LiveScan::new(view, header, path, None)?.visit(|cell| Ok(visit(cell.to_cell()?))).map(drop)
}

#[inline(never)]
fn spread_cells_of_name(
    view: &TreeView,
    header: &Header,
    path: &Path,
    cells: &mut Vec<Cell>,
) -> Result<(), StoreError> {
    for kind in FieldKind::ALL {
        let before = cells.len();
        for key in Selection::keys_of_name(path, kind) {
            cells_at(view, header, &key, &mut CellKeys::default(), cells)?;
            // A field without a presence does not exist.
            if cells.len() == before {
                break;
            }
        }
    }
    Ok(())
}

/// Adds the selected siblings.
#[inline(always)]
fn siblings(view: &dyn View, header: &Header, selection: &Selection, cells: &mut Vec<Cell>) -> Result<(), StoreError> {
    for sibling in &header.siblings {
        let key = sibling_key(sibling);
        if !selection.takes(&key) {
            continue;
        }
        let payload = Payload::Content(plain_value(view, header, sibling)?);
        cells.push(Cell { key, dot: sibling.dot, payload });
    }
    Ok(())
}

/// One of the plain values that the header lists.
pub(crate) fn plain_value(
    view: &dyn View,
    header: &Header,
    sibling: &SiblingEntry,
) -> Result<Box<content::Content>, StoreError> {
    let missing = StoreError::Damaged { what: "sibling" };
    let mut value = row_value::content(header.sibling_row(view, sibling.slot)?.ok_or(missing.clone())?)?;
    if row_value::take_time(&mut value)? != sibling.dot.time {
        return Err(missing);
    }
    match decode_payload(&Element::Sibling(sibling.dot.time), value)? {
        Payload::Content(content) => Ok(content),
        _ => Err(missing),
    }
}

/// Adds the live cells at one key of the data type. Each actor has at most one.
#[inline(always)]
fn cells_at<'a>(
    view: &dyn View,
    header: &Header,
    key: &'a CellKey,
    keys: &mut CellKeys<'a>,
    cells: &mut Vec<Cell>,
) -> Result<(), StoreError> {
    if let Body::Packed(packed) = &header.body {
        return packed.tree.cells_at(&header.actors, key, cells);
    }
    let Some(data_type) = header.data_type else { return Ok(()) };
    let floors = floors_above(view, header, data_type, &key.path)?;
    for &(actor, _) in &header.actors {
        let row = keys.row(data_type, key, actor);
        let value = if let Body::PackedV4(rows) = &header.body { rows.get(&row)? } else { view.get(&row)? };
        let Some(value) = value else { continue };
        let mut value = row_value::content(value)?;
        let dot = Dot { actor, time: row_value::take_time(&mut value)? };
        if !floors.iter().any(|floor| floor.covers(key, dot)) {
            cells.push(Cell { key: key.clone(), dot, payload: decode_payload(&key.element, value)? });
        }
    }
    Ok(())
}
