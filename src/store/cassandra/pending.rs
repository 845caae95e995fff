//! Stores the [intent](super::intent) of a conditional write in a *marker* row of its object.
//!
//! The holder of the object's claim stores its marker, and sends its write only if it still has the claim afterwards. So
//! the next holder finds a marker for every write that may still arrive, and finishes that write before it reads.
//!
//! A marker can itself time out and appear later, when its conditions no longer hold. Each marker therefore deletes the
//! older ones in the same mutation. A holder that finds a marker first stores it again, which makes it the newest.

use bytes::Bytes;
use tokio::time::sleep;

use super::claims::Claim;
use super::clock::{earlier, later, until};
use super::database::{Change, Column, Mutation, Part, RowKey, Slice};
use super::intent::{self, Intent};
use super::precautions::Precaution;
use super::requests::{Effort, Stream, in_doubt};
use super::rows;
use super::sections::PROOFS;
use super::writer::Writer;
use crate::domain::dot::{Dot, Time};
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

/// The proofs of idempotency keys use the slots from 1 upwards.
const SLOT: [Part; 2] = [Part::Number(PROOFS), Part::Number(0)];
const PAGE_ROWS: usize = 1_000;

/// A stored marker.
pub(super) struct Marker {
    row: RowKey,
    time: Time,
}

impl Writer {
    /// Stores the marker of a write. After a certain error, no server will ever make that write.
    pub(super) async fn mark(
        &self,
        name: &ObjectName,
        claim: &mut Claim,
        intent: Bytes,
        effort: Effort,
    ) -> Result<Marker, StoreError> {
        let Dot { actor, time } = self.reader.leases.draw()?;
        // Each actor has its own row, so the timestamps of a row always increase.
        let actor = Part::Blob(Bytes::copy_from_slice(&actor.0.to_be_bytes()));
        let marker = Marker { row: SLOT.into_iter().chain([actor]).collect(), time };
        self.store_markers(name, claim, (&[(marker.row.clone(), Column { value: intent, time })], time), effort)
            .await?;
        Ok(marker)
    }

    async fn store_markers(
        &self,
        name: &ObjectName,
        claim: &mut Claim,
        (markers, now): (&[(RowKey, Column)], Time),
        effort: Effort,
    ) -> Result<(), StoreError> {
        claim.check()?;
        let bounds = self.reader.bounds;
        // The deletion must spare the marker of the next holder, whose clock may be behind.
        let time = earlier(now, bounds.clock_skew_max).previous();
        let older = Change::Delete { rows: Slice::of(SLOT.into()), time };
        let puts = markers.iter().cloned();
        let puts = puts.map(|(row, Column { value, time })| Change::Put { row, columns: [Some(value), None], time });
        let changes = puts.chain(bounds.precautions.include(Precaution::MarkersReplace).then_some(older)).collect();
        let stored = self.reader.requests.write(&Mutation { partition: rows::partition(name), changes }, effort).await;
        if stored.as_ref().is_err_and(|error| !error.is_certain()) {
            claim.linger();
        }
        stored?;
        claim.check().map_err(|error| in_doubt(error, true))
    }

    /// Deletes a marker whose write has reached a quorum.
    pub(super) async fn unmark(&self, name: &ObjectName, Marker { row, time }: Marker, effort: Effort) {
        let changes = vec![Change::Delete { rows: Slice::of(row), time }];
        if let Err(error) =
            self.reader.requests.write(&Mutation { partition: rows::partition(name), changes }, effort).await
        {
            tracing::debug!(%error, "cannot delete the marker of a conditional write; the next one will delete it");
        }
    }

    pub(super) async fn has_markers(&self, name: &ObjectName, effort: Effort) -> Result<bool, StoreError> {
        let markers = Stream::new(rows::partition(name), Slice::of(SLOT.into()), PAGE_ROWS);
        Ok(!self.reader.requests.rows(markers, effort).await?.is_empty())
    }

    /// Finishes the conditional writes of earlier holders of the claim. With `is_final`, this also ensures that no other
    /// earlier write takes effect. Otherwise, the caller's own marker does that.
    pub(super) async fn settle_markers(
        &self,
        name: &ObjectName,
        claim: &mut Claim,
        is_final: bool,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let requests = &self.reader.requests;
        let found =
            requests.rows(Stream::new(rows::partition(name), Slice::of(SLOT.into()), PAGE_ROWS), effort).await?;
        let mut found: Vec<_> = found.into_iter().filter_map(|row| Some((row.key, row.columns[0].clone()?))).collect();
        if found.is_empty() && !is_final {
            return Ok(());
        }
        claim.linger();
        let bounds = self.reader.bounds;
        // The previous release stores no intent. Its server stops sending the write after the write deadline.
        let sent_until =
            found.iter().filter(|(_, it)| !has_intent(it)).map(|(_, it)| it.time).max().unwrap_or_default();
        sleep(until(requests.clock.wall(), later(sent_until, bounds.write_deadline + bounds.clock_skew_max))).await;
        let time = self.reader.leases.draw()?.time;
        found.iter_mut().for_each(|(_, marker)| marker.time = marker.time.max(time));
        self.store_markers(name, claim, (&found, time), effort).await?;
        for (row, marker) in found {
            match has_intent(&marker).then(|| Intent::decode(&marker.value)).transpose()? {
                Some(intent) if !intent::is_too_old(intent.time, time) => self.replay(name, intent, effort).await?,
                _ => self.reader.repair_everywhere(name, effort).await?,
            }
            self.unmark(name, Marker { row, time: marker.time }, effort).await;
        }
        Ok(())
    }
}

fn has_intent(marker: &Column) -> bool {
    marker.value.starts_with(&[intent::FORMAT])
}
