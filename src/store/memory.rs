//! A store in memory, for tests and for servers whose data may be lost. It uses the replicas of the domain, so it shows
//! the contract of a store in its simplest form.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::future;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::watch;

use super::maps::{MapDelta, MapStore, PartitionState, Tombstone};
use super::write_budget::WriteBudget;
use super::{
    CellPages, Demand, Grant, Layout, ObjectState, OpenObject, Records, RegisterOf, Seen, Snapshot, Store, StoreBase,
    StoreFuture,
};
use crate::domain::atomix::{Change, KeyPage, KeyState, PageLimits};
use crate::domain::atomix::{MapEntry, MapKey, Partition};
use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Time};
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object;
use crate::domain::replica::Replica;
use crate::domain::selection::Selection;
use crate::support::budget::Allowance;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::sorting::{CollectTree, DynSort};
use crate::support::telemetry::measure::{DurableCounts, Measure};

/// The store. Its content is lost when the process ends.
#[derive(Debug)]
pub struct MemoryStore {
    /// The actor of this server's writes.
    actor: AtomicU64,
    /// Whether this server learns nothing about the changes of others.
    is_cut_off: AtomicBool,
    // No task holds this lock across an `await`.
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    objects: BTreeMap<ObjectName, Replica>,
    records: BTreeMap<Bytes, Bytes>,
    records_version: watch::Sender<u64>,
    maps: BTreeMap<Partition, MapPartition>,
    identity: u64,
    keeps_floors: bool,
    /// Actors whose grants have ended. They write no more.
    ended: BTreeSet<ActorId>,
    closed: bool,
}

/// A partition of the maps.
#[derive(Debug)]
struct MapPartition {
    state: PartitionState,
    /// Each key with its entry, the position of its last change, and the time of that change.
    entries: BTreeMap<MapKey, (MapEntry, u64, u64)>,
}

impl MapPartition {
    fn apply(&mut self, delta: &MapDelta) {
        for (position, key, entry) in delta.positioned() {
            if entry.replaces(self.entries.get(key).map(|(stored, ..)| stored)) {
                self.entries.insert(key.clone(), (entry.clone(), position, delta.written_ms));
            }
        }
        for (key, digest) in &delta.forgotten {
            let tombstone = MapEntry { digest: *digest, value: None };
            if self.entries.get(key).is_some_and(|(stored, ..)| *stored == tombstone) {
                self.entries.remove(key);
            }
        }
        if delta.numbers.position >= self.state.numbers.position {
            self.state.numbers = delta.numbers;
        }
        self.state.keys = self.entries.len() as u64;
    }

    /// The changes in the order of their positions: position, key, entry, time.
    fn changes(&self) -> Vec<(u64, &MapKey, &MapEntry, u64)> {
        let mut changes: Vec<_> =
            self.entries.iter().map(|(key, (entry, position, ms))| (*position, key, entry, *ms)).collect();
        changes.dyn_sort_by_key(|(position, ..)| *position);
        changes
    }
}

impl MemoryStore {
    /// An empty store with one writer, `actor`.
    pub fn new(actor: ActorId) -> Self {
        Self::with(actor, false)
    }

    /// An empty store with several writers. The others write [here](Self::as_another), or in other stores whose cells
    /// are merged into this one later. So a cell may arrive after the floor that covers it, and the store keeps all
    /// floors for ever.
    pub fn of_several(actor: ActorId) -> Self {
        Self::with(actor, true)
    }

    fn with(actor: ActorId, keeps_floors: bool) -> Self {
        let inner = Inner { identity: actor.0, keeps_floors, ..Inner::default() };
        Self { actor: AtomicU64::new(actor.0), is_cut_off: AtomicBool::default(), inner: Arc::new(Mutex::new(inner)) }
    }

    /// The same store for another server, which writes as `actor`.
    pub fn as_another(&self, actor: ActorId) -> Self {
        Self { actor: AtomicU64::new(actor.0), is_cut_off: AtomicBool::default(), inner: self.inner.clone() }
    }

