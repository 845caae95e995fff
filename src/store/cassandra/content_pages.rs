//! Offers the content of an object to the engine, page by page.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::blocks::Blocks;
use super::database::Row;
use super::datacenters::Arrived;
use super::read_context::{Beginning, Shown};
use super::reads::{Look, PAGE_ROWS, Reader};
use super::rows;
use crate::domain::cell::{Cell, CellKey, Element, Path};
use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;
use crate::domain::listed_cells::ListedCells;
use crate::domain::selection::LiveCells;
use crate::store::{CellPages, OpenObject, StoreFuture};
use crate::support::receipt::StoreError;

impl Look {
    /// Returns the values, and the content at or below a path from `from` on. With `reads_ahead`, the first block of a
    /// large content is read now.
    pub(super) async fn open(
        self,
        reader: &Arc<Reader>,
        (name, path, from): (&ObjectName, Path, Option<CellKey>),
        patience: Duration,
        reads_ahead: bool,
    ) -> Result<OpenObject, StoreError> {
        let Self { at, shown, arrived, values, content, context } = self;
        // Without writers there is no content to read, and the context of this read is final.
        let content = content.or_else(|| shown.writers_of_content().next().is_none().then(Vec::new));
        let pages: Box<dyn CellPages> = match content {
            Some(mut cells) => {
                cells.retain(|cell| is_in_part(cell, &path, from.as_ref()));
                let cells = LiveCells::new(cells).all().to_vec();
                Box::new(OnePage { cells, context })
            }
            None => {
                let part = (name.clone(), path.clone(), from.as_ref().map(rows::first_place));
                let (name, shown) = (name.clone(), shown.without_counts());
                let mut blocks = Blocks::new(reader.clone(), part, (at.clone(), shown.clone()), patience);
                let rows = if reads_ahead { blocks.next().await?.into() } else { VecDeque::new() };
                let remote = arrived.map(|arrived| {
                    let mut listed = arrived.empty_list();
                    arrived.list(&mut listed, &values, &context, &shown);
                    RemoteCells { arrived, first_context: context, listed, has_pages: false }
                });
                let reader = reader.clone();
                Box::new(ContentPages { reader, name, path, blocks, rows, from, last_reread: None, at, shown, remote })
            }
        };
        Ok(OpenObject { values: LiveCells::new(values), pages })
    }
}

fn is_in_part(cell: &Cell, path: &Path, from: Option<&CellKey>) -> bool {
    cell.key.path.is_within(path) && from.is_none_or(|from| cell.key >= *from)
}

/// The content of a small object.
struct OnePage {
    cells: Vec<Cell>,
    context: CausalContext,
}

impl CellPages for OnePage {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(std::future::ready(Ok(std::mem::take(&mut self.cells))))
    }

    fn seen(&self) -> CausalContext {
        self.context.clone()
    }
}

/// The content of a large object. It has all writes that were complete before the read, and maybe later ones.
struct ContentPages {
    reader: Arc<Reader>,
    name: ObjectName,
    path: Path,
    blocks: Blocks,
    /// The rest of the current block.
    rows: VecDeque<Row>,
    from: Option<CellKey>,
    /// The last register that the previous page has [read again](super::moved_registers).
    last_reread: Option<Path>,
    /// The state of this server when the heads were read, and their writes.
    at: Beginning,
    shown: Shown,
    remote: Option<RemoteCells>,
}

/// What the pages have shown of other datacenters' writes.
struct RemoteCells {
    arrived: Arrived,
    /// The context that applies until a page is read.
    first_context: CausalContext,
    listed: ListedCells,
    has_pages: bool,
}

impl CellPages for ContentPages {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(async move {
            loop {
                if self.rows.is_empty() {
                    self.rows = self.blocks.next().await?.into();
                }
                // Rows with the same place stay on one page.
                let Some(last) = self.rows.iter().take(PAGE_ROWS).next_back().map(rows::place_of) else {
                    return Ok(Vec::new());
                };
                let rows: Vec<_> =
                    self.rows.drain(..self.rows.partition_point(|row| rows::place_of(row) <= last)).collect();
                let effort = self.reader.requests.read_within(self.blocks.patience);
                let mut cells = Vec::with_capacity(rows.len());
                for row in self.reader.decode(&rows::partition(&self.name), rows, effort).await? {
                    cells.push(rows::cell(&row)?);
                }
                // The page may have ended between the presence of a register and its value.
                cells.retain(|cell| Some(&cell.key.path) != self.last_reread.as_ref());
                let reread = self.reader.complete_registers(&self.name, &mut cells, |_| true, effort).await?;
                self.last_reread = reread.into_iter().next_back();
                // Count after filtering, because a skip can reread rows that were already counted.
                cells.retain(|cell| is_in_part(cell, &self.path, self.from.as_ref()));
                cells.iter().for_each(|cell| self.shown.count(cell.dot));
                if let Some(remote) = &mut self.remote {
                    remote.arrived.list(&mut remote.listed, &cells, &remote.first_context, &self.shown);
                    remote.has_pages = true;
                }
                if !cells.is_empty() {
                    return Ok(LiveCells::new(cells).all().to_vec());
                }
            }
        })
    }

    fn expect_few(&mut self, keys: usize) {
        self.blocks.rows_max = self.blocks.rows_max.min(keys.saturating_mul(self.shown.writers_of_content().count()));
    }

    fn skip_to(&mut self, field: &Path) -> Result<(), StoreError> {
        let from = self.from.insert(CellKey { path: field.clone(), element: Element::Presence });
        let place = rows::first_place(from);
        self.rows.drain(..self.rows.partition_point(|row| rows::place_of(row) < place));
        self.blocks.from = self.blocks.from.take().max(Some(place));
        Ok(())
    }

    fn seen(&self) -> CausalContext {
        // The content was read after the heads, so no head is fresh.
        let judged = self.shown.judge(&self.at, Some(&self.shown), self.reader.bounds);
        let mut context = self.shown.context(&judged);
        match &self.remote {
            Some(remote) if !remote.has_pages => context = remote.first_context.clone(),
            Some(remote) => context = remote.arrived.limit(&context, &self.shown).with_listed(remote.listed.clone()),
            None => {}
        }
        self.reader.known.learn(&self.name, &context);
        context
    }
}
