//! Merges cells and floors from elsewhere into objects: from another replica, from a backup, or from a cluster that is
//! replaced.

use bytes::Bytes;

use super::{Engine, EngineError};
use crate::domain::cell::{Cell, Element, Payload};
use crate::domain::delta::Delta;
use crate::domain::floor::Floor;
use crate::domain::key::ObjectName;
use crate::domain::object_size;
use crate::domain::quorum::Level;
use crate::receipt::Receipt;

/// The approximate memory for a cell, without its member and value, in bytes.
const CELL_BYTES: usize = 64;

/// The approximate memory for a cell, in bytes.
fn size_bytes(cell: &Cell) -> usize {
    let member_bytes = if let Element::Member(member) = &cell.key.element { member.len() } else { 0 };
    let payload_bytes = match &cell.payload {
        Payload::Mark | Payload::Counter(_) => 0,
        Payload::Register(register) => register.value.as_ref().map_or(0, Bytes::len),
        Payload::Hll(registers) => registers.packed().len(),
        Payload::Content(content) => object_size::content_bytes(content),
    };
    CELL_BYTES + member_bytes + payload_bytes
}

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
        let brought_bytes = cells.iter().map(size_bytes).sum();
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
