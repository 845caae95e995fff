//! The names of objects. They say which keys a bucket has, and which buckets a bucket type has.
//!
//! A name is written before its object, and removed long after the object is deleted. In between, the name is marked,
//! and a listing checks the object of a marked name. So every object has a name at all times, although the two are in
//! different partitions.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use quick_cache::sync::Cache;

use super::clock::later;
use super::database::{Change, Mutation, Part, Partition, Row, RowKey, Slice, Table};
use super::datacenters::{OPTIONAL_READ_TIME, REQUIRED_READ_TIME};
use super::long_names::{beginning, cut_name, end, partition_of, place, shard_of};
use super::milestones;
use super::precautions::Precaution;
use super::reads::Reader;
use super::requests::{Directed, Effort, Merged, Stream};
use crate::domain::dot::{Dot, Time};
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::support::join::join_all;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

// Columns.
const WHOLE: usize = 0;
const MARK: usize = 1;

/// The number of rows in a page. A name has a row for each server that has written it.
const PAGE_ROWS: usize = 256;
/// How many partitions are read at the same time. Most buckets are small, and have few keys in each partition.
const SHARDS_TOGETHER: usize = 4;
/// How many objects with marked names are checked at the same time.
const LOOKS_TOGETHER: usize = 64;
/// How many buckets are checked for keys at the same time.
const BUCKETS_TOGETHER: usize = 16;
/// If an object exists already, one in this number of writes still writes its name.
const REWRITTEN_EVERY: u64 = 100;

/// The settings for names.
#[derive(Clone, Copy, Debug)]
pub(super) struct NameOptions {
    /// The number of partitions for the names of a bucket.
    pub(super) shards: u16,
    /// How long a server relies on a name that it has written.
    pub(super) relied_on: Duration,
    /// When the name of a deleted object is this old, it is removed. No server relies on it any more.
    pub(super) cleaned_after: Duration,
    /// How many written names a server remembers.
    pub(super) remembered_max: usize,
}

pub(super) struct Names {
    reader: Arc<Reader>,
    options: NameOptions,
    /// When each name was last written. The keys are hashes of the names.
    written: Cache<u64, Duration>,
    hasher: RandomState,
    shown: AtomicU64,
}

/// A key of a bucket, as read from its rows.
struct Listed {
    key: Bytes,
    /// Whether the rows have a name, and not only a mark.
    is_named: bool,
    /// When the name was last marked.
    marked: Option<Time>,
    /// The rows, with the times of their columns.
    rows: Vec<Row>,
}

impl Names {
    pub(super) fn new(reader: Arc<Reader>, options: NameOptions) -> Self {
        Self {
            reader,
            options,
            written: Cache::new(options.remembered_max),
            hasher: RandomState::new(),
            shown: AtomicU64::new(0),
        }
    }

    fn is_written(&self, name: u64, relied_on: Duration) -> bool {
        let is_relied_on = |at| {
            let is_for_ever = !self.reader.bounds.precautions.include(Precaution::NamesAreRenewed);
            is_for_ever || self.reader.requests.clock.passed() < at + relied_on
        };
        self.written.get(&name).is_some_and(is_relied_on)
    }

    fn shard(&self, bucket: &BucketName, shard: u16) -> Partition {
        partition_of(Table::Names, bucket, vec![Part::Number(shard.into())])
    }

    fn partition(&self, name: &ObjectName) -> Partition {
        self.shard(&name.bucket, shard_of(&name.key, self.options.shards))
    }

