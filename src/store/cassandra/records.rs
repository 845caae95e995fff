//! Records, such as bucket types, which all servers share. All records have one version. To change a shared record, a
//! server must know the current version.
//!
//! If several datacenters write independently and one is unreachable, a server reads its own datacenter's copy. That copy
//! may lack changes, even older ones than its version suggests. It is replaced as soon as all datacenters respond, and
//! no change is based on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::{BoxFuture, join};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::database::{Database, DatabaseError, Query, Replicas};
use super::long_names::{NAME_BYTES_KEPT, cut};
use super::record_checks::Checks;
use super::requests::repeated;
use super::rows;
use super::sections::SERVERS;
use crate::store::records::is_dumped;
use crate::store::{Records, SharedRecords, StoreFuture};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// When a server has not reached the database for this time, its records may be out of date.
const KNOWN_FOR: Duration = Duration::from_secs(10);
/// The greatest number of attempts for a record that only this server uses. Others may change the version in between.
const ATTEMPTS_MAX: usize = 20;

/// How often a change of a shared record is sent, while its outcome is unknown.
const SENDS_MAX: usize = 3;
/// How long a server tries to give a bucket type its keyspace.
const SETTLING_TIME: Duration = Duration::from_secs(10);

/// How long a request waits for other datacenters.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the records are read from all datacenters. The local version does not reveal a change whose hint was lost.
const REREAD_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after such a read has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

// Whether the name is before the value, because it is too long for the key.
const VALUE: u8 = 0;
const NAME_AND_VALUE: u8 = 1;

pub(super) struct RecordKeeper {
    database: Arc<dyn Database>,
    /// The newest version that this server has noticed, plus [`Known::corrections`].
    version: watch::Sender<u64>,
    /// Whether the last read from all datacenters failed. Requests then read locally without trying again.
    is_partitioned: AtomicBool,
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
    source: Source,
    /// How often a local copy was replaced by different records with the same version. The versions that callers see
    /// include this count, so that callers reload, and a change that they based on the old copy is rejected.
    corrections: u64,
}

/// Where records were read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Cluster,
    LocalCopy,
}

impl Known {
    fn visible_version(&self) -> u64 {
        self.version + self.corrections
    }

    fn to_records(&self) -> Records {
        let records = self.records.iter().flatten().map(|(name, value)| (name.clone(), value.clone())).collect();
        Records { version: self.visible_version(), records }
    }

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
        let known = Known { version: 0, held: Instant::now(), records: None, source: Source::Cluster, corrections: 0 };
        Self {
            database,
            version: watch::Sender::default(),
            is_partitioned: false.into(),
            checks: Arc::new(Checks::new()),
            known: Mutex::new(known),
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        // No change can panic halfway.
        self.known.lock()
    }

