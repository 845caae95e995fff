//! Reads a data type of any size: its live cells in the order of their keys, page by page. All pages show the state of
//! one moment.

use std::future::ready;
use std::ops::ControlFlow;

use ahash::{HashMap, HashMapExt};
use smallvec::SmallVec;

use super::cell_rows::CellRows;
use super::floors::{floor_at, floors_above};
use super::header::Header;
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, FieldName, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::dot::{Dot, Time};
use crate::domain::floor::{Floor, FloorTarget};
use crate::domain::selection::Selection;
use crate::store::embedded::row_key::{self, DAMAGED_CELL};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::layers::{Gate, TreeView};
use crate::store::embedded::tree::view::{Borrowed, Flow};
use crate::store::encoding::payload::decode_payload;
use crate::store::encoding::place::{BorrowedElement, after_path, take_path_with};
use crate::store::{Ahead, CellPages, StoreFuture};
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::receipt::StoreError;

/// The number of cells in a page. Such a page takes some tens of kilobytes, and a fraction of a millisecond.
const CELLS_PER_PAGE: usize = 256;
/// A page of large cells ends with the one that reaches this size. A cell that is larger itself begins a page.
const PAGE_BYTES: usize = SMALL_BYTES_MAX;
/// The size of most encoded paths, in bytes.
const PATH_BYTES: usize = 64;

/// The live cells of a data type at or under a path.
pub(crate) struct LiveScan {
    rows: CellRows,
    filter: Filter,
}

/// Picks the live cells out of the rows of a scan.
#[derive(Default)]
struct Filter {
    path: Path,
    /// Cells before this one are left out.
    from: Option<CellKey>,
    /// The floors above the path, and those in the fields that the scan is in.
    floors: Vec<Floor>,
    /// The path of the last row. The rows of a field follow each other, so its path is decoded once.
    at: Path,
    at_encoded: Vec<u8>,
    /// Whether the scan has not been asked for that path. A scan may find rows of other fields.
    is_outside: bool,
    /// The last member, if its key has escaped bytes.
    unescaped: Vec<u8>,
}

/// A live cell that borrows from its row.
pub(crate) struct LiveCell<'a> {
    path: &'a Path,
    element: BorrowedElement<'a>,
    dot: Dot,
    payload: Borrowed<'a>,
    /// The size of the row, in bytes.
    size_bytes: usize,
}

impl LiveCell<'_> {
    /// # Errors
    /// When the payload is damaged.
    pub(crate) fn to_cell(&self) -> Result<Cell, StoreError> {
        let key = CellKey { path: self.path.clone(), element: self.element.to_element() };
        Ok(Cell { payload: decode_payload(&key.element, self.payload.to_bytes())?, key, dot: self.dot })
    }
}

impl LiveScan {
    /// Begins a scan at and under `path`, without the cells before `from`.
    pub(crate) fn new(view: &TreeView, header: &Header, path: Path, from: Option<CellKey>) -> Result<Self, StoreError> {
        let deepest = from.as_ref().map(|key| &key.path).filter(|at| at.is_within(&path)).unwrap_or(&path);
        let floors = match header.data_type {
            Some(data_type) => floors_above(view, header, data_type, deepest)?,
            None => Vec::new(),
        };
        let rows = CellRows::new(view, header, &path, from.as_ref());
        let is_outside = !path.fields().is_empty();
        Ok(Self { rows, filter: Filter { path, from, floors, is_outside, ..Filter::default() } })
    }

