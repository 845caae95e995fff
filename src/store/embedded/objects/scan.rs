//! Reads a data type of any size: its live cells in the order of their keys, page by page. All pages show the state of
//! one moment.

use std::collections::VecDeque;
use std::ops::Bound;

use bytes::Bytes;

use super::floors::{floor_at, floors_above};
use super::header::Header;
use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::dot::Dot;
use crate::domain::floor::{Floor, FloorTarget};
use crate::receipt::StoreError;
use crate::store::embedded::row_key::{self, CellRow, KEY_BYTES_MAX};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::layers::TreeRows;
use crate::store::embedded::tree::view::{Range, View};
use crate::store::encoding::payload::decode_payload;
use crate::store::{CellPages, StoreFuture};

/// The number of cells in a page. Such a page takes some tens of kilobytes, and a fraction of a millisecond.
const CELLS_PER_PAGE: usize = 256;
/// A page of large cells ends with the one that reaches this size.
const PAGE_BYTES: usize = 1024 * 1024;

/// The live cells of a data type at or under a path.
pub(crate) struct LiveScan {
    rows: Rows,
    path: Path,
    /// Cells before this one are left out.
    from: Option<CellKey>,
    /// The floors above the path, and those in the fields that the scan is in.
    floors: Vec<Floor>,
    /// The next row, which was read but does not belong to the current group.
    ahead: Option<(Bytes, Bytes)>,
    /// Rows whose cut keys have the same beginning, in the order of their whole keys.
    group: VecDeque<(Bytes, Bytes)>,
}

/// The source of the rows.
pub(crate) enum Rows {
    /// The header of a packed object.
    Packed(std::vec::IntoIter<(Bytes, Bytes)>),
    /// The tree, for a spread object.
    Stored(Box<TreeRows>),
    /// There are no rows, since the object has no data type.
    None,
}

impl Rows {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        match self {
            Self::Packed(rows) => Ok(rows.next()),
            Self::Stored(rows) => rows.next(),
            Self::None => Ok(None),
        }
    }
}

impl LiveScan {
    /// Begins a scan at and under `path`, without the cells before `from`. `stored` opens a range of the tree.
    ///
    /// # Errors
    /// When a floor cannot be read.
    pub(crate) fn new(
        view: &dyn View,
        header: &Header,
        path: Path,
        from: Option<CellKey>,
        stored: impl FnOnce(Range) -> TreeRows,
    ) -> Result<Self, StoreError> {
        let (ahead, group) = (None, VecDeque::new());
        let Some(data_type) = header.data_type else {
            return Ok(Self { rows: Rows::None, path, from, floors: Vec::new(), ahead, group });
        };
        let view = header.rows(view);
        let deepest = from.as_ref().map(|key| &key.path).filter(|at| at.is_within(&path)).unwrap_or(&path);
        let floors = floors_above(view, header, data_type, deepest)?;
        let prefix = row_key::subtree(data_type, &path);
        let mut range = Range::prefix(row_key::scan_prefix(&prefix));
        if let Some(from) = &from {
            let start = row_key::cells(data_type, from);
            let start = row_key::scan_prefix(&start);
            if *start > prefix[..] {
                range.start = Bound::Included(start.to_vec());
            }
        }
        let rows = match &header.packed {
            Some(packed) => Rows::Packed(packed.range(&range).into_iter()),
            None => Rows::Stored(Box::new(stored(range))),
        };
        Ok(Self { rows, path, from, floors, ahead, group })
    }

    /// The next live cell.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub(crate) fn next_cell(&mut self) -> Result<Option<Cell>, StoreError> {
        while let Some((key, mut value)) = self.next_row()? {
            let time = row_value::take_time(&mut value)?;
            match row_key::parse_cell(&key)? {
                // A scan by a cut prefix also finds rows of other fields.
                CellRow::Floor(at, actor) if at.is_within(&self.path) => {
                    self.leave_fields(&at);
                    self.floors.push(floor_at(at, Dot { actor, time }));
                }
                CellRow::Cell(key, actor) if key.path.is_within(&self.path) => {
                    let dot = Dot { actor, time };
                    self.leave_fields(&key.path);
                    let is_before = self.from.as_ref().is_some_and(|from| key < *from);
                    if !is_before && !self.floors.iter().any(|floor| floor.covers(&key, dot)) {
                        let payload = decode_payload(&key.element, value)?;
                        return Ok(Some(Cell { key, dot, payload }));
                    }
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Drops the floors of fields that the scan has left. The rows of a field follow each other.
    fn leave_fields(&mut self, at: &Path) {
        self.floors.retain(|floor| matches!(&floor.target, FloorTarget::Subtree(above) if at.is_within(above)));
    }

    /// The next row in the order of whole keys. This returns its whole key, and its value without the version.
    fn next_row(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        if let Some(row) = self.group.pop_front() {
            return Ok(Some(row));
        }
        let Some((row, value)) = self.take_ahead()? else { return Ok(None) };
        if row.len() <= KEY_BYTES_MAX {
            return row_value::open(&row, value).map(Some);
        }
        // Cut keys are in the order of their hashes. So this reads all rows whose keys have the same beginning, and
        // sorts them by their whole keys.
        let beginning = row.slice(..KEY_BYTES_MAX);
        let mut group = vec![row_value::open(&row, value)?];
        while let Some((row, value)) = self.take_ahead()? {
            if !row.starts_with(&beginning) {
                self.ahead = Some((row, value));
                break;
            }
            group.push(row_value::open(&row, value)?);
        }
        group.sort_by(|(a, _), (b, _)| a.cmp(b));
        self.group = group.into();
        Ok(self.group.pop_front())
    }

    /// The next row, in the order of cut keys.
    fn take_ahead(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        match self.ahead.take() {
            Some(row) => Ok(Some(row)),
            None => self.rows.next(),
        }
    }
}

/// The cells of a data type, page by page.
pub(crate) struct LivePages {
    pub(crate) scan: LiveScan,
    /// The context for the client after the last page.
    pub(crate) seen: CausalContext,
}

impl CellPages for LivePages {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        let (mut page, mut size_bytes) = (Vec::new(), 0);
        let result = loop {
            match self.scan.next_cell() {
                Ok(Some(cell)) => {
                    size_bytes += cell.size_bytes();
                    page.push(cell);
                }
                Ok(None) => break Ok(page),
                Err(error) => break Err(error),
            }
            if page.len() == CELLS_PER_PAGE || size_bytes >= PAGE_BYTES {
                break Ok(page);
            }
        };
        Box::pin(std::future::ready(result))
    }

    fn seen(&self) -> CausalContext {
        self.seen.clone()
    }
}
