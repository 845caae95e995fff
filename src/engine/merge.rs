//! Merges cells and floors from elsewhere into objects: from another replica, or from a cluster that is replaced.

use std::cmp::Reverse;

use super::{Engine, EngineError};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::floor::Floor;
use crate::domain::key::ObjectName;
use crate::domain::selection::{LiveCells, Selection};
use crate::support::receipt::Receipt;
use crate::support::sorting::DynSort;

impl Engine {
    /// Merges cells and floors into an object, all or none. The cells keep their dots. States may come in any order and
    /// more than once, and the object is always the same in the end. For this the store must keep floors as long as
    /// older cells can arrive (see the [contract](crate::store)).
    ///
    /// Where objects expire, the cells are left out if an object with only them would have expired. They may be those of
    /// one that is gone here.
    ///
    /// # Errors
    /// When the name is too long, the bucket type does not exist, or the store fails.
    pub async fn merge(
        &self,
        name: &ObjectName,
        mut cells: Vec<Cell>,
        floors: Vec<Floor>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let inner = &self.inner;
        inner.check_name(name)?;
        let brought_bytes = cells.iter().map(Cell::size_bytes).sum();
        let props = inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        let demand = inner.majority_of(&props);
        let _permit = inner.permit(name, &props, brought_bytes, demand).await?;
        let expiry = inner.expiry(&props);
        if expiry.is_on() && inner.has_expired(&expiry, &selected(&cells, &expiry.selections())) {
            cells.clear();
        }
        let resolve = |_| {
            let delta = Delta::merging(inner.clock.draw()?, cells, floors);
            Ok(Some(delta).filter(|delta| !delta.is_empty()))
        };
        let _sync = inner.sync_on_write(&props, None, receipt);
        inner.update(name, Vec::new(), demand, receipt, resolve).await?;
        Ok(())
    }
}

/// The selected cells of a state. The state may have several of one actor at a key.
fn selected(cells: &[Cell], selections: &[Selection]) -> LiveCells {
    let is_value = |cell: &&Cell| selections.iter().any(|selection| selection.takes(&cell.key));
    let mut values: Vec<_> = cells.iter().filter(is_value).cloned().collect();
    // The first one is kept.
    values.dyn_sort_by_key(|cell| Reverse(cell.dot.time));
    LiveCells::new(values)
}
