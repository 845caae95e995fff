//! Claims of objects. If conditional puts must exclude each other on all servers, a server claims the object before the
//! put. Other writes ignore claims.
//!
//! Lightweight transactions on one row abort each other, especially between datacenters. A request therefore starts none
//! while it can see that the object is claimed, so that the holder can release the claim.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use super::database::Database;
use super::lease::LeaseOptions;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

/// The bounds of the time for which a server relies on its claim.
const RELIED_ON: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(20)];
/// The longest deadline of a write under a claim, in any release.
pub(super) const WRITE_TIME_MAX: Duration = Duration::from_secs(10);
/// The first pause before a claim is tried again, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(100)];
/// A server that has claimed an object continuously for this long lets other servers have a turn.
const TURN: Duration = Duration::from_secs(1);
/// The break after a turn. Every waiting server tries again within this time.
const BREAK: Duration = Duration::from_millis(125);
const RELEASE_ATTEMPTS: usize = 10;

pub(super) struct Claims {
    database: Arc<dyn Database>,
    clock: Arc<dyn Clock>,
    /// A number that identifies this process.
    holder: u128,
    relied_on: Duration,
    /// After this time, the database deletes a claim.
    lifetime: Duration,
    made: AtomicU64,
    /// The granted claims that are being released. Each token is cancelled when its release ends.
    releasing: Mutex<HashMap<Bytes, CancellationToken>>,
    /// The claims that ended within the last [`BREAK`], oldest first.
    released: Mutex<VecDeque<Released>>,
    /// The claims that were granted before their requests locked the objects.
    prepared: Mutex<HashMap<ObjectName, Claim>>,
}

/// Releases a prepared claim that no write has taken.
pub(super) struct Prepared<'a> {
    claims: &'a Claims,
    name: ObjectName,
}

impl Drop for Prepared<'_> {
    fn drop(&mut self) {
        self.claims.take_prepared(&self.name);
    }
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
    /// The start of the first attempt that may have succeeded.
    asked: Option<Duration>,
    /// The start of this server's uninterrupted series of claims. `None` until the claim is granted.
    turn_began: Option<Duration>,
    /// How long it lasts after it is dropped.
    pub(super) lingers: Duration,
}

impl Claims {
    pub(super) fn new(database: Arc<dyn Database>, clock: Arc<dyn Clock>, options: LeaseOptions) -> Arc<Self> {
        // The database counts whole seconds, by the clocks of its nodes.
        let margin = Duration::from_secs(1) + options.clock_skew_max * 4;
        // A lease is renewed after a fifth of its length. So the claim of a crashed server ends no later than its lease.
        let relied_on = (options.length * 4 / 5).saturating_sub(margin).clamp(RELIED_ON[0], RELIED_ON[1]);
        let (made, releasing, released, prepared) = Default::default();
        let holder = options.holder;
        Arc::new(Self {
            database,
            clock,
            holder,
            relied_on,
            lifetime: relied_on + margin,
            made,
            releasing,
            released,
            prepared,
        })
    }

    /// The longest deadline of a write under a claim. The rest of the claim's time is for the read before it.
    pub(super) fn write_time_max(&self) -> Duration {
        self.relied_on / 2
    }

    pub(super) fn prepare(&self, name: ObjectName, claim: Claim) -> Prepared<'_> {
        self.prepared.lock().insert(name.clone(), claim);
        Prepared { claims: self, name }
    }

    pub(super) fn take_prepared(&self, name: &ObjectName) -> Option<Claim> {
        self.prepared.lock().remove(name)
    }

    fn recently_released(&self) -> MutexGuard<'_, VecDeque<Released>> {
        let (mut released, now) = (self.released.lock(), self.clock.passed());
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
        let (claimed, begun) = (id_of(name), self.clock.passed());
        let too_late = || StoreError::Unanswered { wanted: 1, had: 0 };
        let release = self.releasing.lock().get(&claimed).cloned();
        if let Some(release) = release {
            timeout(patience, release.cancelled()).await.map_err(|_| too_late())?;
        }
        let mut is_contested = self.turn_began(&claimed).is_some_and(|began| began + TURN <= begun);
        if is_contested {
            sleep(BREAK).await;
        }
        let turn_began = self.turn_began(&claimed);
        let mut claim =
            Claim { claims: self.clone(), claimed, holder, asked: None, turn_began: None, lingers: Duration::ZERO };
        let [mut pause, longest] = PAUSES;
        loop {
            if !is_contested || !self.database.appears_claimed(&claim.claimed).await.unwrap_or(false) {
                // An earlier attempt may have succeeded although its answer was lost. This attempt then finds out.
                let was_uncertain = claim.asked.is_some();
                let asked = *claim.asked.get_or_insert(self.clock.passed());
                match self.database.claim_for(&claim.claimed, holder, self.lifetime).await {
                    Ok(true) => {
                        claim.turn_began = turn_began.or(Some(asked));
                        return Ok(claim);
                    }
                    Ok(false) if was_uncertain => is_contested = true,
                    Ok(false) => (is_contested, claim.asked) = (true, None),
                    Err(error) if error.may_pass() => is_contested = false,
                    Err(error) => return Err(error.told(true)),
                }
            }
            if self.clock.passed() + pause > begun + patience {
                return Err(too_late());
            }
            sleep(pause).await;
            pause = (pause * 2).min(longest);
        }
    }

    async fn release(&self, claimed: &Bytes, holder: u128) {
        for attempt in 1..=RELEASE_ATTEMPTS {
            let Err(error) = self.database.give_up(claimed, holder).await else { return };
            if attempt == RELEASE_ATTEMPTS {
                tracing::warn!(%error, time = ?self.lifetime, "cannot unlock an object; writes to it may fail for a time");
            }
            sleep(PAUSES[1]).await;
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
        self.asked.is_some_and(|asked| self.claims.clock.passed() + longer < asked + self.claims.relied_on)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Without a runtime, the server is shutting down. The database deletes the claim after a while.
        if self.asked.is_none() || Handle::try_current().is_err() {
            return;
        }
        let Self { holder, lingers, turn_began, .. } = *self;
        let (claims, claimed) = (self.claims.clone(), self.claimed.clone());
        if turn_began.is_some() {
            claims.releasing.lock().entry(claimed.clone()).or_default();
        }
        task::spawn("the claim release task", async move {
            if !lingers.is_zero() {
                sleep(lingers).await;
            }
            claims.release(&claimed, holder).await;
            let Some(turn_began) = turn_began else { return };
            let released = Released { claimed: claimed.clone(), turn_began, at: claims.clock.passed() };
            claims.recently_released().push_back(released);
            if let Some(release) = claims.releasing.lock().remove(&claimed) {
                release.cancel();
            }
        });
    }
}
