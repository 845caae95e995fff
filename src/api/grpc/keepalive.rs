//! The times after which both sides of a connection notice that the other one is gone.

use std::time::Duration;

/// After this time without traffic, a ping is sent.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// If a ping is not answered within this time, the connection is closed.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
