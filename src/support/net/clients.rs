//! Closes the open connections of a listener, which keeps accepting new ones.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The connections of one listener. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clients(Arc<Mutex<Option<CancellationToken>>>);

impl Clients {
    /// The token that ends a new connection. It is also cancelled by `stopping`, which must be the same in every call.
    pub(crate) fn add(&self, stopping: &CancellationToken) -> CancellationToken {
        // Each connection has its own token, because the lock of a shared one would slow them down.
        self.0.lock().get_or_insert_with(|| stopping.child_token()).child_token()
    }

    /// Returns a token that ends the connections that are open now, but no later ones.
    pub(crate) fn take(&self) -> Option<CancellationToken> {
        self.0.lock().take()
    }
}
