//! Objects that may have an increment with an idempotency key on some replicas only.
//!
//! An actor's share of a counter replaces its last one. If the next update missed that increment, it would be lost,
//! and a retry that finds its proof would not make it again. So that update first reads all replicas.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::domain::cell::Element;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::store::cassandra::database::Partition;
use crate::store::cassandra::reads::Reader;
use crate::store::cassandra::requests::{Effort, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::CONTENT;
use crate::support::receipt::StoreError;

/// With so many objects in doubt, a server takes no more keys.
const DOUBTS_MAX: usize = 10_000;
const PAGE_ROWS: usize = 1_000;

/// The objects, each with the time of that write.
#[derive(Default)]
pub(in crate::store::cassandra) struct Doubts(Mutex<HashMap<ObjectName, Time>>);

impl Doubts {
    /// Notes a write whose outcome is unknown. The caller still has its turn.
    pub(in crate::store::cassandra) fn note(&self, name: &ObjectName, delta: &Delta) {
        if delta.puts.iter().any(|cell| matches!(cell.key.element, Element::Counter | Element::Hll)) {
            self.0.lock().insert(name.detached(), delta.dot.time);
        }
    }

    pub(in crate::store::cassandra) fn are_too_many(&self) -> bool {
        self.0.lock().len() >= DOUBTS_MAX
    }

    pub(in crate::store::cassandra) fn forget_before(&self, time: Time) {
        self.0.lock().retain(|_, written| *written >= time);
    }

    pub(in crate::store::cassandra) fn contains(&self, name: &ObjectName) -> bool {
        self.0.lock().contains_key(name)
    }

    /// Ends the doubt about an object, unless another write raises a new one meanwhile.
    pub(in crate::store::cassandra) async fn settle(
        &self,
        name: &ObjectName,
        reader: &Reader,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let Some(written) = self.0.lock().get(name).copied() else { return Ok(()) };
        Box::pin(repair(rows::partition(name), reader, effort)).await?;
        let mut objects = self.0.lock();
        if objects.get(name) == Some(&written) {
            objects.remove(name);
        }
        Ok(())
    }
}

/// Gives all replicas the cells that any of them has. A read repairs only the rows that it reads.
pub(in crate::store::cassandra) async fn repair(
    object: Partition,
    reader: &Reader,
    effort: Effort,
) -> Result<(), StoreError> {
    let read =
        |effort| reader.requests.repair(Stream::new(object.clone(), rows::sections_to(CONTENT), PAGE_ROWS), effort);
    reader.with_all_replicas(effort, read).await
}
