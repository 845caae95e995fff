//! Makes sure that a quorum has all rows of an actor's last write. Its earlier writes have ended before that one began.
//!
//! A read repairs only the rows that it reads, so it can copy a part of a write that a single replica has. Normally the
//! writing server soon publishes that the write has ended. If it stays silent, the reader repairs the rest.

use std::time::Duration;

use tokio::time::sleep;

use super::clock::until;
use super::database::Consistency;
use super::read_context::{Incomplete, rows_of};
use super::reads::{PAGE_ROWS, Reader};
use super::requests::{Effort, Stream};
use super::rows::{self, ObjectRow};
use super::sections::CONTENT;
use crate::domain::context::CausalContext;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

/// The first pause of a reader that waits for a publication, and the longest.
const POLL_PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];

impl Reader {
    /// Waits for some writes, and returns those that are complete then.
    pub(super) async fn await_all(
        &self,
        name: &ObjectName,
        writes: Vec<Incomplete>,
        effort: Effort,
    ) -> Result<CausalContext, StoreError> {
        let mut complete = CausalContext::new();
        for write in writes {
            if self.leases.actor() == Some(write.ticket.actor) {
                if !self.have_ended(std::slice::from_ref(&write), effort).await {
                    // It was not acknowledged before the read.
                    continue;
                }
            } else {
                let effort = Effort { deadline: effort.deadline.min(write.at_latest), ..effort };
                if !Box::pin(self.await_whole(name, &write, effort)).await
                    && self.requests.clock.wall() < write.at_latest
                {
                    return Err(StoreError::Unanswered { wanted: 1, had: 0 });
                }
            }
            complete.see(write.dot);
        }
        Ok(complete)
    }

    pub(super) async fn have_ended(&self, writes: &[Incomplete], effort: Effort) -> bool {
        for write in writes {
            if !self.progress.has_ended(write.ticket, &self.requests, &self.leases, effort).await {
                return false;
            }
        }
        true
    }

    /// Waits until a quorum has a whole write. Returns `false` at the deadline.
    pub(super) async fn await_whole(&self, name: &ObjectName, write: &Incomplete, effort: Effort) -> bool {
        let polling = async {
            let [mut pause, longest] = POLL_PAUSES;
            while !self.have_ended(std::slice::from_ref(write), effort).await {
                sleep(pause.min(self.requests.time_left(effort))).await;
                pause = (pause * 2).min(longest);
                if self.requests.time_left(effort).is_zero() {
                    return false;
                }
            }
            true
        };
        let repairing = async {
            // The server of a fresh write has a fiftieth of the write deadline to publish it.
            let age = self.bounds.write_deadline.saturating_sub(until(self.requests.clock.wall(), write.at_latest));
            sleep((self.bounds.write_deadline / 50).saturating_sub(age)).await;
            self.repair_write(name, write, effort).await
        };
        tokio::select! {
            biased;
            has_ended = polling => has_ended,
            Ok(true) = repairing => true,
        }
    }

    /// Returns `false` if the write may have rows that only an unreachable replica has.
    async fn repair_write(&self, name: &ObjectName, write: &Incomplete, effort: Effort) -> Result<bool, StoreError> {
        let content = || Stream::new(rows::partition(name), rows::section(CONTENT), PAGE_ROWS);
        if self.requests.repair(content(), Effort { consistency: Consistency::AllIfHealthy, ..effort }).await.is_ok() {
            return Ok(true);
        }
        let (mut content, mut count) = (content(), 0);
        while !content.is_ended {
            content.go_on(&self.requests, effort).await?;
            let page: Vec<_> = content.rows.drain(..).map(ObjectRow::read).collect::<Result<_, _>>()?;
            count += rows_of(write.dot, &page);
        }
        Ok(count >= write.rows)
    }

    /// Gives all replicas the cells that any of them has.
    pub(super) async fn repair_everywhere(&self, name: &ObjectName, effort: Effort) -> Result<(), StoreError> {
        let cells = || Stream::new(rows::partition(name), rows::sections_to(CONTENT), PAGE_ROWS);
        self.with_all_replicas(Effort { read_from: None, ..effort }, |effort| self.requests.repair(cells(), effort))
            .await
    }
}
