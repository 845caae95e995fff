//! What the engine does differently if other datacenters accept writes independently.

use super::{Engine, Inner};
use crate::domain::key::ObjectName;
use crate::store::OtherDatacenters;
use crate::support::receipt::StoreError;

impl Engine {
    pub(crate) fn has_datacenter_conflict(&self) -> Option<bool> {
        Some(self.inner.store.mode().shared()?.has_datacenter_conflict())
    }

    pub(crate) fn datacenters(&self) -> Option<&dyn OtherDatacenters> {
        if self.is_shared() { self.inner.store.mode().datacenters() } else { None }
    }
}

impl Inner {
    /// See [`OtherDatacenters::consult`]. This does nothing if there are no such datacenters.
    pub(super) async fn consult_datacenters(&self, name: &ObjectName) -> Result<(), StoreError> {
        let Some(datacenters) = self.store.mode().datacenters() else { return Ok(()) };
        datacenters.consult(name, self.expiry_in(&name.bucket).register()).await
    }

    /// A number that changes whenever objects may have changed without feed entries.
    pub(super) fn feed_history(&self) -> u64 {
        self.buckets.history() ^ self.store.mode().datacenters().map_or(0, OtherDatacenters::feed_history)
    }
}
