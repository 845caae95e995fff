//! Turns a delta of an Atomix map into the rows that it changes.

use bytes::Bytes;

use super::codec::{StoredEntry, encode_pointer, encode_state};
use super::read::{stored_entry, stored_state};
use crate::domain::atomix::{MapEntry, MapKey, Partition};
use crate::store::embedded::row_key;
use crate::store::embedded::tree::batch::Batch;
use crate::store::maps::{MapDelta, PartitionState};
use crate::support::receipt::StoreError;

/// Adds the rows of a delta to the batch. An entry that is already stored, or was replaced, changes nothing. So the
/// same delta may be applied again.
///
/// # Errors
/// When a row cannot be read. The batch must not be used then.
pub(crate) fn apply(batch: &mut Batch, delta: &MapDelta) -> Result<(), StoreError> {
    apply_but(batch, delta, &mut |_, damage| Err(damage))
}

/// The same, but if the row of a key is damaged, this calls `leave_out`. If that returns no error, the key is left out.
///
/// # Errors
/// The errors of `leave_out`, and when another row cannot be read. The batch must not be used then.
pub(crate) fn apply_but(
    batch: &mut Batch,
    delta: &MapDelta,
    leave_out: &mut dyn FnMut(&MapKey, StoreError) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let partition = delta.partition;
    let stored = stored_state(batch, partition)?;
    let mut keys = stored.map_or(0, |state| state.keys);
    for (position, key, entry) in delta.positioned() {
        let row = row_key::map_entry(partition, key);
        let before = match stored_entry(batch, &row.row) {
            Err(damage @ StoreError::Damaged { .. }) => {
                leave_out(key, damage)?;
                continue;
            }
            before => before?,
        };
        if !entry.replaces(before.as_ref().map(|before| &before.entry)) {
            continue;
        }
        match before {
            Some(before) => {
                let size_bytes = |entry: &MapEntry| entry.value.as_ref().map_or(0, |value| value.len());
                batch.view().garbage().note_replaced(size_bytes(&before.entry), size_bytes(entry));
                delete_pointers(&before, batch, partition);
            }
            None => keys += 1,
        }
        let after = StoredEntry { entry: entry.clone(), position, written_ms: delta.written_ms };
        batch.put(row.row.clone(), after.encode(&row));
        let pointer = encode_pointer(row.whole.as_ref().unwrap_or(&row.row));
        pointer_rows(&after, partition).for_each(|row| batch.put(row, pointer.clone()));
    }
    for (key, digest) in &delta.forgotten {
        let row = row_key::map_entry(partition, key).row;
        let before = match stored_entry(batch, &row) {
            Err(damage @ StoreError::Damaged { .. }) => {
                leave_out(key, damage)?;
                continue;
            }
            before => before?,
        };
        if let Some(before) = before
            && before.entry == (MapEntry { digest: *digest, value: None })
        {
            delete_pointers(&before, batch, partition);
            batch.delete(row);
            keys = keys.saturating_sub(1);
        }
    }
    let numbers = match stored {
        // This delta is applied again, after later ones.
        Some(state) if state.numbers.position > delta.numbers.position => state.numbers,
        _ => delta.numbers,
    };
    let state = PartitionState { partition, partitions: delta.partitions, numbers, keys };
    batch.put(row_key::map_numbers(partition), encode_state(&state));
    Ok(())
}

/// Deletes the rows that refer to a key.
fn delete_pointers(stored: &StoredEntry, batch: &mut Batch, partition: Partition) {
    pointer_rows(stored, partition).for_each(|row| batch.delete(row));
}

/// The rows that refer to a key.
pub(crate) fn pointer_rows(stored: &StoredEntry, partition: Partition) -> impl Iterator<Item = Bytes> {
    let is_removed = stored.entry.value.is_none();
    let by_age = is_removed.then(|| row_key::map_tombstone(partition, stored.written_ms, stored.position));
    [row_key::map_change(partition, stored.position)].into_iter().chain(by_age)
}
