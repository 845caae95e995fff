//! The content of a small object. It is inside the header, so that the whole object is a single row in the store.

use std::future::ready;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::dot::{ActorId, Time};
use crate::domain::selection::Selection;
use crate::store::embedded::options::RowLimits;
use crate::store::encoding::cell_tree::CellTree;
use crate::store::{CellPages, StoreFuture};
use crate::support::receipt::StoreError;

/// Most objects have one writer.
pub(crate) type ActorList = SmallVec<(ActorId, Option<Time>), 1>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Packed {
    /// The slot of each sibling, and the value that its row would have.
    pub(crate) siblings: SmallVec<(u32, Bytes), 1>,
    pub(crate) tree: CellTree,
}

impl Packed {
    pub(super) fn sibling(&self, slot: u32) -> Option<&Bytes> {
        self.siblings.iter().find(|(own, _)| *own == slot).map(|(_, value)| value)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.tree.size().bytes + self.siblings.iter().map(|(_, value)| value.len()).sum::<usize>()
    }

    pub(super) fn exceeds(&self, limits: RowLimits) -> bool {
        self.tree.size().cells + self.siblings.len() > limits.packed_cells_max
            || self.size_bytes() > limits.packed_size_bytes_max
    }
}

/// The cells of a packed object at and under a path, as one page.
pub(super) struct PackedPage {
    /// `None` once the page has been read.
    pub(super) tree: Option<CellTree>,
    pub(super) actors: ActorList,
    pub(super) path: Path,
    /// Cells before this one are left out.
    pub(super) from: Option<CellKey>,
    pub(super) seen: CausalContext,
}

impl PackedPage {
    fn take_cells(&mut self) -> Result<Vec<Cell>, StoreError> {
        let Some(tree) = self.tree.take() else { return Ok(Vec::new()) };
        let mut cells = Vec::with_capacity(if self.path.fields().is_empty() {
            tree.size().cells.min(tree.size().bytes)
        } else {
            0
        });
        tree.cells_within(&self.actors, &self.path, &mut cells)?;
        if let Some(from) = &self.from {
            cells.retain(|cell| cell.key >= *from);
        }
        Ok(cells)
    }
}

impl CellPages for PackedPage {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(ready(self.take_cells()))
    }

    fn select(&self, selections: &[Selection]) -> Result<Option<Vec<Cell>>, StoreError> {
        let Some(tree) = self.tree.as_ref().filter(|_| self.path.fields().is_empty() && self.from.is_none()) else {
            return Ok(None);
        };
        let mut cells = Vec::with_capacity(2 * selections.len());
        selections.iter().try_for_each(|selection| tree.select(&self.actors, selection, &mut cells))?;
        Ok(Some(cells))
    }

    fn fold<'a>(
        &'a mut self,
        folder: &'a mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> StoreFuture<'a, Result<bool, Full>> {
        let folded = match self.tree.take_if(|_| self.from.is_none()) {
            Some(tree) => tree.fold(&self.actors, &self.path, folder),
            None => self.take_cells().map(|cells| cells.iter().try_for_each(|cell| folder.push(cell))),
        };
        Box::pin(ready(folded.map(|folded| folded.map(|()| false))))
    }

    fn seen(&self) -> CausalContext {
        self.seen.clone()
    }
}
