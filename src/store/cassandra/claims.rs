//! Claims of objects. If conditional puts must exclude each other on all servers, a server claims the object before the
//! put. Other writes ignore claims.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::clock::Clock;
use super::database::Database;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

/// A server relies on its claim for this time. The database deletes the claim ten seconds later.
const RELIED_ON: Duration = Duration::from_secs(20);
/// The longest deadline of a write under a claim. The rest of that time is for the read before it.
pub(super) const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
/// The first pause before a claim is tried again, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(100)];
/// A server that has claimed an object continuously for this long lets other servers have a turn.
const TURN: Duration = Duration::from_secs(1);
/// The break after a turn. Every waiting server tries again within this time.
const BREAK: Duration = Duration::from_millis(125);

pub(super) struct Claims {
    database: Arc<dyn Database>,
    clock: Arc<dyn Clock>,
    /// A number that identifies this process.
    holder: u128,
    made: AtomicU64,
    /// The claims that ended within the last [`BREAK`], oldest first.
    released: Mutex<VecDeque<Released>>,
}

struct Released {
    claimed: Bytes,
    turn_began: Duration,
    at: Duration,
}

/// A claimed object. The claim ends when this is dropped.
pub(super) struct Claim {
    claims: Arc<Claims>,
    claimed: Bytes,
    holder: u128,
    /// When the server asked for the claim.
    asked: Duration,
    /// The start of this server's uninterrupted series of claims. `None` until the claim is granted.
    turn_began: Option<Duration>,
    /// How long it lasts after it is dropped.
    pub(super) lingers: Duration,
}

impl Claims {
    pub(super) fn new(database: Arc<dyn Database>, clock: Arc<dyn Clock>, holder: u128) -> Arc<Self> {
        Arc::new(Self { database, clock, holder, made: AtomicU64::new(0), released: Mutex::default() })
    }

    fn recently_released(&self) -> MutexGuard<'_, VecDeque<Released>> {
        let (mut released, now) = (self.released.lock().unwrap_or_else(PoisonError::into_inner), self.clock.passed());
        while released.front().is_some_and(|oldest| oldest.at + BREAK <= now) {
            released.pop_front();
        }
        released
    }

    fn turn_began(&self, claimed: &Bytes) -> Option<Duration> {
        self.recently_released().iter().rfind(|last| last.claimed == *claimed).map(|last| last.turn_began)
    }

    /// Waits until no other request has claimed the object, and claims it.
    pub(super) async fn claim(self: &Arc<Self>, name: &ObjectName, patience: Duration) -> Result<Claim, StoreError> {
        // Two requests of the same server need different holders, because they must exclude each other too.
        let holder = self.holder.wrapping_add(self.made.fetch_add(1, Ordering::Relaxed).into());
        let begun = self.clock.passed();
        let mut claim = Claim {
            claims: self.clone(),
            claimed: id_of(name),
            holder,
            asked: begun,
            turn_began: None,
            lingers: Duration::ZERO,
        };
        if self.turn_began(&claim.claimed).is_some_and(|began| began + TURN <= begun) {
            sleep(BREAK).await;
        }
        let turn_began = self.turn_began(&claim.claimed);
        let [mut pause, longest] = PAUSES;
        loop {
            match self.database.claim(&claim.claimed, holder).await {
                Ok(true) => {
                    claim.turn_began = turn_began.or(Some(claim.asked));
                    return Ok(claim);
                }
                // If the answer to an earlier attempt was lost, the next attempt finds out whether it has succeeded.
                Ok(false) => {}
                Err(error) if error.may_pass() => {}
                Err(error) => return Err(error.told(true)),
            }
            if self.clock.passed() + pause > begun + patience {
                return Err(StoreError::Unanswered { wanted: 1, had: 0 });
            }
            sleep(pause).await;
            pause = (pause * 2).min(longest);
            claim.asked = self.clock.passed();
        }
    }
}

/// A short and unique identifier of an object.
fn id_of(name: &ObjectName) -> Bytes {
    let mut hash = Sha256::new();
    for part in [&name.bucket.bucket_type, &name.bucket.bucket, &name.key] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    Bytes::copy_from_slice(&hash.finalize())
}

impl Claim {
    /// Whether the claim is valid for that much longer.
    pub(super) fn lasts(&self, longer: Duration) -> bool {
        self.claims.clock.passed() + longer < self.asked + RELIED_ON
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(turn_began) = self.turn_began {
            let released = Released { claimed: self.claimed.clone(), turn_began, at: self.claims.clock.passed() };
            self.claims.recently_released().push_back(released);
        }
        if Handle::try_current().is_err() {
            // The server is shutting down. The database deletes the claim after a while.
            return;
        }
        let (claims, claimed, holder, lingers) = (self.claims.clone(), self.claimed.clone(), self.holder, self.lingers);
        task::spawn("the claim release task", async move {
            if !lingers.is_zero() {
                sleep(lingers).await;
            }
            if let Err(error) = claims.database.give_up(&claimed, holder).await {
                tracing::debug!(%error, "cannot release this server's claim (lock) on an object; the claim will expire \
                    automatically");
            }
        });
    }
}
