//! The *guards* of a write are its claim and its idempotency key. Each needs the write's [intent](super::intent).

use std::sync::Arc;

use super::claims::{Claim, Claims};
use super::database::Mutation;
use super::idempotency::reservation::Reservation;
use super::intent;
use super::pending::Marker;
use super::precautions::Precaution;
use super::requests::Effort;
use super::writer::Writer;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

#[derive(Default)]
pub(super) struct Guards {
    pub(super) key: Option<Reservation>,
    claim: Option<Claim>,
    /// Set for a conditional write, even after its claim has ended.
    claims: Option<Arc<Claims>>,
    marker: Option<Marker>,
}

impl Guards {
    pub(super) fn new(claim: Option<Claim>, key: Option<Reservation>) -> Self {
        Self { key, claims: claim.as_ref().map(Claim::source), claim, marker: None }
    }

    pub(super) fn exist(&self) -> bool {
        self.key.is_some() || self.claims.is_some()
    }

    /// Stores the intent. After a success, the write must be finished. After a certain error, it is never made.
    pub(super) async fn prepare(
        &mut self,
        writer: &Writer,
        name: &ObjectName,
        (time, mutation): (Time, &Mutation),
        effort: Effort,
    ) -> Result<(), StoreError> {
        let intent = intent::encode(time, &mutation.changes);
        if !writer.reader.bounds.precautions.include(Precaution::IntentsFirst) {
            self.key.iter_mut().for_each(Reservation::commit);
            return Ok(());
        }
        if let Some(key) = &mut self.key {
            // Only the marker can decide about a conditional write.
            key.prepare(self.claim.is_none().then_some(&intent), effort).await?;
        }
        if let Some(claim) = &mut self.claim {
            let marked = writer.mark(name, claim, intent, effort).await;
            if let Some(key) = self.key.as_mut().filter(|_| marked.as_ref().is_err_and(StoreError::is_certain)) {
                key.cancel();
            }
            self.marker = Some(marked?);
        }
        Ok(())
    }

    /// Lets other servers proceed, although the outcome of the write is unknown.
    pub(super) fn release_claim(&mut self) {
        self.claim = None;
    }

    /// Call this when a quorum has the write.
    pub(super) async fn finish(&mut self, writer: &Writer, name: &ObjectName) {
        if let Some(key) = self.key.take() {
            key.finish();
        }
        if let Some(marker) = self.marker.take() {
            let effort = writer.reader.requests.quorum_within(writer.reader.bounds.write_deadline / 5);
            Box::pin(writer.unmark(name, marker, effort)).await;
        }
        self.claim = None;
    }

    /// Finishes or cancels a write whose [preparation](Self::prepare) has an unknown outcome.
    pub(super) async fn settle(&self, writer: &Writer, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
        match (&self.key, &self.claims) {
            (Some(key), _) => key.settle(name, effort).await,
            (None, Some(claims)) => writer.settle_conditional(claims, name, effort).await,
            (None, None) => Ok(()),
        }
    }
}

impl Writer {
    /// Afterwards, each earlier conditional write of the object has reached a quorum, or will never be made.
    pub(super) async fn settle_conditional(
        &self,
        claims: &Arc<Claims>,
        name: &ObjectName,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let everywhere = self.reader.everywhere(effort)?;
        let mut claim = claims.claim(name, self.reader.requests.time_left(effort)).await?;
        self.settle_markers(name, &mut claim, true, everywhere).await
    }
}