    /// The last time at which the database had a version, unless this server has read a later one.
    pub(super) fn last_held(&self, version: u64) -> Option<Instant> {
        Some(self.known())
            .filter(|known| known.visible_version() == version && known.source == Source::Cluster)
            .map(|known| known.held)
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    fn notice(&self, version: u64) {
        let version = version + self.known().corrections;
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
        let Some(topology) = self.database.topology() else { return self.reload_from_cluster().await };
        if !self.is_partitioned.load(Ordering::Relaxed) {
            if let Ok(Ok(records)) = timeout(REMOTE_TIMEOUT, self.reload_from_cluster()).await {
                return Ok(records);
            }
            self.is_partitioned.store(true, Ordering::Relaxed);
        }
        let asked = Instant::now();
        let stored = repeated(KNOWN_FOR, || topology.local_records()).await.map_err(|error| error.told(true))?;
        Ok(self.adopt(decode(stored)?, Source::LocalCopy, asked))
    }

    async fn reload_from_cluster(&self) -> Result<Records, StoreError> {
        let asked = Instant::now();
        Ok(self.adopt(self.read_cluster().await?, Source::Cluster, asked))
    }

    async fn read_cluster(&self) -> Result<Records, StoreError> {
        decode(repeated(KNOWN_FOR, || self.database.records()).await.map_err(|error| error.told(true))?)
    }

    /// Keeps the result of a read that started at `asked`, unless the known records are newer or more reliable.
    fn adopt(&self, Records { version, records }: Records, source: Source, asked: Instant) -> Records {
        let mut known = self.known();
        let is_current = self.database.topology().is_none() || (source == Source::Cluster && version == known.version);
        let replaces_copy = known.source == Source::LocalCopy && version == known.version;
        // A later read may have ended first.
        let is_latest = asked >= known.held;
        let is_better = if replaces_copy { is_current || is_latest } else { is_current && is_latest };
        if is_better || version > known.version || known.records.is_none() {
            let records = Some(records.iter().cloned().collect_tree());
            let corrections = known.corrections + u64::from(replaces_copy && records != known.records);
            *known = Known { version, held: asked, records, source, corrections };
        }
        let adopted =
            if is_current { Records { version: version + known.corrections, records } } else { known.to_records() };
        drop(known);
        self.notice(version);
        adopted
    }

    /// All records, as the database has them now. During a network partition, they are those known in this datacenter.
    pub(super) async fn read_anew(&self) -> Result<Records, StoreError> {
        if self.database.topology().is_some() { self.reload().await } else { self.read_cluster().await }
    }

    fn read_known(&self) -> Option<Records> {
        let known = self.known();
        (known.records.is_some() && known.visible_version() >= *self.version.borrow()).then(|| known.to_records())
    }

    /// Fails unless every datacenter responds. A transaction would take longer to fail, and its outcome would be unknown.
    async fn require_all_datacenters(&self) -> Result<(), StoreError> {
        let Some(topology) = self.database.topology().filter(|it| !it.others().is_empty()) else { return Ok(()) };
        let probe = Query {
            partition: rows::own_partition(b"records"),
            rows: rows::section(SERVERS),
            among: Vec::new(),
            is_reversed: false,
            page_rows_max: 1,
            after: None,
        };
        let read = topology.read_from(probe, Replicas::EachQuorum, REMOTE_TIMEOUT).await;
        read.map(drop).map_err(|_| StoreError::DatacenterUnreachable)
    }

    /// Chooses the keyspace of a bucket type, unless it has one.
    pub(super) async fn settle_type(&self, bucket_type: &Bytes, replicas: u32) -> Result<(), StoreError> {
        if let Err(unreachable) = self.require_all_datacenters().await {
            let is_settled = self.database.bucket_types().await.is_ok_and(|types| types.contains(bucket_type));
            return if is_settled { Ok(()) } else { Err(unreachable) };
        }
        let settled = repeated(SETTLING_TIME, || self.database.settle_type(bucket_type, replicas)).await;
        settled.map_err(|error| error.told(false))
    }

    /// Writes a record, or removes it.
    pub(super) async fn put(&self, name: &Bytes, value: Option<Bytes>, since: Option<u64>) -> Result<u64, StoreError> {
        self.require_all_datacenters().await?;
        if self.known().source == Source::LocalCopy {
            self.reload_from_cluster().await?;
        }
        if let Some(visible) = since {
            let since = visible.checked_sub(self.known().corrections).ok_or(StoreError::Overtaken)?;
            let (version, asked) = (since + 1, Instant::now());
            let before = match &*self.known() {
                known if known.visible_version() > visible => return Err(StoreError::Overtaken),
                Known { version, records: Some(records), .. } if *version == since => Some(records.clone()),
                _ => None,
            };
            let is_written = self.put_since(since, name, value.as_ref(), before.as_ref()).await?;
            let mut known = self.known();
            if is_written && known.version == since {
                known.take_in(name, value);
                (known.version, known.held) = (version, asked);
            }
            drop(known);
            self.notice(version);
            return if is_written { Ok(visible + 1) } else { Err(StoreError::Overtaken) };
        }
        let (key, stored) = (cut(name, NAME_BYTES_KEPT), value.as_ref().map(|value| spelled(name, value)));
        for _ in 0..ATTEMPTS_MAX {
            let version = self.database.records_version().await.map_err(|error| error.told(true))?;
            let written = self.database.put_record(version, version, &key, stored.as_ref()).await;
            // A transaction can run out of replicas after they have accepted it.
            if written.map_err(|error| error.told(false))? {
                let mut known = self.known();
                known.take_in(name, value);
                if known.version == version {
                    // A read that started earlier must not undo this change.
                    known.held = Instant::now();
                }
                return Ok(version + known.corrections);
            }
        }
        Err(StoreError::Overtaken)
    }

    /// Writes a record if the records have the version `since`, and raises it. Returns `false` only if the records have
    /// nothing of the change, and never will.
    ///
    /// Transactions and serial reads that compete for long time out. Then the records tell the outcome, unless others
    /// may have changed this record again. `before` has the records of the version `since`.
    async fn put_since(
        &self,
        since: u64,
        name: &Bytes,
        value: Option<&Bytes>,
        before: Option<&BTreeMap<Bytes, Bytes>>,
    ) -> Result<bool, StoreError> {
        let (version, key, encoded) = (since + 1, cut(name, NAME_BYTES_KEPT), value.map(|value| spelled(name, value)));
        for sent in 0..SENDS_MAX {
            match self.database.put_record(since, version, &key, encoded.as_ref()).await {
                Ok(is_written) if is_written || sent == 0 => return Ok(is_written),
                Err(DatabaseError::Refused { reason }) if sent == 0 => return Err(StoreError::failed(reason)),
                // This attempt or an earlier one has an unknown outcome.
                _ => {}
            }
            let read = repeated(KNOWN_FOR, || self.database.records()).await;
            let Ok(Ok(Records { version: found, records })) = read.map(decode) else { break };
            let after: BTreeMap<_, _> = records.into_iter().collect_tree();
            let stored = after.get(name);
            // Each version changes one record. This change and its replacement would account for two versions.
            let is_absent = |before| found - since < 2 + count_other_changes(name, before, &after);
            if found == version || (found > version && (stored == value || before.is_some_and(is_absent))) {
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
    fn are_known(&self) -> bool {
        self.known().held.elapsed() < KNOWN_FOR
    }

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
    join(follow_version(&keeper, &checks), follow_datacenters(&keeper)).await;
}

/// Rereads the records from all datacenters, if they write independently.
async fn follow_datacenters(keeper: &Weak<RecordKeeper>) {
    let mut last_read = Instant::now();
    while let Some(keeper) = keeper.upgrade().filter(|keeper| keeper.database.topology().is_some()) {
        let is_local = keeper.known().source == Source::LocalCopy;
        if is_local || keeper.is_partitioned.load(Ordering::Relaxed) || last_read.elapsed() >= REREAD_INTERVAL {
            keeper.is_partitioned.store(keeper.reload_from_cluster().await.is_err(), Ordering::Relaxed);
            last_read = Instant::now();
        }
        drop(keeper);
        sleep(RETRY_PAUSE).await;
    }
}

async fn follow_version(keeper: &Weak<RecordKeeper>, checks: &Checks) {
    let mut asked = Instant::now();
    loop {
        asked = checks.next(asked).await;
        let Some(keeper) = keeper.upgrade() else { return };
        match keeper.database.records_version().await {
            Ok(version) => {
                let mut known = keeper.known();
                // The local datacenter may lack a change that this server has already read from the others.
                if known.version == version || (known.version > version && keeper.database.topology().is_some()) {
                    known.held = known.held.max(asked);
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

/// The number of shared records that differ between two versions, apart from one record.
fn count_other_changes(except: &Bytes, before: &BTreeMap<Bytes, Bytes>, after: &BTreeMap<Bytes, Bytes>) -> u64 {
    let names = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
    names.filter(|&name| name != except && is_dumped(name) && before.get(name) != after.get(name)).count() as u64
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

fn decode((version, stored): (u64, Vec<(Bytes, Bytes)>)) -> Result<Records, StoreError> {
    let records = stored.into_iter().map(|(name, value)| read(name, value)).collect::<Result<_, _>>()?;
    Ok(Records { version, records })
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
