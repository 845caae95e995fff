//! Idempotency keys. Each is a row, which shares an entry of the log with its write. Compactions drop expired rows.

use std::time::Duration;

use bytes::Bytes;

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
use crate::store::pacing::Pacer;
use crate::store::used_keys::{Attempt, KeyLimits, KeyedWrite, Reserved, UsedKeys};
use crate::store::{Demand, Resolve, StoreFuture};
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task::spawn_blocking;
use crate::support::wall_clock;

/// The keys that are read or loaded in one step, and their memory.
const PAGE_ROWS: usize = 512;
const PAGE_BYTES: usize = PAGE_ROWS * 256;
/// The size of a key in the tables.
const STORED_BYTES: u64 = 40;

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
                _ if !self.used_keys.admits(&write, limits, now()) => Err(StoreError::TooManyKeys),
                _ => Ok(Reserved::Free(Box::new(FreeKey { store: self, write }))),
            }
        })
    }

    fn load<'a>(&'a self, keys: &'a [UsedKey]) -> StoreFuture<'a, ()> {
        Box::pin(async {
            for keys in keys.chunks(PAGE_ROWS) {
                let _permit = self.commits.budget.acquire(PAGE_BYTES).await;
                self.commits.write(LogEntry::UsedKeys(keys.to_vec()))?;
                keys.iter().for_each(|key| self.used_keys.add(key));
            }
            Ok(())
        })
    }

    fn forget(&self, retention: Duration) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            self.tree().tables().keep_keys_for(retention);
            self.count_earlier_keys().await?;
            self.count(retention);
            self.tree().view().garbage().add(self.used_keys.take_expired() as u64 * STORED_BYTES);
            Ok(())
        })
    }

    fn count(&self, retention: Duration) -> usize {
        self.used_keys.live(retention, now())
    }
}

impl EmbeddedStore {
    /// Counts the keys from before the start. After a failure, the next call continues.
    async fn count_earlier_keys(&self) -> Result<(), StoreError> {
        let mut pacer = Pacer::begin();
        loop {
            let Some(row) = self.uncounted_keys.lock().clone() else { return Ok(()) };
            let tree = self.tree().clone();
            let reading = spawn_blocking("a scan of idempotency keys", move || page_after(&tree, &row));
            let (keys, after) = reading.await.unwrap_or(Err(StoreError::Closed))?;
            *self.uncounted_keys.lock() = after;
            keys.iter().filter(|key| key.time < self.opened_at).for_each(|key| self.used_keys.add(key));
            pacer.rest(1.0).await;
        }
    }
}

struct FreeKey<'a> {
    store: &'a EmbeddedStore,
    write: KeyedWrite<'a>,
}

impl FreeKey<'_> {
    fn commit(&self, found: Option<Found>, entry: impl FnOnce(UsedKey) -> LogEntry) -> Result<LogPosition, StoreError> {
        let key = UsedKey { id: self.write.id, fingerprint: self.write.fingerprint, time: now() };
        let position = self.store.commits.write_to(found, entry(key))?;
        self.store.used_keys.add(&key);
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

fn now() -> Time {
    Time::of(wall_clock::system_time())
}

fn is_in_force(key: &UsedKey, retention: Duration) -> bool {
    if wall_clock::is_lead_estimated() { key.is_kept(retention, now()) } else { row_value::is_kept(key, retention) }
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
