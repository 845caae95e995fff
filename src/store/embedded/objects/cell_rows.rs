//! Reads the rows of a data type in the order of their whole keys, from the header or from the tree.

use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::header::{Body, Header};
use super::packed_v4::PackedRows;
use crate::domain::cell::{CellKey, Path};
use crate::store::embedded::row_key::{self, DAMAGED_CELL, KEY_BYTES_MAX, PREFIX_BYTES, RowId};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::bulk::{Bulk, BulkBuilder};
use crate::store::embedded::tree::layers::{Gate, RestingRows, TreeView};
use crate::store::embedded::tree::view::{Borrowed, Flow, Range};
use crate::support::receipt::StoreError;

/// A key is cut if it has more bytes than this after its table and id.
const SUFFIX_BYTES_MAX: usize = KEY_BYTES_MAX - PREFIX_BYTES;

/// The rows of cells and floors. All keys here are without their table and id.
pub(super) struct CellRows {
    source: Source,
    /// The next row of the source, if it was read already.
    ahead: Option<(Bytes, Bytes)>,
    /// Buffered rows that precede `ahead`, and the index of the next one to return. They have whole keys, and values
    /// without the version byte.
    opened: Option<Box<(Bulk, usize)>>,
    pub(super) gate: Gate,
}

enum Source {
    /// The header of an object that an earlier format has packed.
    Packed(PackedRows),
    /// The tree, for a spread object.
    Stored(RestingRows, RowId),
    /// There are no rows, since the object has no data type, or has its cells in a tree.
    None,
}

impl Source {
    fn visit(&mut self, gate: &mut Gate, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        match self {
            Self::Packed(rows) => rows.visit_cells(visit),
            Self::Stored(rows, _) => rows.visit(gate, |key, value| visit(suffix(key)?, value)),
            Self::None => Ok(ControlFlow::Continue(())),
        }
    }
}

fn suffix(key: Borrowed<'_>) -> Result<Borrowed<'_>, StoreError> {
    let Some(suffix) = key.bytes().get(PREFIX_BYTES..) else { return Err(DAMAGED_CELL) };
    Ok(key.part(suffix))
}

impl CellRows {
    /// All rows at and under `path` from `from` on, and possibly others.
    pub(super) fn new(view: &TreeView, header: &Header, path: &Path, from: Option<&CellKey>) -> Self {
        let source = match (header.data_type, &header.body) {
            (None, _) | (_, Body::Packed(_)) => Source::None,
            (Some(_), Body::PackedV4(rows)) => Source::Packed(rows.clone()),
            (Some(data_type), Body::Spread) => {
                let prefix = row_key::subtree(data_type, path);
                let mut range = Range::prefix(row_key::scan_prefix(&prefix));
                if let Some(from) = from {
                    let start = row_key::cells(data_type, from);
                    let start = row_key::scan_prefix(&start);
                    if *start > prefix[..] {
                        range.start = Bound::Included(start.to_vec());
                    }
                }
                Source::Stored(view.iter_resting(range), data_type)
            }
        };
        Self { source, ahead: None, opened: None, gate: Gate::OPEN }
    }

    /// Skips rows before the floors and cells of `field`. Rows that are already in memory may remain.
    pub(super) fn skip_to(&mut self, field: &Path) -> Result<(), StoreError> {
        let Source::Stored(rows, data_type) = &mut self.source else { return Ok(()) };
        self.gate.stopped_bytes = 0;
        rows.skip_to(row_key::scan_prefix(&row_key::subtree(*data_type, field)))
    }

    /// The size of the rows that were read ahead, in bytes.
    pub(super) fn opened_bytes(&self) -> usize {
        self.opened.as_ref().map_or(0, |opened| opened.0.size_bytes())
    }

    fn next_opened(&mut self) -> Option<(Bytes, Bytes)> {
        let (rows, at) = self.opened.as_deref_mut()?;
        let row = rows.key(*at).zip(rows.value(*at));
        *at += 1;
        if *at == rows.len() {
            self.opened = None;
        }
        row
    }

    /// Lends the next rows to a visitor, until it breaks. It gets whole keys, and values without their versions.
    pub(super) fn visit(&mut self, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        loop {
            if let Some((key, value)) = self.next_opened() {
                if visit((&key).into(), (&value).into())?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            } else if let Some(row) = self.ahead.take() {
                self.open(row)?;
            } else {
                let flow = self.source.visit(
                    &mut self.gate,
                    #[inline(always)]
                    |key, value| {
                        if key.len() > SUFFIX_BYTES_MAX {
                            self.ahead = Some((key.to_bytes(), value.to_bytes()));
                            return Ok(ControlFlow::Break(()));
                        }
                        visit(key, value.part(row_value::split(value.bytes())?.1))
                    },
                )?;
                if self.ahead.is_none() {
                    return Ok(flow);
                }
            }
        }
    }

    /// Opens a row. Cut keys are in the order of their hashes. So this also reads all rows whose keys have the same
    /// beginning, and sorts them by their whole keys.
    fn open(&mut self, (key, value): (Bytes, Bytes)) -> Result<(), StoreError> {
        let mut group = BulkBuilder::default();
        let mut add = |key: Borrowed<'_>, value: Borrowed<'_>| {
            let (whole, content) = row_value::split(value.bytes())?;
            let key = whole.map_or(Ok(key), |whole| suffix(value.part(whole)))?;
            group.push(&key, Some(content));
            Ok::<_, StoreError>(())
        };
        add((&key).into(), (&value).into())?;
        if key.len() > SUFFIX_BYTES_MAX {
            let mut gate = Gate::OPEN;
            let _ended = self.source.visit(&mut gate, |next, value| {
                if !next.starts_with(&key[..SUFFIX_BYTES_MAX]) {
                    self.ahead = Some((next.to_bytes(), value.to_bytes()));
                    return Ok(ControlFlow::Break(()));
                }
                add(next, value)?;
                Ok(ControlFlow::Continue(()))
            })?;
        }
        self.opened = Some(Box::new((group.finish(), 0)));
        Ok(())
    }
}
