//! Writes the cells of a dump into a store that serves nobody. They keep their dots. No limit of the configuration
//! applies, since a store has taken them before.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::clock::HybridClock;
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::key::ObjectName;
use crate::domain::presence::presence_of;
use crate::domain::quorum::Level;
use crate::domain::selection::Selection;
use crate::receipt::{Receipt, StoreError};
use crate::store::write_budget::WritePermit;
use crate::store::{Demand, Store};

/// How often a write is tried while a database is overloaded or away. The same cells may be written twice.
const ATTEMPTS_MAX: u32 = 8;
/// The pause grows by this after each attempt.
const PAUSE: Duration = Duration::from_secs(1);

/// Fills a store. The caller makes the writes of one object one after another.
pub(crate) struct Loader {
    store: Arc<dyn Store>,
    clock: HybridClock,
    demand: Demand,
}

impl Loader {
    pub(crate) fn new(store: Arc<dyn Store>) -> Result<Self, StoreError> {
        // This is a quorum of however many replicas there are, within the store's own deadline.
        let demand = Demand { level: Level::majority(3), timeout: Duration::ZERO, is_conditional: false };
        Ok(Self { clock: HybridClock::new(store.clone())?, store, demand })
    }

    /// Waits until the store has memory for a write of this size.
    pub(crate) async fn permit(&self, bytes: usize) -> Option<WritePermit> {
        // The store has each byte in its rows, and in the entry that waits for the log.
        Some(self.store.write_budget()?.acquire(bytes.saturating_mul(2)).await)
    }

    /// Adds cells to an object.
    pub(crate) async fn load(&self, name: &ObjectName, cells: &[Cell]) -> Result<(), StoreError> {
        let _permit = self.permit(cells.iter().map(Cell::size_bytes).sum()).await;
        for attempt in 1..ATTEMPTS_MAX {
            match self.commit(name, cells).await {
                Err(StoreError::NotGranted) => self.clock.give_up(),
                Err(StoreError::Unavailable { .. } | StoreError::Unanswered { .. } | StoreError::Overloaded) => {}
                ended => return ended,
            }
            sleep(PAUSE * attempt).await;
        }
        self.commit(name, cells).await
    }

    /// Whether the object shows all of these cells, or later ones of their actors.
    pub(crate) async fn are_live(&self, name: &ObjectName, cells: &[Cell]) -> Result<bool, StoreError> {
        let keys: Vec<_> = cells.iter().map(|cell| Selection::Key(cell.key.clone())).collect();
        let live = self.store.read(name, &keys, self.demand, &mut Receipt::default()).await?.cells;
        Ok(cells.iter().all(|cell| live.at(&cell.key).iter().any(|live| live.dot.actor == cell.dot.actor)))
    }

    async fn commit(&self, name: &ObjectName, cells: &[Cell]) -> Result<(), StoreError> {
        // A dump of Cassandra may have read the presence before these cells were written.
        let cells = cells.iter().cloned().chain(presence_of(cells)).collect();
        let delta = Delta::merging(self.clock.draw()?, cells, Vec::new());
        self.store.commit(name.clone(), delta, self.demand, &mut Receipt::default()).await
    }
}
