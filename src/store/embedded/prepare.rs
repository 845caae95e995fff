//! Turns a write into the rows that it changes.

use super::log_entry::{LogEntry, Trim};
use super::objects::change;
use super::objects::read::StoredObject;
use super::options::RowLimits;
use super::tree::batch::Batch;
use super::{expiry_rows, field_entries, maps, row_key, row_value};
use crate::domain::dot::Time;
use crate::domain::expiry_rules::Rule;
use crate::domain::idempotency::UsedKey;
use crate::support::receipt::StoreError;

/// Adds the rows of a write to a batch. If the caller has already read the object from the batch's view, it is `found`.
/// `rule` is that of the object's bucket.
///
/// # Errors
/// When a row cannot be read. The batch must not be used then.
pub(super) fn add_to(
    batch: &mut Batch,
    entry: &LogEntry,
    found: Option<Box<StoredObject>>,
    limits: RowLimits,
    rule: Option<&Rule>,
) -> Result<(), StoreError> {
    match entry {
        LogEntry::ClockBound(bound) => {
            let key = row_key::own_clock();
            let value = row_value::encode_time(&key, *bound);
            batch.put(key.row, value);
        }
        LogEntry::Record(name, value) => {
            let key = row_key::record(name);
            match value {
                Some(value) => {
                    let value = row_value::encode_record(&key, value);
                    batch.put(key.row, value);
                }
                None => batch.delete(key.row),
            }
        }
        LogEntry::Map(delta) => maps::change::apply(batch, delta)?,
        LogEntry::Delta(name, delta) | LogEntry::Keyed(_, name, delta) => {
            if let LogEntry::Keyed(key, ..) = entry {
                put_used_key(batch, key);
            }
            let found = found.map_or_else(|| StoredObject::find(batch, name), Ok)?;
            if let Some(rule) = rule {
                if rule.policy.expiry.is_on() {
                    expiry_rows::add_entry(batch, &rule.policy, name, found.header.as_ref(), delta)?;
                }
                field_entries::add_changes(batch, &rule.indexes, name, found.header.as_ref(), delta)?;
            }
            change::apply(batch, limits, name, found, delta)?;
        }
        LogEntry::Transaction(_) => return Err(StoreError::failed("each write of a transaction needs its own batch")),
        LogEntry::UsedKeys(keys) => keys.iter().for_each(|key| put_used_key(batch, key)),
        LogEntry::TrimmedChanges(Trim { id, through, chunks }) => {
            let key = row_key::trimmed_changes(id);
            batch.put(key.row.clone(), row_value::encode_time(&key, Time(*through)));
            chunks.iter().for_each(|first| batch.delete(row_key::change_chunk(id, *first).row));
        }
        LogEntry::ForgottenKeys(ids) => ids.iter().for_each(|id| batch.delete(row_key::used_key(id).row)),
    }
    Ok(())
}

fn put_used_key(batch: &mut Batch, key: &UsedKey) {
    let (row, value) = row_value::encode_used_key(key);
    batch.put(row, value);
}
