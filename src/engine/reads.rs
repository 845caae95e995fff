//! Reads for clients. They take their memory from the budget, so every answer has it before it is built. It stays with
//! the request's receipt.

use std::sync::Arc;
use std::time::Duration;

use super::{EngineError, Inner};
use crate::domain::cell::Cell;
use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Ahead, CellPages, CellRange, Demand, OpenObject, Seen, StoreFuture};
use crate::support::budget::Allowance;
use crate::support::receipt::{Receipt, StoreError};

impl Inner {
    /// Reads what [`Expiry::selections`] selects.
    pub(super) async fn read_values(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        demand: Demand,
        receipt: &mut Receipt,
    ) -> Result<Seen, StoreError> {
        receipt.memory.draw_on(&self.options.budget.answers, demand.timeout);
        self.store.read(name, &expiry.selections(), demand, receipt).await
    }

    /// Opens a range of an object.
    pub(super) fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        range: CellRange,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        receipt.memory.draw_on(&self.options.budget.answers, demand.timeout);
        self.store.open_object(name, range, None, demand, receipt)
    }

    /// Opens a whole object.
    pub(super) fn open_whole<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        self.open_object(name, CellRange::whole(), demand, receipt)
    }

    /// Opens a whole object, whose values include [`Expiry::selections`].
    #[inline]
    pub(super) fn open_expiring<'a>(
        &'a self,
        name: &'a ObjectName,
        expiry: &'a Expiry,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        receipt.memory.draw_on(&self.options.budget.answers, demand.timeout);
        self.store.open_object(name, CellRange::whole(), expiry.register(), demand, receipt)
    }

    /// Makes the next reads fail rather than wait for memory, as those must that hold the lock of an object.
    pub(super) fn hurry(&self, receipt: &mut Receipt) {
        receipt.memory.draw_on(&self.options.budget.answers, Duration::ZERO);
        receipt.memory.patience = Duration::ZERO;
    }
}

/// Lets reads wait again. Returns the result of a [hurried](Inner::hurry) one, or `None` if it has found no memory.
pub(super) fn unhurried<T>(
    read: Result<T, StoreError>,
    demand: Demand,
    receipt: &mut Receipt,
) -> Result<Option<T>, StoreError> {
    receipt.memory.patience = demand.timeout;
    match read {
        Err(StoreError::NoMemory) => Ok(None),
        read => read.map(Some),
    }
}

/// Sends the value of data type content to a sink while the content is read. Returns the client's context for this
/// value.
///
/// # Errors
/// [`EngineError::ValueTooLarge`] when the sink takes no more.
pub(super) async fn send_value(
    data_type: DataType,
    mut pages: Box<dyn CellPages>,
    sink: &mut (dyn ValueSink + Send),
    memory: &mut Allowance,
) -> Result<CausalContext, EngineError> {
    let mut unselected = None;
    if let Some(observation) = sink.observation() {
        observation.cells = pages.select(&observation.selections)?.map(LiveCells::new);
        unselected = observation.cells.is_none().then(|| observation.selections.clone());
    }
    let Some(selections) = unselected else {
        fold(&mut *pages, Folder::new(data_type, sink), memory).await?;
        return Ok(pages.seen());
    };
    let mut observed = ObservedPages { pages, selections, cells: Vec::new() };
    fold(&mut observed, Folder::new(data_type, sink), memory).await?;
    sink.observation().into_iter().for_each(|it| it.cells = Some(LiveCells::new(std::mem::take(&mut observed.cells))));
    Ok(observed.seen())
}

/// Keeps the selected cells of the pages that pass through it.
struct ObservedPages {
    pages: Box<dyn CellPages>,
    selections: Arc<[Selection]>,
    cells: Vec<Cell>,
}

impl CellPages for ObservedPages {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        Box::pin(async {
            let page = self.pages.next().await?;
            let is_selected = |cell: &&Cell| self.selections.iter().any(|selection| selection.takes(&cell.key));
            self.cells.extend(page.iter().filter(is_selected).cloned());
            Ok(page)
        })
    }

    fn ahead(&self) -> Ahead {
        self.pages.ahead()
    }

    fn seen(&self) -> CausalContext {
        self.pages.seen()
    }
}

/// Gives all cells to a folder, and ends its value. Other requests get their turn between two pages.
///
/// # Errors
/// [`EngineError::ValueTooLarge`] when the sink takes no more.
pub(super) async fn fold(
    pages: &mut dyn CellPages,
    mut folder: Folder<'_, dyn ValueSink + Send + '_>,
    memory: &mut Allowance,
) -> Result<(), EngineError> {
    let too_large = |Full| EngineError::ValueTooLarge;
    loop {
        memory.make_room(pages.ahead().bytes).await?;
        let has_more = pages.fold(&mut folder).await?.map_err(too_large)?;
        memory.take(folder.new_bytes()).await?;
        if !has_more {
            folder.close().map_err(too_large)?;
            return Ok(folder.check_exact()?);
        }
        tokio::task::yield_now().await;
    }
}

/// Reads the next page; `None` at the end. Other requests get their turn first. The caller takes the memory for what it
/// keeps.
pub(crate) async fn next_page(
    pages: &mut dyn CellPages,
    memory: &mut Allowance,
) -> Result<Option<Vec<Cell>>, StoreError> {
    tokio::task::yield_now().await;
    memory.make_room(pages.ahead().bytes).await?;
    let page = pages.next().await?;
    Ok((!page.is_empty()).then_some(page))
}
