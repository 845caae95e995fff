//! Removes tombstones from the active memtable's scans when they no longer hide anything.
//!
//! A *transient* row is put and deleted in the same memtable, and exists in no older layer. Queues and replaced fields
//! produce such rows continuously. A transient row leaves the memtable's ordered list once its deletion is durable and
//! no reader's snapshot includes it. Scans and flushes then never see it.

use std::collections::VecDeque;
use std::mem;

use bytes::Bytes;

use super::Tree;
use super::memtable::{Memtable, SequenceNumber};
use crate::support::receipt::watermark::LogPosition;

/// Rows are removed in groups, because finding the current readers takes a lock that all readers need.
const ROWS_PER_PASS_MIN: usize = 16;

/// The transient rows that are still in the ordered list of the active memtable.
#[derive(Default)]
pub(crate) struct TransientRows {
    /// Each key, with the sequence number and log position of its deletion.
    waiting: VecDeque<(Bytes, SequenceNumber, LogPosition)>,
    added_since_pass: usize,
}

impl TransientRows {
    pub(crate) fn add(&mut self, keys: Vec<Bytes>, deleted_at: SequenceNumber, position: LogPosition) {
        self.added_since_pass += keys.len();
        self.waiting.extend(keys.into_iter().map(|key| (key, deleted_at, position)));
    }

    /// Removes rows that no reader needs. It examines twice as many rows as were added, so a backlog shrinks.
    pub(crate) fn remove_unread(&mut self, tree: &Tree, active: &Memtable, durable: LogPosition) {
        if self.added_since_pass < ROWS_PER_PASS_MIN {
            return;
        }
        let snapshots = tree.open_snapshots();
        for _ in 0..self.waiting.len().min(2 * mem::take(&mut self.added_since_pass)) {
            // A scan that meets a tombstone waits until it is durable. Without the tombstone, the scan would not wait.
            let Some(row) = self.waiting.pop_front_if(|(.., position)| *position <= durable) else { break };
            if !active.try_unlist(&row.0, row.1, &snapshots) {
                self.waiting.push_back(row);
            }
        }
    }
}
