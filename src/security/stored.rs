//! The current directory, and its record in the store.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout_at};
use zeroize::Zeroizing;

use super::password::SALT_BYTES;
use super::{Algorithm, Directory, PasswordError, PasswordHash, RefusedChange, Rights, TlsSupport};
use crate::store::{Backoff, RecordStore, Records, SECURITY_RECORD, SharedRecords};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task;

/// The key of the record. There is only one record, so that each change is atomic.
const RECORD: &[u8] = SECURITY_RECORD;

/// The version of the record. A release that changes its meaning raises this number, and can read earlier versions.
const RECORD_VERSION: u32 = 1;

/// Each change writes the whole record, so it must stay small. This is enough for tens of thousands of users.
const RECORD_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The pause after the changes of other servers could not be read.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

/// The reason why the directory could not be read or changed.
#[derive(Debug, Error)]
pub enum SecurityError {
    /// The change breaks rules.
    #[error(transparent)]
    Refused(#[from] RefusedChange),
    /// The record would be too large.
    #[error(
        "the combined size of all users, groups, security sources and grants exceeds the limit of {RECORD_BYTES_MAX} \
         bytes"
    )]
    TooLarge,
    /// The record comes from a later release.
    #[error("the users and groups in this data directory were written by a later release")]
    LaterRelease,
    /// A password cannot be hashed.
    #[error(transparent)]
    Password(#[from] PasswordError),
    /// The system has no random numbers.
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
    /// The outcome of the change is unknown.
    #[error(
        "the change may or may not have been applied, because the database did not respond in time: check the current \
         settings before you repeat it"
    )]
    InDoubt,
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The directory of a store. Clones share it.
#[derive(Clone)]
pub struct Security(Arc<Inner>);

struct Inner {
    /// `None` for a draft.
    store: Option<Arc<dyn RecordStore>>,
    algorithm: Algorithm,
    tls: TlsSupport,
    is_new: bool,
    // Every request reads this. No task holds the lock across an `await`.
    current: RwLock<Arc<Current>>,
    /// A copy of the directory's `enabled`, so that anonymous requests take no lock.
    is_enabled: AtomicBool,
    /// Whether logins stay required, whatever another server changes.
    is_required: AtomicBool,
    /// The version of the store's records that the directory shows.
    version: AtomicU64,
    // A change holds this lock until it is durable and visible.
    changing: Arc<Mutex<()>>,
}

/// The directory after a change.
struct Current {
    directory: Arc<Directory>,
    /// The rights of users that have sent requests since this change.
    rights: RwLock<HashMap<String, Arc<Rights>>>,
}

impl Current {
    fn new(directory: Arc<Directory>) -> Self {
        Self { directory, rights: RwLock::default() }
    }
}

/// The log entry for a change.
#[derive(Clone, Debug)]
pub struct Audit {
    /// The user who made the change.
    pub by: String,
    /// The command, without passwords.
    pub command: String,
}

#[derive(Serialize, Deserialize)]
struct Record<T> {
    version: u32,
    directory: T,
}

type Change<'a> = Box<dyn Fn(&mut Directory) -> Result<(), RefusedChange> + Send + 'a>;

impl Security {
    /// Reads the directory of a store. New passwords will be hashed with `algorithm`.
    pub async fn load(
        store: Arc<dyn RecordStore>,
        algorithm: Algorithm,
        tls: TlsSupport,
    ) -> Result<Self, SecurityError> {
        // This comes before the read, so that no change is missed.
        let changes = store.record_changes();
        let (version, found) = read(&*store).await?;
        let is_new = found.is_none();
        let security = Self::new(Some(store), algorithm, tls, is_new, Arc::new(found.unwrap_or_default()), version);
        task::spawn("the security settings reload task", follow(changes, Arc::downgrade(&security.0)));
        Ok(security)
    }

    /// A [draft](Self::draft) without users.
    pub(crate) fn empty_draft(algorithm: Algorithm, tls: TlsSupport) -> Self {
        Self::new(None, algorithm, tls, true, Arc::default(), 0)
    }

