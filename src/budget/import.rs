//! The memory for one object of an import. It can be a multiple of the largest request or answer, so in a small process
//! it does not fit beside them.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::pool::Closure;
use super::{MemoryBudget, Reservation};

/// A request is in memory so many times until it is written: as it came, decoded, and in the log.
const REQUEST_COPIES: usize = 3;
/// With those copies and their overdrafts, requests and answers take about so many times the size of the budget.
const BUDGET_TIMES: usize = 4;
/// Large requests and answers are held back for so long while the others end. If those wait for their peers, or for
/// more memory, the import gives way for the same time.
const DRAIN_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The memory, until this is dropped. Its holder must not wait for a peer, nor for the pools of requests or answers.
#[must_use]
#[derive(Debug, Default)]
pub(crate) struct ImportMemory {
    _reservation: Reservation,
    _closures: Option<[Closure; 2]>,
}

impl MemoryBudget {
    /// Waits until a reservation of the pool of imports has a size for which the process has room.
    pub(crate) async fn admit_import(&self, mut reservation: Reservation, bytes: usize) -> ImportMemory {
        reservation.resize(bytes).await;
        let room = self.import_bytes_max.saturating_sub(bytes);
        if bytes <= self.imports.bytes_max() || self.bytes_max() <= room / BUDGET_TIMES {
            return ImportMemory { _reservation: reservation, _closures: None };
        }
        loop {
            let closures = [self.requests.close(), self.answers.close()];
            if timeout(DRAIN_TIME, self.drain_to(room)).await.is_ok() {
                return ImportMemory { _reservation: reservation, _closures: Some(closures) };
            }
            drop(closures);
            sleep(DRAIN_TIME).await;
        }
    }

    async fn drain_to(&self, bytes: usize) {
        while self.requests.large_bytes().saturating_mul(REQUEST_COPIES).saturating_add(self.answers.large_bytes())
            > bytes
        {
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_heavy_import_waits_for_large_answers_and_lets_writers_pass_meanwhile() {
        let budget = MemoryBudget::new(800).in_process_of(4000);
        let answer = budget.answers.reserve(200).await;
        let mut import = Box::pin(budget.admit_import(budget.imports.reservation(), 1900));
        assert!(poll!(&mut import).is_pending() && !budget.requests.reservation().try_resize(1));
        advance(DRAIN_TIME).await;
        assert!(poll!(&mut import).is_pending() && budget.requests.reservation().try_resize(1));
        drop(answer);
        let memory = import.await;
        let mut answer = Box::pin(budget.answers.reserve(1));
        assert!(poll!(&mut answer).is_pending());
        drop(memory);
        assert!(poll!(&mut answer).is_ready());
    }

    #[tokio::test]
    async fn in_a_large_process_an_import_holds_nobody_back() {
        let budget = MemoryBudget::new(800).in_process_of(20_000);
        let _memory = budget.admit_import(budget.imports.reservation(), 1900).await;
        assert!(budget.requests.reservation().try_resize(1) && budget.answers.reservation().try_resize(1));
    }
}
