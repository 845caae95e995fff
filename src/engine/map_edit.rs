//! Decides whether a map is small enough to be compared with its replacement in memory.

use super::reads::next_page;
use super::{EngineError, Inner};
use crate::domain::cell::Cell;
use crate::domain::key::ObjectName;
use crate::store::Demand;
use crate::support::budget::Allowance;
use crate::support::receipt::Receipt;

const COMPARED_BYTES_MAX: usize = 32 * 1024 * 1024;

impl Inner {
    /// Reserves memory for all cells of a map, and also returns their number. Returns `None` if the map is too large.
    /// This may wait for memory, so call it before locking the object.
    pub(super) async fn reserve_for_edit(
        &self,
        name: &ObjectName,
        demand: Demand,
    ) -> Result<Option<(Allowance, usize)>, EngineError> {
        // A write must not wait for the memory of responses, which slow readers or its own batch may hold.
        let mut receipt = Receipt::default();
        receipt.memory = Allowance::new(&self.options.budget.comparisons, demand.timeout);
        let mut pages = self.open_whole(name, demand, &mut receipt).await?.pages;
        let (mut cells, mut size_bytes) = (0, 0);
        while let Some(page) = next_page(&mut *pages, &mut receipt.memory).await? {
            cells += page.len();
            size_bytes += page.iter().map(Cell::size_bytes).sum::<usize>();
            if size_bytes > COMPARED_BYTES_MAX {
                return Ok(None);
            }
        }
        drop(pages);
        receipt.memory.release();
        receipt.memory.take(size_bytes).await?;
        Ok(Some((receipt.memory, cells)))
    }
}