    /// Ends this server's grant. The store refuses its writes until it uses the next grant, whose actor is `next`.
    pub fn end_grant(&self, next: ActorId) {
        let ended = ActorId(self.actor.swap(next.0, Ordering::AcqRel));
        self.inner().ended.insert(ended);
    }

    /// From now on, this server learns nothing about the changes of others.
    pub fn cut_off(&self) {
        self.is_cut_off.store(true, Ordering::Release);
    }

    /// The whole state of an object, so that a caller can merge it into other replicas.
    pub fn replica(&self, name: &ObjectName) -> Replica {
        self.inner().objects.get(name).cloned().unwrap_or_default()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // The lock may be poisoned. Every change below is complete before anything can panic.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a change, unless the store is closed. The receipt has nothing to wait for, since nothing becomes durable
    /// later.
    fn write<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> Result<T, StoreError> {
        let mut inner = self.inner();
        if inner.closed {
            return Err(StoreError::Closed);
        }
        Ok(change(&mut inner))
    }
}

impl Inner {
    /// The names of listed objects from `start` on.
    fn listed(&self, start: Bound<ObjectName>) -> impl Iterator<Item = &ObjectName> {
        let listed = |(_, replica): &(&ObjectName, &Replica)| object::exists(&replica.select(&Selection::values()));
        self.objects.range((start, Bound::Unbounded)).filter(listed).map(|(name, _)| name)
    }
}

/// The postings of an object in the index of a range.
fn postings_of(name: &ObjectName, replica: &Replica, range: &IndexRange) -> Vec<Posting> {
    let posting = |term| Posting { term, key: name.key.clone() };
    match range {
        IndexRange::Keys { .. } => vec![posting(None)],
        IndexRange::Terms { index, .. } => {
            let cells = replica.select(&[Selection::Siblings]);
            let entries = cells.siblings().flat_map(|(_, content)| content.index_entries());
            entries.filter(|entry| entry.index == *index).map(|entry| posting(Some(entry.term))).collect()
        }
    }
}

/// All cells as one page, and the context for the client.
struct OnePage(Vec<Cell>, CausalContext);

impl CellPages for OnePage {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        ready(std::mem::take(&mut self.0))
    }

    fn seen(&self) -> CausalContext {
        self.1.clone()
    }
}

/// A copy of all objects. Only tests use it, and they have few.
struct AllObjects(btree_map::IntoIter<ObjectName, Replica>);

impl Snapshot for AllObjects {
    fn next(&mut self) -> StoreFuture<'_, Option<(ObjectName, OpenObject)>> {
        ready(self.0.next().map(|(name, replica)| (name, content(&replica, Path::root(), None))))
    }

    fn next_with_deadline<'a>(
        &'a mut self,
        _: &'a mut Allowance,
        register_of: RegisterOf<'a>,
    ) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>> {
        ready(self.0.next().map(|(name, replica)| {
            let values = replica.select(&Selection::values_and(register_of(&name.bucket).as_ref()));
            (name, OpenObject { values, ..content(&replica, Path::root(), None) })
        }))
    }
}

/// The cells at or under a path, without those before `from`.
fn content(replica: &Replica, path: Path, from: Option<&CellKey>) -> OpenObject {
    let is_asked_for = |cell: &&Cell| !cell.key.is_root_presence() && from.is_none_or(|from| cell.key >= *from);
    let cells = replica.select(&[Selection::Subtree(path)]).all().iter().filter(is_asked_for).cloned().collect();
    let values = replica.select(&Selection::values());
    let seen = object::context_of(&values);
    OpenObject { values, pages: Box::new(OnePage(cells, seen)) }
}

fn ready<'a, T: Send + 'a>(value: T) -> StoreFuture<'a, T> {
    Box::pin(future::ready(Ok(value)))
}

impl StoreBase for MemoryStore {
    fn identity(&self) -> u64 {
        self.inner().identity
    }

    fn failure(&self) -> Option<StoreError> {
        None
    }

    fn measures(&self) -> Vec<Measure> {
        Vec::new()
    }

    fn durable_counts(&self) -> DurableCounts {
        DurableCounts::default()
    }

