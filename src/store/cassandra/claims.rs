//! Claims of objects. If conditional writes must exclude each other on all servers, a server claims the object before
//! the write. Other writes ignore claims.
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
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// How long a server relies on a claim after it has asked for the claim or for its renewal.
const RELIED_ON: Duration = Duration::from_secs(2);
const RENEWAL_PAUSE: Duration = Duration::from_millis(500);
/// The first pause before a claim is tried again, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(100)];
/// A server that has claimed an object continuously for this long lets other servers have a turn.
const TURN: Duration = Duration::from_secs(1);
/// The same for a server that has had to wait for the claim.
const CONTESTED_TURN: Duration = Duration::from_millis(250);
/// The break after a turn. Every waiting server tries again within this time.
const BREAK: Duration = Duration::from_millis(125);
/// After a contested turn, a server hesitates before it takes a free claim, so that those who have waited longer come
/// first. The delay begins at this time, and falls to zero within a [`TURN`].
const HESITATION: Duration = Duration::from_millis(250);
const RELEASE_ATTEMPTS: usize = 10;

pub(super) struct Claims {
    database: Arc<dyn Database>,
    clock: Arc<dyn Clock>,
    /// A number that identifies this process.
    holder: u128,
    clock_skew_max: Duration,
    /// After this time, the database deletes a claim.
    lifetime: Duration,
    made: AtomicU64,
    /// The granted claims that are being released. Each token is cancelled when its release ends.
    releasing: Mutex<HashMap<Bytes, CancellationToken>>,
    /// The claims that ended within the last [`TURN`], oldest first.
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

/// An uninterrupted series of this server's claims of one object.
#[derive(Clone, Copy)]
struct Turn {
    began: Duration,
    is_contested: bool,
}

struct Released {
    claimed: Bytes,
    turn: Turn,
    at: Duration,
}

/// A claimed object. The claim ends when this is dropped.
pub(super) struct Claim {
    claims: Arc<Claims>,
    claimed: Bytes,
    holder: u128,
    /// The start of the first attempt that may have succeeded, or of the last renewal.
    asked: Arc<Mutex<Option<Duration>>>,
    renewals: Option<AbortOnDropHandle<()>>,
    /// `None` until the claim is granted.
    turn: Option<Turn>,
    /// How long it lasts after it is dropped.
    lingers: Duration,
}

impl Claims {
    pub(super) fn new(database: Arc<dyn Database>, clock: Arc<dyn Clock>, options: LeaseOptions) -> Arc<Self> {
        let LeaseOptions { holder, clock_skew_max, .. } = options;
        // The database counts whole seconds, by the clocks of its nodes.
        let lifetime = RELIED_ON + Duration::from_secs(1) + clock_skew_max * 4;
        let (made, releasing, released, prepared) = Default::default();
        Arc::new(Self { database, clock, holder, clock_skew_max, lifetime, made, releasing, released, prepared })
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
        while released.front().is_some_and(|oldest| oldest.at + TURN <= now) {
            released.pop_front();
        }
        released
    }

    /// The turn that has ended within this time, and how long ago.
    fn last_turn(&self, claimed: &Bytes, within: Duration) -> Option<(Turn, Duration)> {
        let (released, now) = (self.recently_released(), self.clock.passed());
        let mut recent = released.iter().rev().take_while(|last| now < last.at + within);
        recent.find(|last| last.claimed == *claimed).map(|last| (last.turn, now.saturating_sub(last.at)))
    }

