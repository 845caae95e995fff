//! Reads the packed rows of formats 3 and 4, which repeat the path, actor and time for each cell. The next write of an
//! object converts them to a [tree](crate::store::encoding::cell_tree).

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::domain::cell::Cell;
use crate::store::embedded::row_key::{CELLS, PREFIX_BYTES};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::view::{Borrowed, Flow};
use crate::store::encoding::varint::take_string;
use crate::support::receipt::StoreError;

const DAMAGED: StoreError = StoreError::Damaged { what: "packed rows" };

/// Rows in the order of their keys, so cells come before siblings. The keys omit the object's ids.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PackedRows {
    encoded: Bytes,
    /// The offset at which [`visit_cells`](Self::visit_cells) continues.
    start: usize,
}

/// The table, the rest of the key, and the value.
#[inline(always)]
fn take_row<'a>(rows: &mut &'a [u8]) -> Option<(u8, &'a [u8], &'a [u8])> {
    Some((*rows.split_off_first()?, take_string(rows)?, take_string(rows)?))
}

impl PackedRows {
    pub(super) fn new(encoded: Bytes) -> Self {
        Self { encoded, start: 0 }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let mut rest = &self.encoded[..];
        while !rest.is_empty() {
            let Some((table, suffix, value)) = take_row(&mut rest) else { return Err(DAMAGED) };
            if key.first() == Some(&table) && key.get(PREFIX_BYTES..) == Some(suffix) {
                return Ok(Some(self.encoded.slice_ref(value)));
            }
        }
        Ok(None)
    }

    /// Lends the next rows of cells to a visitor, until it breaks. It gets the keys without their tables and ids.
    #[inline]
    pub(super) fn visit_cells(&mut self, mut visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        let encoded = Borrowed::from(&self.encoded);
        while let Some(mut rest @ [CELLS, ..]) = encoded.bytes().get(self.start..) {
            let Some((_, suffix, value)) = take_row(&mut rest) else { return Err(DAMAGED) };
            self.start = encoded.len() - rest.len();
            if visit(encoded.part(suffix), encoded.part(value))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(super) fn cells(&self) -> Result<Vec<Cell>, StoreError> {
        let mut cells = Vec::new();
        let _ended = self.clone().visit_cells(|suffix, value| {
            let key = [&[CELLS; PREFIX_BYTES], suffix.bytes()].concat();
            cells.push(row_value::decode_cell(&key, &value.to_bytes())?.ok_or(DAMAGED)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(cells)
    }
}
