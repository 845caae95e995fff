//! Derives the rows of the [expiry queue](super::expiry_queue) from writes and rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;

use super::log_entry::LogEntry;
use super::objects::header::Header;
use super::objects::read;
use super::tree::batch::Batch;
use super::tree::layers::TreeView;
use super::tree::view::View;
use super::{metadata, row_key, row_value};
use crate::domain::delta::Delta;
use crate::domain::expiry::Expiry;
use crate::domain::expiry_rules::{Policy, QueueEntry, Rule, Rules};
use crate::domain::key::ObjectName;
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::fault;
use crate::support::receipt::StoreError;

/// The rules that writes currently follow.
#[derive(Default)]
pub(super) struct CurrentRules {
    /// [`Rules::latest`]. It changes only under the commit lock.
    serial: AtomicU64,
    rules: RwLock<Arc<Rules>>,
}

impl CurrentRules {
    /// The caller holds the commit lock, so a write can tell whether it was prepared with other rules.
    pub(super) fn set(&self, rules: &Arc<Rules>) {
        self.rules.write().clone_from(rules);
        self.serial.store(rules.latest, Ordering::Release);
    }

    pub(super) fn serial(&self) -> u64 {
        self.serial.load(Ordering::Acquire)
    }

    pub(super) fn of(&self, entry: &LogEntry) -> Option<Arc<Rule>> {
        self.rules.read().applying(&entry.object()?.bucket).cloned()
    }
}

/// No engine starts with damaged records, and a repair rebuilds the queue. So damaged rules can count as missing.
pub(super) fn stored_rules(view: &dyn View) -> Rules {
    Rules::of_records(&metadata::records(view).unwrap_or_default())
}

/// Adds the entry that a write needs, if any. `header` is that of the object before the write.
pub(super) fn add_entry(
    batch: &mut Batch,
    policy: &Policy,
    name: &ObjectName,
    header: Option<&Header>,
    delta: &Delta,
) -> Result<(), StoreError> {
    let before = match header {
        None => Some(Default::default()),
        Some(header) if only_renews(batch.view(), &policy.expiry, header, delta)? => return Ok(()),
        Some(header) if header.values_bytes() > SMALL_BYTES_MAX => None,
        Some(header) => Some(read::values(batch.view(), header, policy.expiry.register())?),
    };
    if let Some(entry) = policy.entry_for(name, before.as_ref().map(|cells| cells.all()), delta)
        && !fault::is_planted("write_omits_expiry_entry")
    {
        let (key, value) = row_of(&entry);
        batch.put(key, value);
    }
    Ok(())
}

/// Recognizes most renewals without computing the object's lifetime.
fn only_renews(view: &TreeView, expiry: &Expiry, header: &Header, delta: &Delta) -> Result<bool, StoreError> {
    Ok(match (expiry.register(), expiry.assigned_deadline(delta)) {
        (Some(key), Some(deadline)) if header.siblings.is_empty() => {
            expiry.map_deadline(&read::register(view, header, key)?).is_some_and(|before| before <= deadline)
        }
        _ => header.last_write().is_some_and(|written| expiry.only_renews(delta, written)),
    })
}

pub(super) fn row_of(entry: &QueueEntry) -> (Bytes, Bytes) {
    let key = row_key::expiry_entry(entry.due_s, &entry.name);
    let value = row_value::encode_record(&key, &[]);
    (key.row, value)
}