    /// Whether the object appears to be free, and still does after this server has let others go first.
    async fn stays_free(&self, claimed: &Bytes) -> bool {
        let is_free = async || !self.database.appears_claimed(claimed).await.unwrap_or(false);
        if !is_free().await {
            return false;
        }
        let Some((Turn { is_contested: true, .. }, since)) = self.last_turn(claimed, TURN) else { return true };
        sleep(HESITATION.mul_f64(1.0 - since.div_duration_f64(TURN))).await;
        is_free().await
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
        let is_over =
            |turn: Turn| turn.began + if turn.is_contested { CONTESTED_TURN } else { TURN } <= self.clock.passed();
        let mut looks_first = self.last_turn(&claimed, BREAK).is_some_and(|(turn, _)| is_over(turn));
        if looks_first {
            sleep(BREAK).await;
        }
        let (turn, mut is_contested) = (self.last_turn(&claimed, BREAK).map(|(turn, _)| turn), false);
        let (claims, asked) = (self.clone(), Arc::default());
        let mut claim = Claim { claims, claimed, holder, asked, renewals: None, turn: None, lingers: Duration::ZERO };
        let [mut pause, longest] = PAUSES;
        loop {
            if !looks_first || self.stays_free(&claim.claimed).await {
                // An earlier attempt may have succeeded although its answer was lost. This attempt then finds out.
                let was_uncertain = claim.asked.lock().is_some();
                let asked = *claim.asked.lock().get_or_insert(self.clock.passed());
                match self.database.claim(&claim.claimed, holder, self.lifetime, false).await {
                    Ok(true) => {
                        claim.turn =
                            turn.filter(|_| !is_contested).or(Some(Turn { began: self.clock.passed(), is_contested }));
                        // After a long wait, only a renewal shows how long the claim lasts.
                        if self.clock.passed() > asked + RENEWAL_PAUSE {
                            self.renew(&claim.claimed, holder, &claim.asked).await;
                        }
                        claim.keep();
                        return Ok(claim);
                    }
                    Ok(false) if was_uncertain => looks_first = true,
                    Ok(false) => (looks_first, *claim.asked.lock()) = (true, None),
                    Err(error) if error.may_pass() => looks_first = false,
                    Err(error) => return Err(error.told(true)),
                }
            }
            is_contested |= looks_first;
            if self.clock.passed() + pause > begun + patience {
                return Err(too_late());
            }
            sleep(pause).await;
            pause = (pause * 2).min(longest);
        }
    }

    async fn renew(&self, claimed: &Bytes, holder: u128, asked: &Mutex<Option<Duration>>) {
        let now = self.clock.passed();
        if self.database.claim(claimed, holder, self.lifetime, true).await == Ok(true) {
            *asked.lock() = Some(now);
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
    pub(super) fn source(&self) -> Arc<Claims> {
        self.claims.clone()
    }

    /// Renews the claim for as long as it is held. Its lifetime can thus be short, which limits the wait after a crash.
    fn keep(&mut self) {
        let (claims, claimed, holder, asked) = (self.source(), self.claimed.clone(), self.holder, self.asked.clone());
        self.renewals = Some(AbortOnDropHandle::new(task::spawn("the claim renewal task", async move {
            loop {
                sleep(RENEWAL_PAUSE).await;
                claims.renew(&claimed, holder, &asked).await;
            }
        })));
    }

    /// Fails unless the claim has been held without interruption until now.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        let is_held = self.asked.lock().is_some_and(|asked| self.claims.clock.passed() < asked + RELIED_ON);
        if is_held { Ok(()) } else { Err(StoreError::NotClaimed) }
    }

    /// Delays the release, so that the next holder's marker is newer than this holder's on any clock.
    pub(super) fn linger(&mut self) {
        self.lingers = self.claims.clock_skew_max * 2 + Duration::from_millis(1);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Without a runtime, the server is shutting down. The database deletes the claim after a while.
        if self.asked.lock().is_none() || Handle::try_current().is_err() {
            return;
        }
        let Self { holder, lingers, turn, .. } = *self;
        let (claims, claimed) = (self.claims.clone(), self.claimed.clone());
        if turn.is_some() {
            claims.releasing.lock().entry(claimed.clone()).or_default();
        }
        task::spawn("the claim release task", async move {
            if !lingers.is_zero() {
                sleep(lingers).await;
            }
            claims.release(&claimed, holder).await;
            let Some(turn) = turn else { return };
            let released = Released { claimed: claimed.clone(), turn, at: claims.clock.passed() };
            claims.recently_released().push_back(released);
            if let Some(release) = claims.releasing.lock().remove(&claimed) {
                release.cancel();
            }
        });
    }
}
