//! Marks conditional updates of data types while their outcome is unknown.
//!
//! A failed update may have reached only one replica. The next conditional write could miss it, and both would later be
//! merged, so that two buyers get the last item. A marker therefore reaches a quorum before the update is sent, and is
//! deleted once the outcome is known. If the next holder of the claim finds a marker, it reads all replicas, and
//! asks its client to retry.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::clock::{later, until};
use super::database::{Change, Consistency, Mutation, Part, Partition, RowKey, Slice};
use super::requests::{Effort, Requests, Stream};
use super::rows;
use super::sections::{CONTENT, PROOFS};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

/// The proofs of idempotency keys use the slots from 1 upwards.
const SLOT: [Part; 2] = [Part::Number(PROOFS), Part::Number(0)];
const PAGE_ROWS: usize = 1_000;

pub(super) struct Marker {
    object: Partition,
    /// Each actor has its own row, so the timestamps of a row always increase.
    row: RowKey,
    time: Time,
}

impl Marker {
    pub(super) fn new(name: &ObjectName, dot: Dot) -> Self {
        let actor = Part::Blob(Bytes::copy_from_slice(&dot.actor.0.to_be_bytes()));
        Self { object: rows::partition(name), row: SLOT.into_iter().chain([actor]).collect(), time: dot.time }
    }

    /// A later plain value replaces an earlier one, so only updates of data types need a marker.
    pub(super) fn is_needed_for(delta: &Delta) -> bool {
        delta.puts.iter().any(|cell| cell.key.is_root_presence())
    }

    /// Reads the markers of an object. The caller holds its claim.
    pub(super) async fn find(name: &ObjectName, requests: &Requests, effort: Effort) -> Result<Vec<Self>, StoreError> {
        let object = rows::partition(name);
        let found = requests.rows(Stream::new(object.clone(), Slice::of(SLOT.into()), PAGE_ROWS), effort).await?;
        let markers = found.into_iter().filter_map(|row| {
            let time = row.columns[0].as_ref()?.time;
            Some(Self { object: object.clone(), row: row.key, time })
        });
        Ok(markers.collect())
    }

    /// Stores the marker and runs the write. The marker remains if the write's outcome is unknown.
    pub(super) async fn guard(
        self,
        requests: &Requests,
        deadline: Duration,
        write: impl Future<Output = Result<(), StoreError>>,
    ) -> Result<(), StoreError> {
        let put =
            Change::Put { row: self.row.clone(), columns: [Some(Bytes::from_static(&[1])), None], time: self.time };
        let mut outcome = requests.write(&self.mutation(put), requests.quorum_within(deadline)).await;
        if outcome.is_ok() {
            outcome = write.await;
            if outcome.as_ref().is_err_and(|error| !error.is_certain()) {
                return outcome;
            }
        }
        if let Err(error) = self.delete(requests, requests.quorum_within(deadline)).await {
            tracing::debug!(%error, "cannot delete the marker of a conditional write; the next one will delete it");
        }
        outcome
    }

    /// Waits until the write can no longer be sent. Read repair then copies it to all replicas, if any of them has it.
    pub(super) async fn settle(
        self,
        requests: &Requests,
        sending_time: Duration,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let end = later(self.time, sending_time);
        if end > effort.deadline {
            return Err(StoreError::Unanswered { wanted: 1, had: 0 });
        }
        sleep(until(requests.clock.wall(), end)).await;
        let cells = Stream::new(self.object.clone(), rows::sections_to(CONTENT), PAGE_ROWS);
        requests.repair(cells, Effort { consistency: Consistency::All, ..effort }).await?;
        self.delete(requests, effort).await
    }

    async fn delete(&self, requests: &Requests, effort: Effort) -> Result<(), StoreError> {
        requests
            .write(&self.mutation(Change::Delete { rows: Slice::of(self.row.clone()), time: self.time }), effort)
            .await
    }

    fn mutation(&self, change: Change) -> Mutation {
        Mutation { partition: self.object.clone(), changes: vec![change] }
    }
}
