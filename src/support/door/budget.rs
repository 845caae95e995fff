//! The budget for the requests and replies of all connections together.
//!
//! Small frames and replies are counted by the request. A request's share ends when its reply may be written. So a
//! client that reads slowly does not use up the shares of others. Large ones take their bytes from the
//! [memory budget](MemoryBudget), until they are completely read or written.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::consume_budget;

use crate::support::budget::{self, MemoryBudget, Reservation, WaitObserver};
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::{metrics, task};

/// Frames and replies up to this size, in bytes, are small.
pub const SMALL_BYTES_MAX: usize = budget::SMALL_BYTES_MAX;
/// A share of bytes is a multiple of this.
const SHARE_BYTES: usize = 1024;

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
pub struct Share(Option<Held>);

#[derive(Debug)]
enum Held {
    Request { _permit: OwnedSemaphorePermit },
    Bytes { _reservation: Box<Reservation> },
}

impl Share {
    /// Whether this is an empty share.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    fn of_request(permit: Option<OwnedSemaphorePermit>) -> Self {
        Self(permit.map(|_permit| Held::Request { _permit }))
    }

    fn of_bytes(reservation: Reservation) -> Self {
        Self(Some(Held::Bytes { _reservation: Box::new(reservation) }))
    }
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

    /// The same with the memory that an engine uses too.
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
            return Share::of_request(Some(permit));
        }
        // This future is large, and few requests need it. The semaphore is never closed.
        Share::of_request(Box::pin(self.requests.clone().acquire_owned()).await.ok())
    }

    /// If something is larger than the whole budget, it takes all of it.
    fn share_bytes(&self, size_bytes: usize) -> usize {
        size_bytes.checked_next_multiple_of(SHARE_BYTES).unwrap_or(usize::MAX).min(self.memory.bytes_max())
    }

    /// Waits for a share of this size.
    pub async fn bytes(&self, size_bytes: usize) -> Share {
        Share::of_bytes(self.memory.requests.reserve(self.share_bytes(size_bytes)).await)
    }

    /// Returns a share of this size if it is free now.
    pub fn try_bytes(&self, size_bytes: usize) -> Option<Share> {
        let (memory, bytes) = (&self.memory, self.share_bytes(size_bytes));
        let fits = memory.used_bytes().saturating_add(bytes) <= memory.bytes_max();
        let mut reservations =
            [&memory.requests, &memory.answers].into_iter().filter(|_| fits).map(|it| it.reservation());
        reservations.find_map(|mut reservation| reservation.try_resize(bytes).then(|| Share::of_bytes(reservation)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_given_back_may_be_taken_again() {
        let budget = Budget::new(1, 4096);
        let three = budget.try_bytes(2049).unwrap();
        assert!(budget.try_bytes(1025).is_none());
        let one = budget.try_bytes(1).unwrap();
        assert_eq!(budget.measures().map(|measure| measure.value), [0, 1, 4096, 4096].map(|number: u64| number.into()));
        drop(three);
        assert!(budget.try_bytes(3072).is_some());
        drop(one);
        // A share beyond the budget takes all of it.
        let all = budget.bytes(1_000_000).await;
        assert!(budget.try_bytes(1).is_none());
        drop(all);
        assert!(budget.try_bytes(1).is_some());
        let request = budget.request().await;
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
