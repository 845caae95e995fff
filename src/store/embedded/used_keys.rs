//! Idempotency keys. Each is a row, which shares an entry of the log with its write.

use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::commit::Commits;
use super::log_entry::LogEntry;
use super::objects::read::Found;
use super::store::EmbeddedStore;
use super::tree::Tree;
use super::tree::view::{Range, View};
use super::{row_key, row_value};
use crate::domain::dot::Time;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::domain::refusal::FinalRefusal;
use crate::domain::selection::Selection;
use crate::store::pacing::{Pacer, slack};
use crate::store::used_keys::{Attempt, KeyLimits, KeyedWrite, Reserved, UsedKeys};
use crate::store::{Demand, Resolve, StoreFuture};
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task::spawn_blocking;
use crate::support::wall_clock;

/// The rows that one step of the search for old keys reads, and the memory for their deletion.
const PAGE_ROWS: usize = 512;
const PAGE_BYTES: usize = PAGE_ROWS * 256;

impl UsedKeys for EmbeddedStore {
    fn reserve<'a: 'b, 'b>(
        &'a self,
        write: KeyedWrite<'a>,
        limits: KeyLimits,
        _: Demand,
        receipt: &'b mut Receipt,
    ) -> StoreFuture<'b, Reserved<'a>> {
        Box::pin(async move {
            match self.read_with(receipt, move |view| find(view, &write.id)).await? {
                Some(used) if is_in_force(&used, limits.retention) => Ok(Reserved::Used(used.fingerprint)),
                _ if self.count() >= limits.keys_max => Err(StoreError::TooManyKeys),
                old => Ok(Reserved::Free(Box::new(FreeKey { store: self, write, has_row: old.is_some() }))),
            }
        })
    }

    fn load<'a>(&'a self, keys: &'a [UsedKey]) -> StoreFuture<'a, ()> {
        Box::pin(async {
            for keys in keys.chunks(PAGE_ROWS) {
                let _permit = self.commits.budget.acquire(PAGE_BYTES).await;
                let _replacing = lock(&self.old_keys);
                self.commits.write(LogEntry::UsedKeys(keys.to_vec()))?;
                self.used_keys.fetch_add(keys.len(), Ordering::Relaxed);
            }
            Ok(())
        })
    }

    fn forget(&self, KeyLimits { retention, keys_max }: KeyLimits) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let (began, counted, mut pacer) = (Time::of(wall_clock::system_time()), self.count(), Pacer::begin());
            let (mut after, mut kept) = (Some(Bytes::from_static(row_key::used_keys())), 0);
            while let Some(row) = after {
                let tree = self.commits.tree.clone();
                let (keys, next) = aside(move || page_after(&tree, &row)).await?;
                let (young, old): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| is_kept(key, retention));
                // Later writes have counted their keys themselves.
                (after, kept) = (next, kept + young.iter().filter(|key| key.time < began).count());
                if !old.is_empty() {
                    let _permit = self.commits.budget.acquire(PAGE_BYTES).await;
                    let (commits, old_keys) = (self.commits.clone(), self.old_keys.clone());
                    aside(move || delete(&commits, lock(&old_keys), &old, retention)).await?;
                }
                pacer.rest(slack(self.count(), keys_max)).await;
            }
            self.used_keys.fetch_add(kept.wrapping_sub(counted), Ordering::Relaxed);
            Ok(())
        })
    }

    fn count(&self) -> usize {
        self.used_keys.load(Ordering::Relaxed)
    }
}

impl EmbeddedStore {
    /// Keeps the removal of old keys from deleting a row that is about to be replaced.
    pub(super) fn lock_if_stored(&self, id: &KeyId) -> Result<Option<MutexGuard<'_, ()>>, StoreError> {
        Ok(find(&self.commits.tree.view(), id)?.map(|_| lock(&self.old_keys)))
    }
}

struct FreeKey<'a> {
    store: &'a EmbeddedStore,
    write: KeyedWrite<'a>,
    /// Whether it was used before the retention, and is not deleted yet.
    has_row: bool,
}

impl FreeKey<'_> {
    fn commit(&self, found: Option<Found>, entry: impl FnOnce(UsedKey) -> LogEntry) -> Result<LogPosition, StoreError> {
        let _replacing = self.has_row.then(|| lock(&self.store.old_keys));
        let key = UsedKey {
            id: self.write.id,
            fingerprint: self.write.fingerprint,
            time: Time::of(wall_clock::system_time()),
        };
        let position = self.store.commits.write_to(found, entry(key))?;
        self.store.used_keys.fetch_add(1, Ordering::Relaxed);
        Ok(position)
    }
}

impl Attempt for FreeKey<'_> {
    fn update<'a>(
        &'a mut self,
        selections: Vec<Selection>,
        _: Demand,
        receipt: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        let write = |found, delta| self.commit(Some(found), |key| LogEntry::Keyed(key, self.write.name.clone(), delta));
        Box::pin(self.store.read_and_write(self.write.name, selections, receipt, resolve, write))
    }

    fn commit_alone<'a>(&'a mut self, refusal: Option<FinalRefusal>, receipt: &'a mut Receipt) -> StoreFuture<'a, ()> {
        self.write.fingerprint = self.write.stored_fingerprint(refusal);
        Box::pin(async {
            receipt.note(&self.store.commits.watermarks, self.commit(None, |key| LogEntry::UsedKeys(vec![key]))?);
            Ok(())
        })
    }
}

fn is_in_force(key: &UsedKey, retention: Duration) -> bool {
    match wall_clock::is_lead_estimated() {
        true => key.is_kept(retention, Time::of(wall_clock::system_time())),
        false => is_kept(key, retention),
    }
}

/// A recent jump of the clock does not count towards the age of a key.
fn is_kept(key: &UsedKey, retention: Duration) -> bool {
    key.is_kept(retention, Time::of(UNIX_EPOCH + wall_clock::now_for(Duration::from_micros(key.time.0))))
}

fn lock(old_keys: &Mutex<()>) -> MutexGuard<'_, ()> {
    old_keys.lock()
}

async fn aside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    spawn_blocking("the scan for old idempotency keys", work).await.unwrap_or(Err(StoreError::Closed))
}

fn find(view: &dyn View, id: &KeyId) -> Result<Option<UsedKey>, StoreError> {
    let row = row_key::used_key(id).row;
    view.get(&row)?.map(|value| row_value::decode_used_key(&row, &value)).transpose()
}

/// The keys after a row, and the row after which more may follow. Damaged ones are passed over.
fn page_after(tree: &Tree, row: &[u8]) -> Result<(Vec<UsedKey>, Option<Bytes>), StoreError> {
    let (mut rows, mut keys) = (tree.view().iter(Range::prefix(row_key::used_keys()).after(row)), Vec::new());
    loop {
        match rows.next_uncounted() {
            Ok(Some((row, value))) => {
                keys.extend(row_value::decode_used_key(&row, &value));
                if keys.len() == PAGE_ROWS {
                    return Ok((keys, Some(row)));
                }
            }
            Ok(None) => return Ok((keys, None)),
            Err(StoreError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Deletes old keys, except those that were used again since they were read.
fn delete(
    commits: &Commits,
    _held: MutexGuard<'_, ()>,
    old: &[UsedKey],
    retention: Duration,
) -> Result<(), StoreError> {
    let view = commits.tree.view();
    let is_old = |id: &KeyId| matches!(find(&view, id), Ok(Some(key)) if !is_kept(&key, retention));
    commits.write(LogEntry::ForgottenKeys(old.iter().map(|key| key.id).filter(is_old).collect())).map(drop)
}
