//! Offers the content of an object to the engine, page by page.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::blocks::Blocks;
use super::database::Row;
use super::datacenters::Arrived;
use super::read_context::{Beginning, Shown};
use super::reads::{Look, PAGE_ROWS, Reader};
use super::requests::Effort;
use super::rows;
use crate::domain::cell::{Cell, CellKey, Element, Path};
use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;
use crate::domain::listed_cells::ListedCells;
use crate::domain::selection::LiveCells;
use crate::store::{CellPages, CellRange, OpenObject, StoreFuture};
use crate::support::budget::Allowance;
use crate::support::receipt::StoreError;

impl Reader {
    /// Reads an object's values with its deadline `register`, and opens a range of its content. It starts again if the
    /// object is deleted meanwhile. Without `memory`, large values are left out. Each block of content may take as long
    /// as `patience`.
    pub(super) async fn open(
        self: &Arc<Self>,
        name: &ObjectName,
        (range, register): (&CellRange, Option<&CellKey>),
        mut memory: Option<&mut Allowance>,
        (effort, patience): (Effort, Duration),
    ) -> Result<OpenObject, StoreError> {
        let is_hurried = memory.as_ref().is_some_and(|memory| memory.is_hurried());
        loop {
            let mut look = self.look(name, memory.as_deref_mut(), effort).await?;
            if let Some(register) = register {
                self.add_to_values(name, &mut look, register, effort).await?;
            }
            if let Some(object) = look.open(self, (name, range), patience, is_hurried).await? {
                return Ok(object);
            }
            if self.requests.clock.wall() >= effort.deadline {
                return Err(StoreError::Changing);
            }
        }
    }
}

impl Look {
    /// Returns the values and a range of the content, or `None` if the object has been deleted since this look. To find
    /// that out, it reads the first block of a large content now, unless the range expects no keys. If `is_hurried`, that
    /// block does not wait for memory.
    pub(super) async fn open(
        self,
        reader: &Arc<Reader>,
        (name, range): (&ObjectName, &CellRange),
        patience: Duration,
        is_hurried: bool,
    ) -> Result<Option<OpenObject>, StoreError> {
        let Self { at, shown, arrived, values, content, context } = self;
        // Without writers there is no content to read, and the context of this read is final.
        let content = content.or_else(|| shown.writers_of_content().next().is_none().then(Vec::new));
        let pages: Box<dyn CellPages> = match content {
            Some(mut cells) => {
                cells.retain(|cell| range.contains(&cell.key));
                let cells = LiveCells::new(cells).all().to_vec();
                Box::new(OnePage { cells, context })
            }
            None => {
                let (name, range, shown) = (name.clone(), range.clone(), shown.without_counts());
                let mut blocks = Blocks::new(reader.clone(), (&name, &range), (at.clone(), shown.clone()), patience);
                let rows = match range.keys_max {
                    0 => VecDeque::new(),
                    _ => match blocks.next(is_hurried).await {
                        Err(StoreError::Changing) if blocks.is_deleted() => return Ok(None),
                        rows => rows?.into(),
                    },
                };
                let remote = arrived.map(|arrived| {
                    let mut listed = arrived.empty_list();
                    arrived.list(&mut listed, &values, &context, &shown);
                    RemoteCells { arrived, first_context: context, listed, has_pages: false }
                });
                let reader = reader.clone();
                Box::new(ContentPages { reader, name, range, blocks, rows, last_reread: None, at, shown, remote })
            }
        };
        Ok(Some(OpenObject { values: LiveCells::new(values), pages }))
    }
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
    range: CellRange,
    blocks: Blocks,
    /// The rest of the current block.
    rows: VecDeque<Row>,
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
                    self.rows = self.blocks.next(false).await?.into();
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
                cells.retain(|cell| self.range.contains(&cell.key));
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

    fn skip_to(&mut self, field: &Path) -> Result<(), StoreError> {
        let from = self.range.from.insert(CellKey { path: field.clone(), element: Element::Presence });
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