    /// Lends the next live cells to a visitor, until it breaks.
    pub(crate) fn visit(&mut self, mut visit: impl FnMut(&LiveCell<'_>) -> Flow) -> Flow {
        self.rows.visit(|key, value| match &self.filter.live(key, value)? {
            Some(cell) => visit(cell),
            None => Ok(ControlFlow::Continue(())),
        })
    }
}

/// Whether [`scan_for`] finds the cells of a selection.
pub(super) fn is_scanned_for(selection: &Selection) -> bool {
    matches!(
        selection,
        Selection::Name(_) | Selection::Key(CellKey { element: Element::Register | Element::Counter, .. })
    )
}

/// Finds the cells of many names, registers and counters with one scan of the object. Returns `None` if there are few
/// such selections, or if the object is so large that lookups cost less.
///
/// The scan also finds the [tables that a fetch can skip](crate::store::embedded::tree::shadowed).
pub(super) fn scan_for(
    view: &TreeView,
    header: &Header,
    selections: &[Selection],
) -> Result<Option<Vec<Cell>>, StoreError> {
    /// The lookups for one selection take longer than a scan of so many bytes.
    const SELECTION_BYTES: usize = 1024;
    /// The lookup of one cell takes longer than a scan of so many rows.
    const CELL_ROWS: usize = 4;
    /// Fewer lookups do not repay the start of a scan.
    const LOOKUPS_MIN: usize = 160;
    /// Each cell that is found allows more rows. So the scan ends early if the update changes little of the map.
    const FIRST_ROWS: usize = 64;

    fn place(path: &Path) -> Option<(&[FieldName], &[u8])> {
        path.fields().split_last().map(|(last, map)| (map, &last.name[..]))
    }
    let count = selections.iter().filter(|selection| is_scanned_for(selection)).count();
    let names = selections.iter().filter(|selection| matches!(selection, Selection::Name(_))).count();
    let lookups = count + names * FieldKind::ALL.len();
    if lookups < LOOKUPS_MIN {
        return Ok(None);
    }
    let mut by_place = HashMap::<_, SmallVec<&Selection, 1>>::with_capacity(count);
    for selection in selections.iter().filter(|selection| is_scanned_for(selection)) {
        let (Selection::Name(path) | Selection::Key(CellKey { path, .. })) = selection else { continue };
        by_place.entry(place(path)).or_default().push(selection);
    }
    let (mut scan, mut cells) = (LiveScan::new(view, header, Path::root(), None)?, Vec::with_capacity(2 * count));
    let (mut bytes_left, mut rows_left) = (count * SELECTION_BYTES, FIRST_ROWS);
    scan.rows.gate = Gate { bytes_max: bytes_left, tombstones_left: lookups * CELL_ROWS, ..Gate::OPEN };
    let LiveScan { rows, filter } = &mut scan;
    let flow = rows.visit(|key, value| {
        let left = bytes_left.checked_sub(key.len() + value.len()).zip(rows_left.checked_sub(1));
        let Some(left) = left else { return Ok(ControlFlow::Break(())) };
        (bytes_left, rows_left) = left;
        if let Some(cell) = filter.live(key, value)?
            && (names > 0 || !matches!(cell.element, BorrowedElement::Other(Element::Presence)))
            && let Some(wanted) = by_place.get(&place(cell.path))
        {
            let cell = cell.to_cell()?;
            if wanted.iter().any(|selection| selection.takes(&cell.key)) {
                rows_left += CELL_ROWS;
                cells.push(cell);
            }
        }
        Ok(ControlFlow::Continue(()))
    });
    // Damage elsewhere in the object must not fail this read.
    Ok(matches!(flow, Ok(ControlFlow::Continue(()))).then_some(cells))
}

/// Counts the rows of a page.
#[derive(Default)]
struct Page {
    count: usize,
    size_bytes: usize,
}

impl Page {
    /// Adds the row of a live cell. Breaks when the page is full.
    #[inline(always)]
    fn add(&mut self, size_bytes: usize) -> ControlFlow<()> {
        self.count += 1;
        self.size_bytes += size_bytes;
        if self.count == CELLS_PER_PAGE || self.size_bytes >= PAGE_BYTES {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

impl Filter {
    /// The member in the next row, if it is one more of the same field and nothing can hide it. Nearly all rows of a large
    /// object are such. For all others, ask [`live`](Self::live).
    #[inline(always)]
    fn plain_member<'a>(&self, key: &'a [u8], value: &[u8]) -> Option<&'a [u8]> {
        if self.is_outside || self.from.is_some() || !self.floors.is_empty() || value.len() != size_of::<Time>() {
            return None;
        }
        row_key::plain_member(key.strip_prefix(&self.at_encoded[..])?)
    }

    /// Gives the cell of the next row to a folder, if it is live and wanted.
    #[inline(never)]
    fn fold(
        &mut self,
        key: Borrowed<'_>,
        value: Borrowed<'_>,
        folder: &mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> Result<Option<Result<(), Full>>, StoreError> {
        let Some(cell) = &self.live(key, value)? else { return Ok(None) };
        Ok(Some(match &cell.element {
            BorrowedElement::Member(member) if cell.payload.is_empty() && !folder.is_in_register() => {
                folder.push_member(cell.path, member)
            }
            BorrowedElement::Member(_) => folder.push(&cell.to_cell()?),
            BorrowedElement::Other(element) => {
                folder.push_element(cell.path, element, cell.dot, &decode_payload(element, cell.payload.to_bytes())?)
            }
        }))
    }

    /// The cell of the next row, if it is live and wanted.
    #[inline(always)]
    fn live<'a>(&'a mut self, key: Borrowed<'a>, value: Borrowed<'a>) -> Result<Option<LiveCell<'a>>, StoreError> {
        let rest = match after_path(key.bytes(), &self.at_encoded) {
            Some(rest) => rest,
            None => self.enter(key)?,
        };
        let (time, payload) = row_value::split_time(value.bytes())?;
        let (element, actor) = row_key::parse_after_path(rest, &mut self.unescaped)?;
        let dot = Dot { actor, time };
        if self.is_outside {
            return Ok(None);
        }
        let Some(element) = element else {
            self.floors.push(floor_at(self.at.clone(), dot));
            return Ok(None);
        };
        if let Some(from) = &self.from {
            if precedes(&self.at, &element, from) {
                return Ok(None);
            }
            self.from = None;
        }
        if self.floors.iter().any(|floor| floor.context.covers(dot)) {
            return Ok(None);
        }
        let size_bytes = key.len() + value.len();
        Ok(Some(LiveCell { path: &self.at, element, dot, payload: value.part(payload), size_bytes }))
    }

