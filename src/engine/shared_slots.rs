//! Limits how many writes of clients a server sends to a shared store at a time. Further writes wait here, before their
//! deadline begins. In the store's own queue, they would wait for each of their steps, and time out.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::EngineError;
use crate::store::Demand;

pub(super) type Slot<'a> = SemaphorePermit<'a>;

pub(super) struct SharedSlots {
    unconditional: Pool,
    /// A conditional write can wait for other servers and datacenters, which must not hold up the other writes.
    conditional: Pool,
}

struct Pool {
    slots: Semaphore,
    /// Further reservations of idempotency keys wait here. A write that has reserved its key would otherwise wait behind
    /// all of them, and its reservation would lapse.
    reservations: Semaphore,
}

impl Pool {
    fn new(slots: usize) -> Self {
        Self { slots: Semaphore::new(slots), reservations: Semaphore::new(slots / 2) }
    }
}

impl SharedSlots {
    pub(super) fn new() -> Self {
        Self { unconditional: Pool::new(1024), conditional: Pool::new(512) }
    }

    fn pool(&self, demand: Demand) -> &Pool {
        if demand.is_conditional { &self.conditional } else { &self.unconditional }
    }

    pub(super) async fn for_write(&self, demand: Demand) -> Result<Slot<'_>, EngineError> {
        acquire(&self.pool(demand).slots, demand.timeout).await
    }

    pub(super) async fn for_reservation(&self, demand: Demand) -> Result<[Slot<'_>; 2], EngineError> {
        Ok([acquire(&self.pool(demand).reservations, demand.timeout).await?, self.for_write(demand).await?])
    }
}

async fn acquire(semaphore: &Semaphore, patience: Duration) -> Result<Slot<'_>, EngineError> {
    timeout(patience, semaphore.acquire()).await.ok().and_then(Result::ok).ok_or(EngineError::Timeout)
}