    fn write_budget(&self) -> Option<&WriteBudget> {
        None
    }

    fn records(&self) -> StoreFuture<'_, Records> {
        let inner = self.inner();
        let records = inner.records.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        ready(Records { version: *inner.records_version.borrow(), records })
    }

    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, u64> {
        let written = self.write(|inner| {
            let version = *inner.records_version.borrow();
            if since.is_some_and(|since| since != version) {
                return Err(StoreError::Overtaken);
            }
            match value {
                Some(value) => inner.records.insert(key, value),
                None => inner.records.remove(&key),
            };
            inner.records_version.send_if_modified(|version| {
                *version += u64::from(since.is_some());
                since.is_some()
            });
            Ok(*inner.records_version.borrow())
        });
        Box::pin(future::ready(written.flatten()))
    }

    fn record_changes(&self) -> Option<watch::Receiver<u64>> {
        Some(self.inner().records_version.subscribe())
    }

    fn knows_records(&self) -> bool {
        !self.is_cut_off.load(Ordering::Acquire)
    }

    fn close(&self) {
        self.inner().closed = true;
    }
}

impl Store for MemoryStore {
    fn grant(&self, _: Time) -> Result<Grant, StoreError> {
        Ok(Grant { actor: ActorId(self.actor.load(Ordering::Acquire)), after: Time(0), until: Time(u64::MAX) })
    }

    fn has_eager_tombstones(&self) -> bool {
        // A store that keeps its floors has several writers.
        !self.inner().keeps_floors
    }

    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        _: Demand,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen> {
        let cells = self.inner().objects.get(name).map(|replica| replica.select(selections)).unwrap_or_default();
        ready(Seen::at_one_moment(cells))
    }

    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        path: Path,
        from: Option<CellKey>,
        _: Demand,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        ready(content(&self.replica(name), path, from.as_ref()))
    }

    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>> {
        ready(Box::new(AllObjects(self.inner().objects.clone().into_iter())))
    }

    fn inspect<'a>(&'a self, name: &'a ObjectName, _: Demand, _: &'a mut Receipt) -> StoreFuture<'a, ObjectState> {
        let values = self.inner().objects.get(name).map(|replica| replica.select(&Selection::values()));
        let values = Seen::at_one_moment(values.unwrap_or_default());
        ready(ObjectState { values, layout: Layout::Packed, floors: 0 })
    }

    fn commit<'a>(&'a self, name: ObjectName, delta: Delta, _: Demand, _: &'a mut Receipt) -> StoreFuture<'a, ()> {
        let written = self.write(|inner| {
            if inner.ended.contains(&delta.dot.actor) {
                return Err(StoreError::NotGranted);
            }
            let replica = inner.objects.entry(name.clone()).or_default();
            replica.apply(&delta);
            if !inner.keeps_floors {
                replica.forget_floors();
            }
            if replica.is_empty() {
                inner.objects.remove(&name);
            }
            Ok(())
        });
        Box::pin(future::ready(written.flatten()))
    }

    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        let named = |key: &Bytes| ObjectName { bucket: bucket.clone(), key: key.clone() };
        let start = after.map_or_else(|| Bound::Included(named(&Bytes::new())), |key| Bound::Excluded(named(key)));
        let inner = self.inner();
        let names = inner.listed(start).take_while(|name| name.bucket == *bucket);
        ready(names.take(limit).map(|name| name.key.clone()).collect())
    }

    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        let first = BucketName { bucket_type: bucket_type.clone(), bucket: after.cloned().unwrap_or_default() };
        let inner = self.inner();
        let start = Bound::Included(ObjectName { bucket: first, key: Bytes::new() });
        let names = inner.listed(start).map(|name| &name.bucket).take_while(|b| b.bucket_type == *bucket_type);
        let mut buckets: Vec<Bytes> = names.map(|b| b.bucket.clone()).filter(|bucket| after != Some(bucket)).collect();
        buckets.dedup();
        buckets.truncate(limit);
        ready(buckets)
    }

    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        after: Option<&'a Posting>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Posting>> {
        let inner = self.inner();
        let start = Bound::Included(ObjectName { bucket: bucket.clone(), key: Bytes::new() });
        let names = inner.listed(start).take_while(|name| name.bucket == *bucket);
        let postings = names.flat_map(|name| postings_of(name, &inner.objects[name], range));
        let wanted = |posting: &Posting| range.contains(posting) && after.is_none_or(|after| posting > after);
        // Several values of an object may have the same entry.
        let found: BTreeSet<Posting> = postings.filter(wanted).collect_tree();
        ready(found.into_iter().take(limit).collect())
    }
}

