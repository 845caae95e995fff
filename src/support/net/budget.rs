//! The budget for the requests and replies of all connections together.
//!
//! Small frames and replies are counted by the request. A request's share ends when its reply may be written. So a
//! client that reads slowly does not use up the shares of others. Large ones take their bytes from the
//! [memory budget](MemoryBudget), until they are completely read or written.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::consume_budget;

use crate::support::budget::{self, MemoryBudget, WaitObserver};
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::{metrics, task};

/// Frames and replies up to this size, in bytes, are small.
pub(crate) const SMALL_BYTES_MAX: usize = budget::SMALL_BYTES_MAX;

/// The budget. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    requests: Arc<Semaphore>,
    requests_max: usize,
    pub(crate) memory: MemoryBudget,
}

/// A share of the budget. It is given back when this is dropped.
#[must_use]
#[derive(Debug, Default)]
pub struct Share {
    _permit: Option<OwnedSemaphorePermit>,
}

/// A request that waits for the memory of its answer waits for other clients. So it lends its share to small requests.
#[derive(Debug)]
struct Lender(Arc<Semaphore>);

struct Loan(Arc<Semaphore>);

impl WaitObserver for Lender {
    fn begin(&self) -> Box<dyn Send> {
        self.0.add_permits(1);
        Box::new(Loan(self.0.clone()))
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if self.0.forget_permits(1) == 0 {
            let repaid = self.0.clone().acquire_owned();
            task::spawn(
                "the release of a borrowed permit",
                async move { repaid.await.map(OwnedSemaphorePermit::forget) },
            );
        }
    }
}

impl Budget {
    /// A budget for a number of requests in flight, and for the bytes of large frames and replies.
    pub fn new(requests_max: usize, buffered_bytes_max: usize) -> Self {
        Self::over(requests_max, MemoryBudget::new(buffered_bytes_max))
    }

    /// A budget over the memory that an engine uses too.
    pub(crate) fn over(requests_max: usize, memory: MemoryBudget) -> Self {
        let requests_max = requests_max.min(Semaphore::MAX_PERMITS / 2);
        let requests = Arc::new(Semaphore::new(requests_max));
        memory.answers.observe(Lender(requests.clone()));
        Self { requests, requests_max, memory }
    }

    /// The used part of the budget, and its limits.
    pub fn measures(&self) -> [Measure; 4] {
        let requests = self.requests_max - self.requests.available_permits().min(self.requests_max);
        [
            Measure::new(&metrics::REQUESTS_IN_FLIGHT, requests),
            Measure::new(&metrics::REQUESTS_IN_FLIGHT_MAX, self.requests_max),
            Measure::new(&metrics::BUFFERED_BYTES, self.memory.used_bytes()),
            Measure::new(&metrics::BUFFERED_MAX_BYTES, self.memory.bytes_max()),
        ]
    }

    /// Waits for the share of a request.
    pub async fn request(&self) -> Share {
        // Even if there always is a free share, the other tasks of the thread must get their turn.
        consume_budget().await;
        if let Ok(permit) = self.requests.clone().try_acquire_owned() {
            return Share { _permit: Some(permit) };
        }
        // This future is large, and few requests need it. The semaphore is never closed.
        Share { _permit: Box::pin(self.requests.clone().acquire_owned()).await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_given_back_may_be_taken_again() {
        let budget = Budget::new(1, 4096);
        let request = budget.request().await;
        assert_eq!(budget.measures().map(|measure| measure.value), [1, 1, 0, 4096].map(|number: u64| number.into()));
        let mut next = std::pin::pin!(budget.request());
        assert!(poll_once(next.as_mut()).is_none());
        drop(request);
        assert!(poll_once(next.as_mut()).is_some());
    }

    fn poll_once<F: Future>(future: std::pin::Pin<&mut F>) -> Option<F::Output> {
        match future.poll(&mut std::task::Context::from_waker(std::task::Waker::noop())) {
            std::task::Poll::Ready(output) => Some(output),
            std::task::Poll::Pending => None,
        }
    }

    #[tokio::test]
    async fn a_request_that_waits_for_memory_lends_its_share() {
        let budget = Budget::new(1, 800);
        let (all, waiter) = (budget.memory.answers.reserve(1000).await, budget.request().await);
        let mut waiting = Box::pin(budget.memory.answers.reserve(1));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        let small = budget.request().await;
        drop(all);
        drop((waiting.await, small, waiter));
        tokio::task::yield_now().await;
        assert_eq!(budget.requests.available_permits(), 1);
    }
}
