//! Records, such as bucket types, which all servers share. All records have one version. To change a shared record, a
//! server must know the current version.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use super::database::{Database, DatabaseError};
use super::long_names::{NAME_BYTES_KEPT, cut};
use super::record_checks::Checks;
use super::requests::repeated;
use crate::store::{Records, SharedRecords, StoreFuture};
use crate::support::receipt::StoreError;

/// When a server has not reached the database for this time, its records may be out of date.
const KNOWN_FOR: Duration = Duration::from_secs(10);
/// The greatest number of attempts for a record that only this server uses. Others may change the version in between.
const ATTEMPTS_MAX: usize = 20;

/// How often a change of a shared record is sent, while its outcome is unknown.
const SENDS_MAX: usize = 3;

// Whether the name is before the value, because it is too long for the key.
const VALUE: u8 = 0;
const NAME_AND_VALUE: u8 = 1;

pub(super) struct RecordKeeper {
    database: Arc<dyn Database>,
    version: watch::Sender<u64>,
    pub(super) checks: Arc<Checks>,
    // No task holds this lock across an `await`.
    known: Mutex<Known>,
}

/// The records that this server has read. Its own changes are in them, so it reads again only after changes of others.
struct Known {
    version: u64,
    /// The last time at which the database had the same version.
    held: Instant,
    /// `None` until the first read.
    records: Option<BTreeMap<Bytes, Bytes>>,
}

impl Known {
    /// Makes a change, which is in the database already.
    fn take_in(&mut self, name: &Bytes, value: Option<Bytes>) {
        let Some(records) = &mut self.records else { return };
        match value {
            Some(value) => records.insert(name.clone(), value),
            None => records.remove(name),
        };
    }
}

impl RecordKeeper {
    pub(super) fn new(database: Arc<dyn Database>) -> Self {
        let known = Known { version: 0, held: Instant::now(), records: None };
        Self { database, version: watch::Sender::default(), checks: Arc::new(Checks::new()), known: Mutex::new(known) }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        // No change can panic halfway.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this server had the database's version of the records a short time ago.
    pub(super) fn are_known(&self) -> bool {
        self.known().held.elapsed() < KNOWN_FOR
    }

    /// The last time at which the database had a version, unless this server has read a later one.
    pub(super) fn last_held(&self, version: u64) -> Option<Instant> {
        Some(self.known()).filter(|known| known.version == version).map(|known| known.held)
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    fn notice(&self, version: u64) {
        self.version.send_if_modified(|known| {
            let is_new = version > *known;
            if is_new {
                self.checks.note_new_version();
                *known = version;
            }
            is_new
        });
    }

    /// All records. They have at least the newest version that this server has noticed.
    pub(super) async fn read(&self) -> Result<Records, StoreError> {
        match self.read_known() {
            Some(records) => Ok(records),
            None => self.reload().await,
        }
    }

    async fn reload(&self) -> Result<Records, StoreError> {
        let asked = Instant::now();
        let Records { version, records } = self.read_anew().await?;
        let mut known = self.known();
        // A later read may have ended first.
        if asked >= known.held || version > known.version {
            *known = Known { version, held: asked, records: Some(records.iter().cloned().collect()) };
        }
        drop(known);
        self.notice(version);
        Ok(Records { version, records })
    }

    /// All records, as the database has them now.
    pub(super) async fn read_anew(&self) -> Result<Records, StoreError> {
        let (version, stored) =
            repeated(KNOWN_FOR, || self.database.records()).await.map_err(|error| error.told(true))?;
        let records = stored.into_iter().map(|(name, value)| read(name, value)).collect::<Result<Vec<_>, _>>()?;
        Ok(Records { version, records })
    }

    fn read_known(&self) -> Option<Records> {
        let known = self.known();
        let records = known.records.as_ref().filter(|_| known.version >= *self.version.borrow())?;
        let records = records.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        Some(Records { version: known.version, records })
    }

    /// Writes a record, or removes it.
    pub(super) async fn put(&self, name: &Bytes, value: Option<Bytes>, since: Option<u64>) -> Result<u64, StoreError> {
        let (key, stored) = (cut(name, NAME_BYTES_KEPT), value.as_ref().map(|value| spelled(name, value)));
        if let Some(since) = since {
            let (version, asked) = (since + 1, Instant::now());
            let before = match &*self.known() {
                known if known.version > since => return Err(StoreError::Overtaken),
                Known { version, records: Some(records), .. } if *version == since => {
                    Some(records.get(name).map(|value| spelled(name, value)))
                }
                _ => None,
            };
            let is_as_before = |value: Option<&Bytes>| before.as_ref().is_some_and(|before| before.as_ref() == value);
            let is_written = self.put_since(since, &key, stored.as_ref(), is_as_before).await?;
            let mut known = self.known();
            if is_written && known.version == since {
                known.take_in(name, value);
                (known.version, known.held) = (version, asked);
            }
            drop(known);
            self.notice(version);
            return if is_written { Ok(version) } else { Err(StoreError::Overtaken) };
        }
        for _ in 0..ATTEMPTS_MAX {
            let version = self.database.records_version().await.map_err(|error| error.told(true))?;
            let written = self.database.put_record(version, version, &key, stored.as_ref()).await;
            // A transaction can run out of replicas after they have accepted it.
            if written.map_err(|error| error.told(false))? {
                self.known().take_in(name, value);
                return Ok(version);
            }
        }
        Err(StoreError::Overtaken)
    }

    /// Writes a record if the records have the version `since`, and raises it. Returns `false` only if the records have
    /// nothing of the change, and never will.
    ///
    /// Transactions and serial reads that compete for long time out. Then the records tell the outcome, unless others have
    /// given this one a third value.
    async fn put_since(
        &self,
        since: u64,
        key: &Bytes,
        value: Option<&Bytes>,
        is_as_before: impl Fn(Option<&Bytes>) -> bool,
    ) -> Result<bool, StoreError> {
        let version = since + 1;
        for sent in 0..SENDS_MAX {
            match self.database.put_record(since, version, key, value).await {
                Ok(is_written) if is_written || sent == 0 => return Ok(is_written),
                Err(DatabaseError::Refused { reason }) => return Err(StoreError::failed(reason)),
                // This attempt or an earlier one has an unknown outcome.
                _ => {}
            }
            let (found, records) =
                repeated(KNOWN_FOR, || self.database.records()).await.map_err(|error| error.told(false))?;
            let stored = records.iter().find(|(name, _)| name == key).map(|(_, value)| value);
            if found == version || (found > version && (stored == value || is_as_before(stored))) {
                return Ok(stored == value);
            }
            // Either a later change may have replaced this one, or it may still be on its way.
            if found > version {
                break;
            }
        }
        Err(StoreError::Unanswered { wanted: 1, had: 0 })
    }
}

impl SharedRecords for RecordKeeper {
    fn refresh(&self) -> StoreFuture<'_, ()> {
        // The version alone is read from one datacenter, which may lag.
        Box::pin(async { self.reload().await.map(drop) })
    }

    fn due(&self) -> BoxFuture<'_, (u64, Instant)> {
        Box::pin(async {
            self.checks.await_recent().await;
            let version = *self.version.borrow();
            (version, self.checks.reload_deadline())
        })
    }

