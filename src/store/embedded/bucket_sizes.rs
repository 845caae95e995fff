//! Estimates the disk space of the largest buckets, with a bounded number of reads in each sorted run.
//!
//! Headers and index entries are sorted by bucket, so the tables' indexes give their size. The rows of a spread object
//! are sorted by an id that only its header has. Their size is therefore extrapolated from a sample of each bucket's
//! headers. A few huge objects among many small ones can be missed, and their space is then reported as other data.
//! Rows that are still in memory count with their uncompressed size.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::objects::header::Header;
use super::row_key::{self, CELLS, SIBLINGS};
use super::tree::Tree;
use super::tree::extents::Extents;
use super::tree::memtable::Memtable;
use super::tree::pieces;
use super::tree::view::Range;
use crate::domain::cell::Path;
use crate::domain::key::{BucketName, LEDGER_TYPE, prefix_end};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;
use crate::support::telemetry::top::snapshot::{BucketSize, DiskUsage, ROWS_MAX, bucket_text};

/// The first this many buckets are always examined. Beyond them, only the buckets in as many sampled blocks are.
const BUCKETS_MAX: usize = if cfg!(test) { 50 } else { 500 };
/// The number of blocks of headers that are read, and of spread objects that are measured, for all buckets together.
const BLOCKS_MAX: usize = 2048;
const OBJECTS_MAX: usize = 4096;
/// The same for one bucket.
const BUCKET_BLOCKS_MAX: usize = 128;
const BUCKET_OBJECTS_MAX: usize = 512;

/// # Errors
/// When a table cannot be read, or `is_stopping` returns true.
pub(super) fn estimate(tree: &Tree, is_stopping: &dyn Fn() -> bool) -> Result<DiskUsage, StoreError> {
    let (memtables, set) = tree.unflushed_and_stored();
    let mut sizes = unflushed_sizes(&memtables);
    drop(memtables);
    let set = &*set;
    let mut extents = Extents::new(set);
    let (buckets, skips_buckets) = find_buckets(&mut extents)?;
    let blocks = (BLOCKS_MAX / buckets.len().max(1)).clamp(1, BUCKET_BLOCKS_MAX);
    let objects = (OBJECTS_MAX / buckets.len().max(1)).clamp(1, BUCKET_OBJECTS_MAX);
    let all_spread_bytes = extents.bytes(&[SIBLINGS])? + extents.bytes(&[CELLS])? + extents.bytes(&[pieces::MARK])?;
    let mut measured = Vec::new();
    for bucket in buckets.into_iter().filter(|bucket| bucket.bucket_type != LEDGER_TYPE) {
        if is_stopping() {
            return Err(StoreError::Closed);
        }
        let headers = row_key::bucket(&bucket);
        let sorted_bytes = extents.bytes(&headers)? + extents.bytes(&row_key::indexes(&bucket))?;
        let spread_bytes = match all_spread_bytes {
            0 => 0.0,
            _ => spread_bytes(&mut extents, &headers, blocks, objects)?,
        };
        measured.push((bucket, sorted_bytes, spread_bytes));
    }
    // A huge object in a sample can be extrapolated to more than the tables contain.
    let extrapolated_bytes: f64 = measured.iter().map(|(_, _, spread_bytes)| spread_bytes).sum();
    let scale = (all_spread_bytes as f64 / extrapolated_bytes.max(1.0)).min(1.0);
    let mut stored = BTreeMap::new();
    for (name, sorted_bytes, spread_bytes) in measured {
        let bytes = sorted_bytes + (spread_bytes * scale) as u64;
        *sizes.entry(name.clone()).or_default() += bytes;
        stored.insert(name, bytes);
    }
    let mut sizes: Vec<_> =
        sizes.into_iter().filter(|(name, bytes)| *bytes > 0 && name.bucket_type != LEDGER_TYPE).collect();
    sizes.dyn_sort_by_key(|(_, bytes)| Reverse(*bytes));
    sizes.truncate(ROWS_MAX);
    let other_bytes = set.size_bytes().saturating_sub(sizes.iter().filter_map(|(name, _)| stored.get(name)).sum());
    let size =
        |(name, bytes): (BucketName, _)| BucketSize { bucket: bucket_text(&name.bucket_type, &name.bucket), bytes };
    let buckets = sizes.into_iter().map(size).collect();
    Ok(DiskUsage { buckets, other_bytes, skips_buckets, ..DiskUsage::default() })
}