    /// Makes sure that an object has a name before it is written. `is_shown` says that a read has just found the
    /// object. Returns whether it has written the name.
    pub(super) async fn ensure(&self, name: &ObjectName, is_shown: bool, effort: Effort) -> Result<bool, StoreError> {
        let [of_key, of_bucket] = [self.hasher.hash_one(name), self.hasher.hash_one(&name.bucket)];
        if self.is_written(of_key, self.options.relied_on) {
            return Ok(false);
        }
        if is_shown && !self.shown.fetch_add(1, Ordering::Relaxed).is_multiple_of(REWRITTEN_EVERY) {
            return Ok(false);
        }
        let at = self.reader.requests.clock.passed();
        let dot = self.reader.leases.draw()?;
        let (key, whole) = cut_name(&name.key);
        let mut mutations = vec![Mutation {
            partition: self.partition(name),
            changes: vec![Change::Put { row: row_of(key, dot), columns: [Some(whole), None], time: dot.time }],
        }];
        // Buckets seldom become empty, so their names are written less often.
        let names_bucket = !self.is_written(of_bucket, self.options.cleaned_after / 2);
        if names_bucket {
            let (bucket, whole) = cut_name(&name.bucket.bucket);
            mutations.push(Mutation {
                partition: buckets_of(&name.bucket.bucket_type),
                changes: vec![Change::Put { row: row_of(bucket, dot), columns: [Some(whole), None], time: dot.time }],
            });
        }
        self.reader.requests.write_all(&mutations, effort).await?;
        self.written.insert(of_key, at);
        if names_bucket {
            self.written.insert(of_bucket, at);
        }
        Ok(true)
    }

    /// Copies the names of an object and of its bucket to the replicas that `effort` selects.
    pub(super) async fn replicate(&self, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
        let (bucket, _) = cut_name(&name.bucket.bucket);
        let of_bucket = Stream::new(buckets_of(&name.bucket.bucket_type), Slice::of(vec![bucket]), PAGE_ROWS);
        tokio::try_join!(self.has(name, effort), self.reader.requests.repair(of_bucket, effort)).map(drop)
    }

    /// Marks the name of an object that may be deleted soon.
    pub(super) async fn mark(&self, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
        let dot = self.reader.leases.draw()?;
        let (key, _) = cut_name(&name.key);
        let columns = [None, Some(Bytes::from_static(&[1]))];
        let changes = vec![Change::Put { row: row_of(key, dot), columns, time: dot.time }];
        self.reader.requests.write(&Mutation { partition: self.partition(name), changes }, effort).await
    }

    /// Returns the names whose objects exist, in their order. It checks the objects of marked names.
    async fn living(&self, bucket: &BucketName, names: Vec<Listed>, effort: Effort) -> Result<Vec<Bytes>, StoreError> {
        let mut living = Vec::with_capacity(names.len());
        let mut names = names.into_iter().peekable();
        while names.peek().is_some() {
            let looks = names.by_ref().take(LOOKS_TOGETHER).map(async |name| {
                let is_living = match name.marked {
                    None => name.is_named,
                    Some(marked) => self.look_at_marked(bucket, &name, marked, effort).await?,
                };
                Ok::<_, StoreError>(is_living.then_some(name.key))
            });
            for key in join_all(looks).await {
                living.extend(key?);
            }
        }
        Ok(living)
    }

    /// Whether the object of a marked name exists. This removes marks and names that are old enough.
    async fn look_at_marked(
        &self,
        bucket: &BucketName,
        listed: &Listed,
        marked: Time,
        effort: Effort,
    ) -> Result<bool, StoreError> {
        let name = ObjectName { bucket: bucket.clone(), key: listed.key.clone() };
        let wall = self.reader.requests.clock.wall();
        let is_old = |time: Time| self.is_old(time, wall);
        let times = || listed.rows.iter().flat_map(|row| row.columns.iter().flatten()).map(|column| column.time);
        // The name was read before the object. So if another server relied on an older name, its object would be here
        // by now.
        let exists = self.reader.exists(&name, effort).await?;
        let columns = match exists {
            true if is_old(marked) => vec![MARK],
            false if times().all(is_old) => vec![WHOLE, MARK],
            _ => return Ok(exists && listed.is_named),
        };
        let mutation = Mutation { partition: self.partition(&name), changes: self.cleared(listed, &columns) };
        if self.is_same_everywhere(&name, listed, exists, effort).await.unwrap_or(false)
            && let Err(error) = self.reader.requests.write(&mutation, effort).await
        {
            // The next listing tries again.
            tracing::debug!(%error, "cannot remove a stale entry from a bucket's list of keys");
        }
        Ok(exists && listed.is_named)
    }