    fn propagate(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.checks.outlast())
    }
}

/// Follows the changes of other servers, until the records are dropped.
pub(super) async fn follow(keeper: Weak<RecordKeeper>, checks: Arc<Checks>) {
    let mut asked = Instant::now();
    loop {
        asked = checks.next(asked).await;
        let Some(keeper) = keeper.upgrade() else { return };
        match keeper.database.records_version().await {
            Ok(version) => {
                let mut known = keeper.known();
                if known.version == version {
                    known.held = asked;
                }
                drop(known);
                keeper.notice(version);
                checks.answered(asked);
            }
            // The known records stay in use.
            Err(error) => tracing::debug!(%error, "cannot tell whether bucket types have changed"),
        }
    }
}

fn spelled(name: &Bytes, value: &Bytes) -> Bytes {
    let mut spelled = BytesMut::with_capacity(value.len() + 1);
    if name.len() <= NAME_BYTES_KEPT {
        spelled.put_u8(VALUE);
    } else {
        spelled.put_u8(NAME_AND_VALUE);
        spelled.put_u32(u32::try_from(name.len()).unwrap_or(u32::MAX));
        spelled.put_slice(name);
    }
    spelled.put_slice(value);
    spelled.freeze()
}

fn read(name: Bytes, mut value: Bytes) -> Result<(Bytes, Bytes), StoreError> {
    let read = || match value.try_get_u8().ok()? {
        VALUE => Some((name, value.clone())),
        NAME_AND_VALUE => {
            let length = usize::try_from(value.try_get_u32().ok()?).ok()?;
            (value.len() >= length).then(|| (value.split_to(length), value.clone()))
        }
        _ => None,
    };
    read().ok_or(StoreError::Damaged { what: "record" })
}