impl MapStore for MemoryStore {
    fn map_partitions<'a>(&'a self, _: &'a mut Receipt) -> StoreFuture<'a, Vec<PartitionState>> {
        ready(self.inner().maps.values().map(|partition| partition.state).collect())
    }

    fn map_entry<'a>(
        &'a self,
        partition: Partition,
        key: &'a MapKey,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Option<MapEntry>> {
        let inner = self.inner();
        let stored = inner.maps.get(&partition).and_then(|partition| partition.entries.get(key));
        ready(stored.map(|(entry, ..)| entry.clone()))
    }

    fn commit_map<'a>(&'a self, delta: MapDelta, _: &'a mut Receipt) -> StoreFuture<'a, ()> {
        let written = self.write(|inner| {
            let MapDelta { partition, partitions, numbers, .. } = delta;
            let state = PartitionState { partition, partitions, numbers, keys: 0 };
            let new = || MapPartition { state, entries: BTreeMap::new() };
            inner.maps.entry(partition).or_insert_with(new).apply(&delta);
        });
        Box::pin(future::ready(written))
    }

    fn map_changes<'a>(
        &'a self,
        partition: Partition,
        after: u64,
        limits: PageLimits,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Change>> {
        let inner = self.inner();
        let mut changes = Vec::new();
        let mut size_bytes = 0;
        for (position, key, entry, _) in inner.maps.get(&partition).map(MapPartition::changes).unwrap_or_default() {
            let full = changes.len() >= limits.entries_max.max(1) || size_bytes >= limits.size_bytes_max.max(1);
            if position > after && !full {
                size_bytes += key.key.len() + entry.value.as_ref().map_or(0, Bytes::len);
                changes.push(Change { position, key: key.clone(), entry: entry.clone() });
            }
        }
        ready(changes)
    }

    fn map_keys<'a>(
        &'a self,
        partition: Partition,
        after: Bytes,
        limits: PageLimits,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, KeyPage> {
        let inner = self.inner();
        let limit = limits.entries_max;
        // A page is named by the number of keys before it, in decimal. This works because no test writes while it reads
        // pages.
        let skipped = std::str::from_utf8(&after).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        let entries = inner.maps.get(&partition).map(|partition| partition.entries.iter());
        let state = |(key, (entry, ..)): (&MapKey, &(MapEntry, u64, u64))| KeyState {
            key: key.clone(),
            digest: entry.digest,
            removed: entry.value.is_none(),
        };
        let keys: Vec<_> = entries.into_iter().flatten().skip(skipped).take(limit).map(state).collect();
        let next = if keys.len() < limit { Bytes::new() } else { (skipped + limit).to_string().into() };
        ready(KeyPage { keys, next })
    }

    fn map_tombstones(
        &self,
        partition: Partition,
        removed_before_ms: u64,
        limit: usize,
    ) -> StoreFuture<'_, Vec<Tombstone>> {
        let inner = self.inner();
        let mut changes = inner.maps.get(&partition).map(MapPartition::changes).unwrap_or_default();
        changes.retain(|(_, _, entry, ms)| entry.value.is_none() && *ms < removed_before_ms);
        changes.dyn_sort_by_key(|(.., ms)| *ms);
        let tombstone = |(position, key, entry, _): (u64, &MapKey, &MapEntry, u64)| {
            let (key, digest) = (key.clone(), entry.digest);
            Tombstone { key, digest, position }
        };
        ready(changes.into_iter().take(limit).map(tombstone).collect())
    }
}