    /// Whether the other datacenters, if any, agree on the rows of a name and on whether its object exists.
    async fn is_same_everywhere(
        &self,
        name: &ObjectName,
        listed: &Listed,
        exists: bool,
        effort: Effort,
    ) -> Result<bool, StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(true) };
        let effort = datacenters.everywhere(effort, OPTIONAL_READ_TIME)?;
        let has_same_rows = self.rows_of(name, effort).await?.iter().map(|it| &it.rows).eq([&listed.rows]);
        Ok(has_same_rows && self.reader.exists(name, effort).await? == exists)
    }

    /// Whether the other datacenters, if any, agree that a bucket is empty.
    async fn is_empty_everywhere(&self, bucket: &BucketName, effort: Effort) -> Result<bool, StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(true) };
        Ok(self.keys(bucket, None, 1, datacenters.everywhere(effort, REQUIRED_READ_TIME)?).await?.is_empty())
    }

    /// Whether no server can still rely on a name with this time.
    fn is_old(&self, time: Time, wall: Time) -> bool {
        let is_late = self.reader.bounds.precautions.include(Precaution::LateCleaning);
        !is_late || later(time, self.options.cleaned_after) < wall
    }

    /// Deletes columns of a name with the times that were read. Later writes stay.
    fn cleared(&self, listed: &Listed, columns: &[usize]) -> Vec<Change> {
        let is_exact = self.reader.bounds.precautions.include(Precaution::ExactCleaning);
        let cleared = listed.rows.iter().flat_map(|row| {
            columns.iter().filter_map(move |&column| {
                let read = row.columns[column].as_ref()?;
                let time = if is_exact { read.time } else { self.reader.requests.clock.wall() };
                // The row of a shortened name has the whole name as its value.
                let is_cut = !read.value.is_empty();
                if column == WHOLE && !is_cut {
                    return Some(milestones::clear_name(row.key.clone(), time));
                }
                Some(Change::Clear { row: row.key.clone(), column, time })
            })
        });
        cleared.collect()
    }

    async fn rows_of(&self, name: &ObjectName, effort: Effort) -> Result<Vec<Listed>, StoreError> {
        let rows = Stream::new(self.partition(name), Slice::of(vec![cut_name(&name.key).0]), PAGE_ROWS);
        listed(self.reader.requests.rows(rows, effort).await?)
    }

    /// Whether the name of an object is written.
    pub(super) async fn has(&self, name: &ObjectName, effort: Effort) -> Result<bool, StoreError> {
        Ok(self.rows_of(name, effort).await?.iter().any(|listed| listed.is_named))
    }

    /// Removes the name of a deleted object, if no server relies on it.
    pub(super) async fn clean(&self, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
        for listed in self.rows_of(name, effort).await? {
            if let Some(marked) = listed.marked {
                self.look_at_marked(&name.bucket, &listed, marked, effort).await?;
            }
        }
        Ok(())
    }

    /// Returns up to `limit` keys of a bucket after `after`, in the order of the partitions.
    pub(super) async fn keys(
        &self,
        bucket: &BucketName,
        after: Option<&Bytes>,
        limit: usize,
        effort: Effort,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut keys = Vec::new();
        let first = after.map_or(0, |after| shard_of(after, self.options.shards));
        let shards: Vec<u16> = (first..self.options.shards).collect();
        for together in shards.chunks(SHARDS_TOGETHER) {
            let mut streams: Vec<Stream> = together
                .iter()
                .map(|&shard| {
                    let mut slice = Slice::of(Vec::new());
                    if let Some(after) = after.filter(|_| shard == first) {
                        slice.from = Bound::Excluded(cut_name(after).0);
                    }
                    Stream::new(self.shard(bucket, shard), slice, (limit - keys.len()) / SHARDS_TOGETHER + 8).growing()
                })
                .collect();
            let first_pages = streams.iter_mut().map(|stream| stream.go_on(&self.reader.requests, effort));
            join_all(first_pages).await.into_iter().collect::<Result<(), _>>()?;
            for stream in streams {
                let mut names = Merged::new(vec![stream], first_part);
                while keys.len() < limit {
                    let rows = names.next(&self.reader.requests, effort).await?;
                    if rows.is_empty() {
                        break;
                    }
                    keys.extend(self.living(bucket, listed(rows)?, effort).await?);
                }
                if keys.len() >= limit {
                    keys.truncate(limit);
                    return Ok(keys);
                }
            }
        }
        Ok(keys)
    }

    /// Returns up to `limit` keys of a range after `after`, in order.
    pub(super) async fn postings(
        &self,
        bucket: &BucketName,
        range: &IndexRange,
        order: Order,
        after: Option<&Posting>,
        limit: usize,
        effort: Effort,
    ) -> Result<Vec<Posting>, StoreError> {
        let IndexRange::Keys { from, to } = range else { return Ok(Vec::new()) };
        let key_of = |bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => Some(key.clone()),
            Bound::Unbounded => None,
        };
        let (mut from, mut to, last) = (key_of(from), key_of(to), after.map(|after| after.key.clone()));
        match order {
            Order::Ascending => from = from.max(last),
            Order::Descending => to = to.into_iter().chain(last).min(),
        }
        if from.as_ref().zip(to.as_ref()).is_some_and(|(from, to)| from > to) {
            return Ok(Vec::new());
        }
        let mut slice = Slice::of(Vec::new());
        slice.from = from.map_or(Bound::Unbounded, |from| Bound::Included(Part::Blob(beginning(&from))));
        slice.to = to.map_or(Bound::Unbounded, |to| Bound::Included(Part::Blob(end(&to))));
        let page_rows = share_of(limit, self.options.shards);
        let streams = (0..self.options.shards)
            .map(|shard| Stream::new(self.shard(bucket, shard), slice.clone(), page_rows).growing().in_order(order))
            .collect();
        let mut names = match order {
            Order::Ascending => Merged::new(streams, |row| Directed::Ascending(place_of_name(row))),
            Order::Descending => Merged::new(streams, |row| Directed::Descending(Reverse(place_of_name(row)))),
        };
        let mut postings = Vec::new();
        while postings.len() < limit {
            let rows = names.next(&self.reader.requests, effort).await?;
            if rows.is_empty() {
                break;
            }
            let mut names = listed(rows)?;
            let posting = |name: &Listed| Posting { term: None, key: name.key.clone() };
            names.retain(|name| range.contains(&posting(name)) && order.follows(&name.key, after.map(|it| &it.key)));
            names.dyn_sort_by(|a, b| order.compare(&a.key, &b.key));
            let keys = self.living(bucket, names, effort).await?;
            postings.extend(keys.into_iter().map(|key| Posting { term: None, key }));
        }
        postings.truncate(limit);
        Ok(postings)
    }

    /// Returns up to `limit` buckets of a type after `after`, without empty ones.
    pub(super) async fn buckets(
        &self,
        bucket_type: &Bytes,
        after: Option<&Bytes>,
        limit: usize,
        effort: Effort,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut slice = Slice::of(Vec::new());
        if let Some(after) = after {
            slice.from = Bound::Excluded(cut_name(after).0);
        }
        let mut names = Merged::new(vec![Stream::new(buckets_of(bucket_type), slice, limit + 1).growing()], first_part);
        let mut buckets = Vec::new();
        while buckets.len() < limit {
            let rows = names.next(&self.reader.requests, effort).await?;
            if rows.is_empty() {
                break;
            }
            for together in listed(rows)?.chunks(BUCKETS_TOGETHER) {
                let checks = together.iter().map(|listed| self.bucket_with_keys(bucket_type, listed, effort));
                for bucket in join_all(checks).await {
                    buckets.extend(bucket?);
                }
                if buckets.len() >= limit {
                    break;
                }
            }
        }
        buckets.truncate(limit);
        Ok(buckets)
    }

    /// The name of a bucket, unless it is empty. This stops at the first partitions that have a key.
    async fn bucket_with_keys(
        &self,
        bucket_type: &Bytes,
        listed: &Listed,
        effort: Effort,
    ) -> Result<Option<Bytes>, StoreError> {
        let name = BucketName { bucket_type: bucket_type.clone(), bucket: listed.key.clone() };
        // The name of the bucket was read before its keys. So if another server relied on an older name, its key would
        // be here by now.
        if self.keys(&name, None, 1, effort).await?.is_empty() {
            self.clean_bucket(&name, listed, effort).await;
            return Ok(None);
        }
        Ok(Some(name.bucket))
    }

    /// Removes the name of an empty bucket, if no server relies on it.
    async fn clean_bucket(&self, bucket: &BucketName, listed: &Listed, effort: Effort) {
        let wall = self.reader.requests.clock.wall();
        let mut times = listed.rows.iter().flat_map(|row| row.columns.iter().flatten()).map(|column| column.time);
        let is_old = times.all(|time| self.is_old(time, wall));
        if !is_old || !self.is_empty_everywhere(bucket, effort).await.unwrap_or(false) {
            return;
        }
        let mutation = Mutation { partition: buckets_of(&bucket.bucket_type), changes: self.cleared(listed, &[WHOLE]) };
        if let Err(error) = self.reader.requests.write(&mutation, effort).await {
            tracing::debug!(%error, "cannot remove an empty bucket from the bucket list");
        }
    }
}