    fn new(
        store: Option<Arc<dyn RecordStore>>,
        algorithm: Algorithm,
        tls: TlsSupport,
        is_new: bool,
        directory: Arc<Directory>,
        version: u64,
    ) -> Self {
        let (is_enabled, version) = (directory.enabled.into(), version.into());
        let current = RwLock::new(Arc::new(Current::new(directory)));
        let (is_required, changing) = Default::default();
        Self(Arc::new(Inner { store, algorithm, tls, is_new, current, is_enabled, is_required, version, changing }))
    }

    pub(crate) fn tls(&self) -> TlsSupport {
        self.0.tls
    }

    /// A copy of this directory that is not stored. It is for several changes that must succeed together.
    pub fn draft(&self) -> Self {
        Self::new(None, self.0.algorithm, self.0.tls, self.0.is_new, self.directory(), 0)
    }

    /// The algorithm for new passwords.
    pub(super) fn algorithm(&self) -> Algorithm {
        self.0.algorithm
    }

    /// Whether the store had no directory when this was loaded.
    pub fn is_new(&self) -> bool {
        self.0.is_new
    }

    /// Whether the directory is current. It may not be when this server has not reached the database for a while.
    pub(super) fn is_known(&self) -> bool {
        self.0.is_known()
    }

    /// Whether clients must log in.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_enabled.load(Ordering::Acquire) || self.is_required()
    }

    /// Makes clients log in from now on, even if a primary or another server of the cluster disables security.
    pub(crate) fn require(&self) {
        self.0.is_required.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_required(&self) -> bool {
        self.0.is_required.load(Ordering::Relaxed)
    }

    /// The current directory.
    pub fn directory(&self) -> Arc<Directory> {
        self.0.current().directory.clone()
    }

    /// The current rights of a user. `None` if there is no such user.
    pub(super) fn rights(&self, user: &str) -> Option<Arc<Rights>> {
        let current = self.0.current();
        let known = current.rights.read().get(user).cloned();
        if known.is_some() {
            return known;
        }
        let rights = Arc::new(Rights::of(user, &current.directory)?);
        // There is at most one entry for each user.
        current.rights.write().insert(user.to_owned(), rights.clone());
        Some(rights)
    }

    /// Changes the directory. The change takes effect once it is durable. If another server has made a change in the
    /// meantime, this calls `change` again on the new directory. If the future is dropped, a change that is being
    /// written still takes effect.
    ///
    /// # Errors
    /// When the change is refused or cannot be written. Nothing has changed then.
    pub async fn change(
        &self,
        audit: Audit,
        change: impl Fn(&mut Directory) -> Result<(), RefusedChange> + Send,
    ) -> Result<(), SecurityError> {
        self.change_here(audit, Box::new(change)).await?;
        if let Some(records) = self.0.shared_records() {
            records.propagate().await;
        }
        Ok(())
    }

    async fn change_here(&self, audit: Audit, change: Change<'_>) -> Result<(), SecurityError> {
        let (mut backoff, mut is_refreshed) = (Backoff::default(), false);
        loop {
            let changing = self.0.changing.clone().lock_owned().await;
            let current = self.directory();
            let mut changed = Directory::clone(&current);
            match change(&mut changed) {
                Ok(()) if changed != *current => {}
                unwritten if is_refreshed => return Ok(unwritten?),
                // Only a write would show that the decision rests on a stale copy.
                _ => {
                    drop(changing);
                    self.refresh().await?;
                    is_refreshed = true;
                    continue;
                }
            }
            let record = encode(&changed);
            if record.len() > RECORD_BYTES_MAX {
                return Err(SecurityError::TooLarge);
            }
            let (inner, Audit { by, command }) = (self.0.clone(), audit.clone());
            let writing = task::spawn("a security settings update", async move {
                let version = inner.write(record).await?;
                if inner.store.is_some() {
                    tracing::info!(by, command, "users and permissions were changed");
                }
                inner.replace(changed);
                inner.version.store(version, Ordering::Release);
                drop(changing);
                Ok(())
            });
            // This task ends early only if the server stops.
            match writing.await.unwrap_or(Err(StoreError::Closed)) {
                Err(StoreError::Overtaken) => backoff.wait().await?,
                Err(StoreError::Unanswered { .. } | StoreError::Overloaded) => return Err(SecurityError::InDoubt),
                written => return Ok(written?),
            }
            self.0.reload().await?;
        }
    }

    /// Takes in all changes that other servers have acknowledged.
    pub(crate) async fn refresh(&self) -> Result<(), SecurityError> {
        let Some(records) = self.0.shared_records() else { return Ok(()) };
        records.refresh().await?;
        self.0.reload().await
    }

    /// Takes in a record that came from an archive.
    pub(crate) async fn reload(&self) -> Result<(), SecurityError> {
        self.0.reload().await
    }

    /// Takes in the changes of other servers that are due before a request. If that fails, the known directory stays.
    pub(super) async fn catch_up(&self) {
        let Some(records) = self.0.shared_records() else { return };
        let (version, deadline) = records.due().await;
        if self.0.version.load(Ordering::Acquire) < version {
            drop(timeout_at(deadline, self.0.reload_to(version)).await);
        }
    }

    /// Hashes a new password, on a thread for slow work.
    ///
    /// # Errors
    /// When the system has no random numbers for a salt.
    pub async fn hash(&self, password: Zeroizing<String>) -> Result<PasswordHash, SecurityError> {
        let algorithm = self.0.algorithm;
        let mut salt = [0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(SecurityError::Random)?;
        let hash = move || PasswordHash::new(algorithm, salt, password.as_bytes());
        let hashing = task::spawn_blocking("password hashing", hash);
        Ok(hashing.await.map_err(|_| StoreError::Closed)??)
    }
}

impl Inner {
    fn current(&self) -> Arc<Current> {
        self.current.read().clone()
    }

    fn replace(&self, directory: Directory) {
        let (is_enabled, current) = (directory.enabled, Arc::new(Current::new(Arc::new(directory))));
        *self.current.write() = current;
        self.is_enabled.store(is_enabled, Ordering::Release);
    }

    /// Returns the version of the records afterwards.
    async fn write(&self, record: Bytes) -> Result<u64, StoreError> {
        let Some(store) = &self.store else { return Ok(0) };
        let _entered = store.fence().enter()?;
        let since = self.version.load(Ordering::Relaxed);
        let mut receipt = Receipt::default();
        let version = store.put_record(Bytes::from_static(RECORD), Some(record), Some(since), &mut receipt).await?;
        receipt.await?;
        Ok(version)
    }

    fn shared_records(&self) -> Option<&dyn SharedRecords> {
        self.store.as_ref()?.mode().shared_records()
    }

    fn is_known(&self) -> bool {
        self.store.as_ref().is_none_or(|store| store.mode().knows_records())
    }

    /// Reads the changes of other servers.
    async fn reload(&self) -> Result<(), SecurityError> {
        self.reload_to(u64::MAX).await
    }

    /// Reloads the directory, unless it already shows the `wanted` version of the records.
    async fn reload_to(&self, wanted: u64) -> Result<(), SecurityError> {
        let Some(store) = &self.store else { return Ok(()) };
        let _changing = self.changing.lock().await;
        if self.version.load(Ordering::Relaxed) >= wanted {
            return Ok(());
        }
        let (version, directory) = read(&**store).await?;
        let directory = directory.unwrap_or_default();
        // Most changes are to other records.
        if *self.current().directory != directory {
            self.replace(directory);
        }
        self.version.store(version, Ordering::Release);
        Ok(())
    }
}

/// Follows the changes of other servers, until the directory is dropped.
async fn follow(mut changes: watch::Receiver<u64>, security: Weak<Inner>) {
    while changes.changed().await.is_ok() {
        let Some(security) = security.upgrade() else { return };
        let version = *changes.borrow_and_update();
        if let Err(error) = security.reload_to(version).await {
            // The next attempt often succeeds.
            if !security.is_known() {
                tracing::warn!(%error, "cannot reload users and permissions");
            }
            changes.mark_changed();
            drop(security);
            sleep(RELOAD_PAUSE).await;
        }
    }
}

/// The directory in a store, if it has one, and the version of its records.
async fn read(store: &dyn RecordStore) -> Result<(u64, Option<Directory>), SecurityError> {
    let Records { version, records } = store.records().await?;
    let record = records.iter().find(|(key, _)| key == RECORD);
    Ok((version, record.map(|(_, record)| decode(record)).transpose()?))
}

/// Checks a record, and counts its users.
pub(crate) fn users_in_record(record: &[u8]) -> Result<usize, SecurityError> {
    Ok(decode(record)?.users().count())
}

/// A record that lets nobody in, in place of one that may be outdated or lost. Users, groups and grants stay, so that
/// an administrator can review them.
pub(crate) fn locked_record(record: Option<&[u8]>) -> Bytes {
    let mut directory = record.and_then(|record| decode(record).ok()).unwrap_or_default();
    directory.lock_out();
    encode(&directory)
}

#[expect(clippy::expect_used, reason = "JSON can express all that a directory holds")]
fn encode(directory: &Directory) -> Bytes {
    let record = Record { version: RECORD_VERSION, directory };
    serde_json::to_vec(&record).expect("a directory holds nothing that JSON cannot").into()
}

fn decode(record: &[u8]) -> Result<Directory, SecurityError> {
    // The version is read first. It decides whether the rest can be read.
    let damaged = |_| StoreError::Damaged { what: "users and groups" };
    let Record { version, directory } = serde_json::from_slice::<Record<serde_json::Value>>(record).map_err(damaged)?;
    if version > RECORD_VERSION {
        return Err(SecurityError::LaterRelease);
    }
    Ok(serde_json::from_value(directory).map_err(damaged)?)
}

#[cfg(test)]
mod tests {
    use super::super::{Names, Resource, RoleChange, Source};
    use super::*;
    use crate::domain::dot::ActorId;
    use crate::tests::SlowStore;

    async fn load(store: &Arc<SlowStore>) -> Result<Security, SecurityError> {
        Security::load(store.clone(), Algorithm::Pbkdf2 { iterations: 1 }, crate::security::TlsSupport::Mutual).await
    }

    fn audit() -> Audit {
        Audit { by: "a test".to_owned(), command: "a change".to_owned() }
    }

    fn store() -> Arc<SlowStore> {
        Arc::new(SlowStore::new(ActorId(1)))
    }

    fn add_user(name: &'static str) -> impl Fn(&mut Directory) -> Result<(), RefusedChange> {
        move |directory| directory.add_user(name, RoleChange::default())
    }

    #[tokio::test]
    async fn what_was_changed_is_there_after_a_restart() {
        let store = store();
        let security = load(&store).await.unwrap();
        assert!(security.is_new());
        let password = security.hash("secret".to_owned().into()).await.unwrap();
        let options = vec![("k".to_owned(), "v".to_owned())];
        let bob = RoleChange { groups: Some("staff".to_owned()), password: Some(password), options };
        let source = Source { method: "trust".to_owned(), options: vec![] };
        let on = [Resource::Any, Resource::Type("t".to_owned()), Resource::Bucket("t".to_owned(), "b".to_owned())];
        let changed = security.change(audit(), |directory| {
            directory.enabled = true;
            directory.add_group("staff", RoleChange::default())?;
            directory.add_user("bob", bob.clone())?;
            directory.add_source(&Names::All, "::/0".parse().unwrap(), &source)?;
            directory.add_source(&Names::parse("bob"), "10.0.0.0/8".parse().unwrap(), &source)?;
            for (on, names) in on.iter().zip(["all", "staff", "bob"]) {
                directory.grant("riak_kv.get,riak_kv.put", on, &Names::parse(names))?;
            }
            Ok(())
        });
        changed.await.unwrap();
        let reloaded = load(&store).await.unwrap();
        assert!(!reloaded.is_new());
        assert_eq!(reloaded.directory(), security.directory());
        assert!(reloaded.directory().user("bob").unwrap().1.password.as_ref().unwrap().is_of(b"secret"));
    }

    #[tokio::test]
    async fn a_change_that_is_refused_leaves_nothing_behind() {
        let store = store();
        let security = load(&store).await.unwrap();
        let change = |directory: &mut Directory| {
            directory.add_user("bob", RoleChange::default())?;
            directory.delete_user("eve")
        };
        let refused = security.change(audit(), change).await.unwrap_err();
        assert_eq!(refused.to_string(), "User not recognized: eve");
        assert_eq!(*security.directory(), Directory::default());
        assert!(load(&store).await.unwrap().is_new());
    }

    #[tokio::test]
    async fn changes_of_two_servers_add_up() {
        let store = store();
        let (one, other) = (load(&store).await.unwrap(), load(&store).await.unwrap());
        one.change(audit(), add_user("bob")).await.unwrap();
        other.change(audit(), add_user("eve")).await.unwrap();
        let refused = one.change(audit(), add_user("eve")).await.unwrap_err();
        assert!(matches!(refused, SecurityError::Refused(RefusedChange::NameInUse)), "{refused}");
        assert_eq!(one.directory(), other.directory());
        assert_eq!(load(&store).await.unwrap().directory(), one.directory());
    }

    #[tokio::test]
    async fn rights_follow_the_directory() {
        let security = load(&store()).await.unwrap();
        assert!(security.rights("bob").is_none());
        security.change(audit(), add_user("bob")).await.unwrap();
        let before = security.rights("bob").unwrap();
        assert!(Arc::ptr_eq(&before, &security.rights("bob").unwrap()));
        let grant = |directory: &mut Directory| directory.grant("riak_kv.get", &Resource::Any, &Names::All);
        security.change(audit(), grant).await.unwrap();
        assert_ne!(security.rights("bob").unwrap(), before);
        security.change(audit(), |directory| directory.delete_user("bob")).await.unwrap();
        assert!(security.rights("bob").is_none());
    }

    #[tokio::test]
    async fn a_directory_has_bounds() {
        let security = load(&store()).await.unwrap();
        let options = vec![("k".to_owned(), "v".repeat(RECORD_BYTES_MAX))];
        let change = |directory: &mut Directory| {
            directory.add_user("bob", RoleChange { options: options.clone(), ..RoleChange::default() })
        };
        assert!(matches!(security.change(audit(), change).await, Err(SecurityError::TooLarge)));
        assert!(security.directory().user("bob").is_err());
    }

    #[tokio::test]
    async fn a_record_may_lack_parts_but_be_of_no_later_release() {
        let store = store();
        let write = async |record: &'static str| {
            let mut receipt = Receipt::default();
            store.put_record(RECORD.into(), Some(record.into()), None, &mut receipt).await.unwrap();
        };
        write(r#"{"version": 1, "directory": {"users": {"bob": {}}, "more": 1}}"#).await;
        assert!(load(&store).await.unwrap().directory().user("bob").is_ok());
        // A user without an id is not the next one of its name either.
        let mut directory = Directory::clone(&load(&store).await.unwrap().directory());
        let stored = directory.identity("bob").unwrap();
        directory.delete_user("bob").and_then(|()| add_user("bob")(&mut directory)).unwrap();
        assert_ne!(directory.identity("bob").unwrap(), stored);
        write(r#"{"version": 2, "directory": []}"#).await;
        assert!(matches!(load(&store).await, Err(SecurityError::LaterRelease)));
        write("{").await;
        assert!(matches!(load(&store).await, Err(SecurityError::Store(StoreError::Damaged { .. }))));
    }
}