/// The bytes of each bucket's rows in memory.
fn unflushed_sizes(memtables: &[Arc<Memtable>]) -> BTreeMap<BucketName, u64> {
    let (mut sizes, mut spread, mut owners) = (BTreeMap::new(), HashMap::<_, u64>::new(), Vec::new());
    let rows = memtables.iter().flat_map(|memtable| memtable.last_versions());
    for (key, value) in rows.filter_map(|(key, value)| Some((key, value?))) {
        let bytes = (key.len() + value.len()) as u64;
        if let ([CELLS | SIBLINGS, ..], Some(table)) = (&key[..], key.first_chunk::<{ row_key::PREFIX_BYTES }>()) {
            *spread.entry(table.to_vec()).or_default() += bytes;
        } else if let Some(bucket) = row_key::parse_bucket(row_key::scan_prefix(&key)) {
            if let Some(header) = Header::of_row(&value).ok().filter(Header::is_spread) {
                let cells = header.data_type.map(|id| row_key::subtree(id, &Path::default()));
                let tables = cells.into_iter().chain([row_key::sibling(header.id, 0).to_vec()]);
                owners.extend(tables.map(|table| (table, bucket.clone())));
            }
            *sizes.entry(bucket).or_default() += bytes;
        }
    }
    for (table, bucket) in owners {
        *sizes.entry(bucket).or_default() += spread.remove(&table[..row_key::PREFIX_BYTES]).unwrap_or(0);
    }
    sizes
}

/// The buckets to examine, and whether there may be others.
fn find_buckets(extents: &mut Extents<'_>) -> Result<(BTreeSet<BucketName>, bool), StoreError> {
    let mut buckets = BTreeSet::new();
    let mut range = Range::prefix(row_key::names());
    let mut has_unnamed = false;
    for _ in 0..=BUCKETS_MAX {
        let Some(key) = extents.first_keys(&range)?.into_iter().min() else { return Ok((buckets, has_unnamed)) };
        let bucket = row_key::parse_bucket(row_key::scan_prefix(&key));
        has_unnamed |= bucket.is_none();
        let prefix = bucket.as_ref().map_or_else(|| row_key::scan_prefix(&key).to_vec(), row_key::bucket);
        range.start = Bound::Included(prefix_end(&prefix).unwrap_or(prefix));
        buckets.extend(bucket);
    }
    let sampled = extents.sample_keys(row_key::names(), BUCKETS_MAX as u64)?;
    buckets.extend(sampled.iter().filter_map(|key| row_key::parse_bucket(row_key::scan_prefix(key))));
    Ok((buckets, true))
}

/// Extrapolates the space of the siblings and cells that a bucket stores outside its headers.
fn spread_bytes(extents: &mut Extents<'_>, prefix: &[u8], blocks: usize, objects: usize) -> Result<f64, StoreError> {
    // Keeps every `step`th spread header, and doubles the step whenever that makes too many.
    let mut kept = Vec::new();
    let mut step = 1_usize;
    let mut seen = 0_usize;
    extents.sample(prefix, blocks as u64, &mut |key, value, weight| {
        let value = Bytes::copy_from_slice(value);
        let Some(header) = Header::of_row(&value).ok().filter(Header::is_spread) else { return };
        if seen.is_multiple_of(step) {
            kept.push((seen, key.to_vec(), value, header, weight));
        }
        if kept.len() > objects {
            step *= 2;
            kept.retain(|(number, ..)| number.is_multiple_of(step));
        }
        seen += 1;
    })?;
    let mut bytes = 0.0;
    for (_, key, value, header, weight) in &kept {
        // Older runs have older versions of the header, which refer to the same rows.
        if extents.is_latest(key, value)? {
            bytes += object_bytes(extents, header)? as f64 * weight;
        }
    }
    Ok(bytes * seen as f64 / kept.len().max(1) as f64)
}

fn object_bytes(extents: &mut Extents<'_>, header: &Header) -> Result<u64, StoreError> {
    let mut bytes = header.data_type.map_or(Ok(0), |id| extents.bytes(&row_key::subtree(id, &Path::default())))?;
    if let Some(sibling) = header.siblings.first() {
        let key = row_key::sibling(header.id, sibling.slot);
        bytes += extents.bytes(&key[..row_key::PREFIX_BYTES])?;
        // The pieces of each sibling are in a different place, so one sibling represents all.
        bytes += extents.piece_bytes(&key)? * header.siblings.len() as u64;
    }
    Ok(bytes)
}
