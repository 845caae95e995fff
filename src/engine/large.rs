//! Large requests need much CPU time, and far more memory than their size. This module makes sure that they take turns,
//! and do not delay other clients on the same thread.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::EngineError;
use crate::domain::metadata::ELEMENTS_MAX_DEFAULT;
use crate::support::telemetry::task::{block_in_place, has_workers};

/// An update that names more members and fields than this is large. It takes some milliseconds.
pub(crate) const LARGE_ELEMENTS_MIN: usize = 4096;
/// A value of more bytes than this is large.
pub(crate) const LARGE_BYTES_MIN: usize = 1024 * 1024;
/// The bytes of repeated names that all large writes may have at once. A store takes ten times as much for them.
const NAMES_BYTES_AT_ONCE: u32 = 32 * 1024 * 1024;
/// This many bytes of JSON or of external terms can take as much memory as an element.
const TEXT_BYTES_PER_ELEMENT: usize = 8;

/// An amount that requests share, in the order of their arrival.
struct Turns {
    left: Arc<Semaphore>,
    whole: u32,
}

/// A part of such an amount, until it is dropped. A small request has an empty one.
#[must_use]
#[derive(Default)]
pub(crate) struct Turn(Option<OwnedSemaphorePermit>);

impl Turns {
    fn new(whole: u32) -> Self {
        Self { left: Arc::new(Semaphore::new(whole as usize)), whole }
    }

    /// Waits for a part. One that is greater than the whole takes all of it.
    async fn take(&self, part: usize, patience: Duration) -> Result<Turn, EngineError> {
        let part = u32::try_from(part).unwrap_or(u32::MAX).min(self.whole);
        // This future is large, and few requests need it.
        let taken = Box::pin(timeout(patience, self.left.clone().acquire_many_owned(part))).await;
        // The semaphore is never closed, so there always is a permit.
        Ok(Turn(taken.map_err(|_| EngineError::Timeout)?.ok()))
    }
}

/// What all large requests share.
pub(super) struct LargeRequests {
    /// The elements of decoded requests.
    elements: Turns,
    /// The bytes of the names that writes repeat. Whoever needs elements too takes those first.
    names: Turns,
    /// The part of these that each large write takes at least, so that they use at most half of the processors.
    names_bytes_min: usize,
    pub(super) jobs_bytes: Arc<AtomicUsize>,
    pub(super) results_bytes: Arc<AtomicUsize>,
}

impl LargeRequests {
    pub(super) fn new() -> Self {
        Self::on(thread::available_parallelism().map_or(1, usize::from))
    }

    fn on(processors: usize) -> Self {
        Self {
            elements: Turns::new(ELEMENTS_MAX_DEFAULT as u32),
            names: Turns::new(NAMES_BYTES_AT_ONCE),
            names_bytes_min: NAMES_BYTES_AT_ONCE as usize / processors.div_ceil(2),
            jobs_bytes: Arc::default(),
            results_bytes: Arc::default(),
        }
    }

    /// Waits for the turn of a write, if it is large.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when that takes longer than `patience`.
    pub(super) async fn permit(
        &self,
        is_large: bool,
        names_bytes: usize,
        patience: Duration,
    ) -> Result<Turn, EngineError> {
        if !is_large {
            return Ok(Turn::default());
        }
        self.names.take(names_bytes.max(self.names_bytes_min), patience).await
    }

    /// Waits for the turn to decode a request, if it has many elements.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when that takes longer than `patience`.
    pub(super) async fn decoding(&self, elements: usize, patience: Duration) -> Result<Turn, EngineError> {
        if elements <= LARGE_ELEMENTS_MIN { Ok(Turn::default()) } else { self.elements.take(elements, patience).await }
    }
}

/// The number of elements that JSON or an external term counts as before it is parsed.
pub(crate) fn text_elements(text: &[u8]) -> usize {
    text.len() / TEXT_BYTES_PER_ELEMENT
}

impl Turn {
    /// Makes the write. Before a large one, the runtime moves the thread's other tasks to another thread.
    pub(super) async fn run<T>(self, write: impl Future<Output = T>) -> T {
        if self.0.is_none() || !has_workers() {
            return write.await;
        }
        block_in_place(|| Handle::current().block_on(write))
    }
}

/// Decodes a request of this size. Before a large one, the runtime moves the thread's other tasks to another thread.
pub(crate) fn decode_aside<T>(size_bytes: usize, decode: impl FnOnce() -> T) -> T {
    if size_bytes > LARGE_BYTES_MIN { block_in_place(decode) } else { decode() }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// The runtime has only one thread, and the write ends only after another task has run.
    #[test]
    fn others_are_served_while_a_large_write_is_made() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
        let served = runtime.spawn(async {
            let large = LargeRequests::new();
            let (tell, told) = mpsc::channel();
            let permit = large.permit(true, 0, Duration::from_secs(60)).await.unwrap();
            let other = tokio::spawn(async move { tell.send(()).unwrap() });
            let served = permit.run(async move { told.recv_timeout(Duration::from_secs(60)) }).await;
            other.await.unwrap();
            served
        });
        assert_eq!(runtime.block_on(served).unwrap(), Ok(()));
    }

    #[test]
    fn others_are_served_while_a_large_request_is_decoded() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let served = runtime.spawn(async {
            let (tell, told) = mpsc::channel();
            let other = tokio::spawn(async move { tell.send(()).unwrap() });
            let served = decode_aside(LARGE_BYTES_MIN + 1, || told.recv_timeout(Duration::from_secs(60)));
            other.await.unwrap();
            served
        });
        assert_eq!(runtime.block_on(served).unwrap(), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn large_writes_need_a_permit_and_small_ones_none() {
        let large = LargeRequests::on(2);
        let patience = Duration::from_millis(10);
        let permit = large.permit(true, 0, patience).await.unwrap();
        assert!(matches!(large.permit(true, 0, patience).await, Err(EngineError::Timeout)));
        let small = large.permit(false, 0, patience).await.unwrap();
        assert_eq!((small.run(async { 1 }).await, permit.run(async { 2 }).await), (1, 2));
        assert!(large.permit(true, 0, patience).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn writes_with_many_names_take_turns_on_any_number_of_processors() {
        let large = LargeRequests::on(64);
        let permit = |names_mib: usize| large.permit(true, names_mib << 20, Duration::from_millis(10));
        let held = (permit(20).await.unwrap(), permit(0).await.unwrap());
        assert!(matches!(permit(20).await, Err(EngineError::Timeout)));
        drop(held);
        assert!(permit(1000).await.is_ok());
    }
}
