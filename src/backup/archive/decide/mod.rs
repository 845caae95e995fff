//! The decisions about roles and histories (`archive-format.md`). They depend only on the tree of histories and on the
//! time that is passed in, and do no I/O. `failover` carries them out.

pub(super) mod losses;
pub(super) mod placement;
pub(super) mod promotion;
pub(super) mod route;
pub(super) mod standing;

use std::time::Duration;

/// A primary checks for a promotion and a ping at least this often.
pub(super) const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The time for one round of requests between two servers.
const ROUND_TRIP_TIME: Duration = Duration::from_secs(2);
/// A primary that does not respond within this time is taken to be down.
pub(super) const SILENCE_TIME: Duration = POLL_INTERVAL_MAX.saturating_mul(2).saturating_add(ROUND_TRIP_TIME);
