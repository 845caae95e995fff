//! Reads all objects, one after the other. The database has no snapshots, so each object is read when its turn comes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::clock::later;
use super::idempotency::key_table::KeyTable;
use super::names::Names;
use super::reads::{Look, Reader, is_living};
use super::records::RecordKeeper;
use super::requests::{Effort, READ_TIME, Stream};
use crate::domain::cell::{Cell, Payload};
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::store::{CellRange, OpenObject, RegisterOf, Snapshot, StoreFuture};
use crate::support::budget::Allowance;
use crate::support::join::join_all;
use crate::support::receipt::StoreError;

/// How many keys or buckets are read at a time.
const TOGETHER: usize = 1_000;
/// How many objects are read at the same time, without their large values.
const OBJECTS_TOGETHER: usize = 16;

pub(super) struct AllObjects {
    reader: Arc<Reader>,
    names: Arc<Names>,
    records: Arc<RecordKeeper>,
    key_table: Arc<KeyTable>,
    /// The objects may lack the writes of keys that are used after this.
    watershed: Time,
    /// The rows of idempotency keys that are left, once they are asked for.
    used_keys: Option<Vec<Stream>>,
    /// The types, buckets and keys that are left, and the last bucket and key that were read. The last ones are `None`
    /// at the start of a type or bucket.
    types: VecDeque<Bytes>,
    buckets: VecDeque<BucketName>,
    last_bucket: Option<BucketName>,
    keys: VecDeque<ObjectName>,
    last_key: Option<ObjectName>,
    read_ahead: VecDeque<(ObjectName, Result<Look, StoreError>)>,
}

impl AllObjects {
    pub(super) fn new(
        reader: Arc<Reader>,
        names: Arc<Names>,
        records: Arc<RecordKeeper>,
        (key_table, watershed): (Arc<KeyTable>, Time),
        types: Vec<Bytes>,
    ) -> Self {
        Self {
            reader,
            names,
            records,
            key_table,
            watershed,
            used_keys: None,
            types: types.into(),
            buckets: VecDeque::new(),
            last_bucket: None,
            keys: VecDeque::new(),
            last_key: None,
            read_ahead: VecDeque::new(),
        }
    }

    /// The next object with all its values, or `None` at the end.
    async fn next_look(&mut self, memory: &mut Allowance) -> Result<Option<(ObjectName, Look)>, StoreError> {
        if self.read_ahead.is_empty() {
            let first = self.next_name().await?;
            let names: Vec<_> =
                first.into_iter().chain(self.keys.drain(..self.keys.len().min(OBJECTS_TOGETHER - 1))).collect();
            let effort = self.reader.requests.quorum_within(READ_TIME);
            let looks = join_all(names.iter().map(|name| self.reader.look(name, None, effort))).await;
            self.read_ahead.extend(names.into_iter().zip(looks));
        }
        let Some((name, look)) = self.read_ahead.pop_front() else { return Ok(None) };
        let is_unread = |cell: &Cell| matches!(&cell.payload, Payload::Content(content) if content.unread_bytes > 0);
        let effort = || self.reader.requests.quorum_within(READ_TIME);
        let look = match look {
            Ok(look) if !look.values.iter().any(is_unread) => look,
            _ => match self.reader.look(&name, Some(memory), effort()).await {
                // The backup reports that it may lack writes of the unreachable datacenter.
                Err(StoreError::DatacenterUnreachable) => {
                    self.reader.look_at_whole_values(&name, memory, effort()).await?
                }
                look => look?,
            },
        };
        Ok(Some((name, look)))
    }

    /// The next name, or `None` at the end.
    async fn next_name(&mut self) -> Result<Option<ObjectName>, StoreError> {
        loop {
            if let Some(name) = self.keys.pop_front() {
                return Ok(Some(name));
            }
            if let Some(bucket) = self.buckets.front().cloned() {
                let after = self.last_key.take().map(|last| last.key);
                let keys = self.names.keys(&bucket, after.as_ref(), TOGETHER, Effort::LISTING).await?;
                if keys.len() < TOGETHER {
                    self.buckets.pop_front();
                }
                let named = keys.into_iter().map(|key| ObjectName { bucket: bucket.clone(), key });
                self.keys.extend(named);
                self.last_key = self.keys.back().filter(|_| self.buckets.front() == Some(&bucket)).cloned();
                continue;
            }
            let Some(bucket_type) = self.types.front().cloned() else { return Ok(None) };
            let after = self.last_bucket.take().map(|last| last.bucket);
            let buckets = self.names.buckets(&bucket_type, after.as_ref(), TOGETHER, Effort::LISTING).await?;
            if buckets.len() < TOGETHER {
                self.types.pop_front();
            }
            let named = buckets.into_iter().map(|bucket| BucketName { bucket_type: bucket_type.clone(), bucket });
            self.buckets.extend(named);
            self.last_bucket = self.buckets.back().filter(|_| self.types.front() == Some(&bucket_type)).cloned();
        }
    }
}

impl Snapshot for AllObjects {
    fn next<'a>(
        &'a mut self,
        memory: &'a mut Allowance,
        register_of: RegisterOf<'a>,
    ) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>> {
        Box::pin(async move {
            // An object that changes while it is read is opened again until this time.
            let mut deadline = None;
            while let Some((name, mut look)) = self.next_look(memory).await? {
                // It may have been deleted since its name was read.
                if !look.values.iter().any(is_living) {
                    deadline = None;
                    continue;
                }
                if let Some(register) = register_of(&name.bucket) {
                    let effort = self.reader.requests.quorum_within(READ_TIME);
                    self.reader.add_to_values(&name, &mut look, &register, effort).await?;
                }
                match look.open(&self.reader, (&name, &CellRange::whole()), READ_TIME, false).await {
                    Ok(Some(object)) => return Ok(Some((name, object))),
                    // A deleted object may have been written again.
                    Ok(None) | Err(StoreError::Changing) => {}
                    Err(error) => return Err(error),
                }
                let now = self.reader.requests.clock.wall();
                if now >= *deadline.get_or_insert(later(now, READ_TIME)) {
                    return Err(StoreError::Changing);
                }
                self.read_ahead.push_front((name, Err(StoreError::Changing)));
            }
            Ok(None)
        })
    }

    fn next_used_keys(&mut self) -> StoreFuture<'_, Vec<UsedKey>> {
        Box::pin(async {
            let streams = match &mut self.used_keys {
                Some(streams) => streams,
                unread => unread.insert(self.key_table.streams().await?),
            };
            self.key_table.next_used(streams, self.watershed).await
        })
    }

    fn records(&mut self) -> StoreFuture<'_, Vec<(Bytes, Bytes)>> {
        Box::pin(async move { Ok(self.records.read_anew().await?.records) })
    }
}