fn buckets_of(bucket_type: &Bytes) -> Partition {
    Partition { table: Table::Buckets, key: vec![cut_name(bucket_type).0] }
}

fn row_of(name: Part, dot: Dot) -> RowKey {
    vec![name, Part::Number(dot.actor.0.cast_signed())]
}

/// The number of rows to read from each partition, if `limit` rows are needed from all of them.
pub(super) fn share_of(limit: usize, shards: u16) -> usize {
    limit / usize::from(shards) * 4 / 3 + 8
}

/// The first part of a row's key, which is the name.
fn first_part(row: &Row) -> Part {
    row.key[0].clone()
}

fn place_of_name(row: &Row) -> (Bytes, bool) {
    match &row.key[0] {
        Part::Blob(name) => place(name),
        Part::Number(_) => (Bytes::new(), false),
    }
}

/// The keys whose names were written or marked since a time, and whether a listing shows each without a check.
pub(super) fn written_since(rows: Vec<Row>, since: Time) -> Result<Vec<(Bytes, bool)>, StoreError> {
    let is_recent = |row: &Row| row.columns.iter().flatten().any(|column| column.time >= since);
    let recent = listed(rows)?.into_iter().filter(|listed| listed.rows.iter().any(is_recent));
    Ok(recent.map(|listed| (listed.key, listed.is_named && listed.marked.is_none())).collect())
}

/// Groups rows by name. The rows of each name must be complete and adjacent.
fn listed(rows: Vec<Row>) -> Result<Vec<Listed>, StoreError> {
    let mut names: Vec<Listed> = Vec::new();
    for row in rows {
        let [Part::Blob(spelled), Part::Number(_)] = &row.key[..] else {
            return Err(StoreError::Damaged { what: "name" });
        };
        let [whole, mark] = &row.columns;
        let whole_key = whole.as_ref().filter(|whole| !whole.value.is_empty()).map(|whole| whole.value.clone());
        let (is_named, marked) = (whole.is_some(), mark.as_ref().map(|mark| mark.time));
        match names.last_mut().filter(|last| last.rows[0].key[0] == row.key[0]) {
            Some(last) => {
                last.key = whole_key.unwrap_or_else(|| last.key.clone());
                last.is_named |= is_named;
                last.marked = last.marked.max(marked);
                last.rows.push(row);
            }
            None => {
                let key = whole_key.unwrap_or_else(|| spelled.clone());
                names.push(Listed { key, is_named, marked, rows: vec![row] });
            }
        }
    }
    Ok(names)
}
