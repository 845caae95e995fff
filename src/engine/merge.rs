//! Merges cells and floors from elsewhere into objects: from another replica, or from a cluster that is replaced.

use super::{Engine, EngineError};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::floor::Floor;
use crate::domain::key::ObjectName;
use crate::domain::quorum::Level;
use crate::receipt::Receipt;

impl Engine {
    /// Merges cells and floors into an object, all or none. The cells keep their dots. States may come in any order and
    /// more than once, and the object is always the same in the end. For this the store must keep floors as long as
    /// older cells can arrive (see the [contract](crate::store)).
    ///
    /// # Errors
    /// When the name is too long, the bucket type does not exist, or the store fails.
    pub async fn merge(
        &self,
        name: &ObjectName,
        cells: Vec<Cell>,
        floors: Vec<Floor>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let inner = &self.inner;
        inner.check_name(name)?;
        let brought_bytes = cells.iter().map(Cell::size_bytes).sum();
        let props = inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        let demand = inner.demand(Level::majority(props.n_val), None);
        let _permit = inner.permit(name, brought_bytes, demand.timeout).await?;
        let resolve = |_| {
            let delta = Delta::merging(inner.clock.draw()?, cells, floors);
            Ok(Some(delta).filter(|delta| !delta.is_empty()))
        };
        let _sync = inner.sync_on_write(&props, None, receipt);
        inner.update(name, Vec::new(), demand, receipt, resolve).await?;
        Ok(())
    }
}