    /// Goes to the field of a key, and drops the floors of the fields that the scan has left. Returns the rest of the
    /// key.
    #[inline(never)]
    fn enter<'a>(&mut self, key: Borrowed<'a>) -> Result<&'a [u8], StoreError> {
        let Some((at, rest)) = take_path_with(key.bytes(), |name| key.part(name).to_bytes()) else {
            return Err(DAMAGED_CELL);
        };
        self.at_encoded.clear();
        self.at_encoded.reserve(PATH_BYTES);
        self.at_encoded.extend_from_slice(&key[..key.len() - rest.len()]);
        self.is_outside = !at.is_within(&self.path);
        if !self.is_outside {
            self.floors.retain(|floor| matches!(&floor.target, FloorTarget::Subtree(above) if at.is_within(above)));
        }
        self.at = at;
        Ok(rest)
    }
}

#[cold]
fn precedes(path: &Path, element: &BorrowedElement<'_>, key: &CellKey) -> bool {
    CellKey { path: path.clone(), element: element.to_element() } < *key
}

/// The cells of a data type, page by page.
pub(crate) struct LivePages {
    pub(crate) scan: LiveScan,
    /// The context for the client after the last page.
    pub(crate) seen: CausalContext,
}

impl LivePages {
    /// Lets the next page have the large cell that was announced, and no larger one.
    fn begin_page(&mut self) -> Page {
        let gate = &mut self.scan.rows.gate;
        *gate = Gate { bytes_max: gate.stopped_bytes.max(PAGE_BYTES), ..Gate::OPEN };
        Page::default()
    }

    fn read_page(&mut self) -> Result<Vec<Cell>, StoreError> {
        let mut cells = Vec::new();
        loop {
            let mut page = self.begin_page();
            let flow = self.scan.visit(|cell| {
                cells.push(cell.to_cell()?);
                Ok(page.add(cell.size_bytes))
            })?;
            // An empty page would pass for the end.
            if flow.is_continue() || !cells.is_empty() {
                return Ok(cells);
            }
        }
    }
}

impl CellPages for LivePages {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(ready(self.read_page()))
    }

    fn ahead(&self) -> Ahead {
        Ahead { bytes: self.scan.rows.gate.stopped_bytes + self.scan.rows.opened_bytes() }
    }

    fn skip_to(&mut self, field: &Path) -> Result<(), StoreError> {
        self.scan.filter.from = Some(CellKey { path: field.clone(), element: Element::Presence });
        self.scan.rows.skip_to(field)
    }

    fn fold<'a>(
        &'a mut self,
        folder: &'a mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> StoreFuture<'a, Result<bool, Full>> {
        let (mut folded, mut page) = (Ok(()), self.begin_page());
        let LiveScan { rows, filter } = &mut self.scan;
        let visited = rows.visit(
            #[inline(always)]
            |key, value| {
                folded = match filter.plain_member(key.bytes(), &value) {
                    Some(member) if !folder.is_in_register() => folder.push_member(&filter.at, member),
                    _ => match filter.fold(key, value, folder)? {
                        Some(folded) => folded,
                        None => return Ok(ControlFlow::Continue(())),
                    },
                };
                Ok(if folded.is_ok() { page.add(key.len() + value.len()) } else { ControlFlow::Break(()) })
            },
        );
        Box::pin(ready(visited.map(|flow| folded.map(|()| flow.is_break()))))
    }

    fn seen(&self) -> CausalContext {
        self.seen.clone()
    }
}
