//! Reads Atomix maps: the entry of a key, and page by page the changes, keys and removed keys of a partition.

use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::codec::{StoredEntry, decode_pointer, decode_state};
use crate::domain::atomix::{Change, KeyPage, KeyState, PageLimits};
use crate::domain::atomix::{MapEntry, MapKey, Partition};
use crate::store::embedded::tree::view::{Range, View};
use crate::store::embedded::{row_key, row_value};
use crate::store::maps::{PartitionState, Tombstone};
use crate::support::receipt::StoreError;

/// All partitions that have ever been written.
pub(crate) fn partitions(view: &dyn View) -> Result<Vec<PartitionState>, StoreError> {
    let mut states = Vec::new();
    let mut visit = |row: Bytes, value| {
        states.push(decode_state(&row, value)?);
        Ok(ControlFlow::Continue(()))
    };
    view.scan(Range::prefix(row_key::all_map_numbers()), &mut visit)?;
    Ok(states)
}

/// The entry of a key.
pub(crate) fn entry(view: &dyn View, partition: Partition, key: &MapKey) -> Result<Option<MapEntry>, StoreError> {
    let stored = stored_entry(view, &row_key::map_entry(partition, key).row)?;
    Ok(stored.map(|stored| stored.entry))
}

/// The changes of a partition after a position.
pub(crate) fn changes(
    view: &dyn View,
    partition: Partition,
    after: u64,
    limits: PageLimits,
) -> Result<Vec<Change>, StoreError> {
    let range = Range::prefix(&row_key::map_order(partition)).after(&row_key::map_change(partition, after));
    let (mut changes, mut size_bytes) = (Vec::new(), 0);
    let mut visit = |row: Bytes, pointer| {
        let position = row_key::parse_map_change(&row)?;
        let key = decode_pointer(pointer)?;
        let dangling = StoreError::Damaged { what: "map change" };
        let stored = stored_entry(view, &row_key::map_entry(partition, &key).row)?.ok_or(dangling)?;
        size_bytes += key.key.len() + stored.entry.value.as_ref().map_or(0, Bytes::len);
        changes.push(Change { position, key, entry: stored.entry });
        let full = changes.len() >= limits.entries_max || size_bytes >= limits.size_bytes_max;
        Ok(if full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    };
    view.scan(range, &mut visit)?;
    Ok(changes)
}

/// The same, or `None` if the position is so far back that this may take long. A follower that keeps up asks for a few
/// changes thousands of times a second, and a thread for each would cost more than the read.
pub(crate) fn last_changes(
    view: &dyn View,
    partition: Partition,
    after: u64,
    limits: PageLimits,
) -> Result<Option<Vec<Change>>, StoreError> {
    const BEHIND_MAX: u64 = 64;
    let position = stored_state(view, partition)?.map_or(0, |state| state.numbers.position);
    (position.saturating_sub(after) <= BEHIND_MAX).then(|| changes(view, partition, after, limits)).transpose()
}

/// Keys of a partition after the row `after`.
pub(crate) fn keys(
    view: &dyn View,
    partition: Partition,
    after: &Bytes,
    limits: PageLimits,
) -> Result<KeyPage, StoreError> {
    let (mut page, mut size_bytes) = (KeyPage::default(), 0);
    let prefix = row_key::map_entries(partition);
    let mut range = Range::prefix(&prefix);
    // `after` comes from a peer. It must not lead into other tables.
    if after.starts_with(&prefix) {
        range.start = Bound::Excluded(after.to_vec());
    }
    let mut visit = |row: Bytes, value| {
        let (key, value) = row_value::open(&row, value)?;
        let entry = StoredEntry::decode(value)?.entry;
        let key = row_key::parse_map_entry(&key)?;
        let state = KeyState { key, digest: entry.digest, removed: entry.value.is_none() };
        size_bytes += state.size_bytes();
        page.keys.push(state);
        if page.keys.len() < limits.entries_max && size_bytes < limits.size_bytes_max {
            return Ok(ControlFlow::Continue(()));
        }
        page.next = row;
        Ok(ControlFlow::Break(()))
    };
    view.scan(range, &mut visit)?;
    Ok(page)
}

/// Keys that were removed before a time, the oldest first.
pub(crate) fn tombstones(
    view: &dyn View,
    partition: Partition,
    removed_before_ms: u64,
    limit: usize,
) -> Result<Vec<Tombstone>, StoreError> {
    let mut range = Range::prefix(&row_key::map_tombstones(partition));
    range.end = Bound::Excluded(row_key::map_tombstone(partition, removed_before_ms, 0).to_vec());
    let mut found = Vec::new();
    view.scan(range, &mut |_, pointer| {
        let key = decode_pointer(pointer)?;
        let dangling = StoreError::Damaged { what: "map tombstone" };
        let stored = stored_entry(view, &row_key::map_entry(partition, &key).row)?.ok_or(dangling)?;
        found.push(Tombstone { key, digest: stored.entry.digest, position: stored.position });
        Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

/// The row of a key, if it exists.
pub(crate) fn stored_entry(view: &dyn View, row: &Bytes) -> Result<Option<StoredEntry>, StoreError> {
    let Some(value) = view.get(row)? else { return Ok(None) };
    StoredEntry::decode(row_value::content(value)?).map(Some)
}

/// The state of a partition, if it has ever been written.
pub(crate) fn stored_state(view: &dyn View, partition: Partition) -> Result<Option<PartitionState>, StoreError> {
    let row = row_key::map_numbers(partition);
    view.get(&row)?.map(|value| decode_state(&row, value)).transpose()
}
