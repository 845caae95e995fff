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
/// New large requests and answers are held back for so long while the others end. If that is not enough, the import gives way
/// for the same time, and then tries twice as long.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(16);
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
        // Those who have waited for the import before this one come first.
        let _ = timeout(PATIENCE_MIN, until(|| !self.requests.has_waiters() && !self.answers.has_waiters())).await;
        let mut patience = PATIENCE_MIN;
        loop {
            if let Ok(closures) = timeout(patience, self.drain_to(room)).await {
                return ImportMemory { _reservation: reservation, _closures: Some(closures) };
            }
            sleep(patience).await;
            patience = PATIENCE_MAX.min(2 * patience);
        }
    }

    async fn drain_to(&self, bytes: usize) -> [Closure; 2] {
        let requests_bytes = || self.requests.large_bytes().saturating_mul(REQUEST_COPIES);
        // Writers must not be held back while this waits for slow readers.
        let trial = self.answers.close();
        until(|| self.answers.large_bytes() <= bytes).await;
        // A request may need an answer before it can end.
        drop(trial);
        let requests = self.requests.close();
        until(|| requests_bytes() <= bytes).await;
        let answers = self.answers.close();
        until(|| requests_bytes().saturating_add(self.answers.large_bytes()) <= bytes).await;
        [requests, answers]
    }
}

async fn until(is_met: impl Fn() -> bool) {
    while !is_met() {
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::{join, join_all};
    use futures_util::poll;
    use tokio::time::advance;

    use super::*;

    fn small() -> MemoryBudget {
        MemoryBudget::new(800).in_process_of(5000, 1000)
    }

    async fn heavy(budget: &MemoryBudget) -> ImportMemory {
        budget.admit_import(budget.imports.reservation(), 1900).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_heavy_import_waits_for_a_slow_reader_and_lets_writers_pass_meanwhile() {
        let budget = small();
        let answer = budget.answers.reserve(200).await;
        let mut import = Box::pin(heavy(&budget));
        for _ in 0..200 {
            assert!(poll!(&mut import).is_pending() && budget.requests.reservation().try_resize(1));
            advance(PATIENCE_MIN / 3).await;
        }
        drop(answer);
        let _memory = import.await;
        assert!(!budget.requests.reservation().try_resize(1) && !budget.answers.reservation().try_resize(1));
    }

    #[tokio::test(start_paused = true)]
    async fn heavy_imports_and_slow_writers_that_never_rest_take_turns() {
        let budget = small();
        let (writes, imports) = (Cell::new(0), Cell::new(0));
        let write = async |number: u32| {
            sleep(number * PATIENCE_MIN).await;
            loop {
                let _request = budget.requests.reserve(150).await;
                sleep(3 * PATIENCE_MIN).await;
                drop(budget.answers.reserve(150).await);
                writes.set(writes.get() + 1);
            }
        };
        let import = async |_| loop {
            let _memory = heavy(&budget).await;
            sleep(5 * PATIENCE_MIN).await;
            imports.set(imports.get() + 1);
        };
        let mut all = Box::pin(join(join_all((0..2).map(write)), join_all((0..2).map(import))));
        for _ in 0..5 {
            assert!(timeout(2 * PATIENCE_MAX, &mut all).await.is_err());
            assert!(writes.take() > 0 && imports.take() > 0);
        }
    }

    #[tokio::test]
    async fn in_a_large_process_an_import_holds_nobody_back() {
        let budget = MemoryBudget::new(800).in_process_of(20_000, 1000);
        let _memory = budget.admit_import(budget.imports.reservation(), 1900).await;
        assert!(budget.requests.reservation().try_resize(1) && budget.answers.reservation().try_resize(1));
    }
}
