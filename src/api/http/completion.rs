//! Lets a request run to its end although its client has left. hyper drops the future of such a request.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::support::telemetry::task;

/// Whether one request must be completed.
pub(super) struct Completion {
    /// The server waits for these requests before it stops.
    all: TaskTracker,
    begun: OnceLock<TaskTrackerToken>,
}

impl Completion {
    pub(super) fn new(all: &TaskTracker) -> Arc<Self> {
        Arc::new(Self { all: all.clone(), begun: OnceLock::new() })
    }

    /// From now on, the request cannot be cancelled. It must hold its part of the budget, which limits the number of
    /// such requests. Returns false if the server no longer waits for requests.
    pub(super) fn begin(&self) -> bool {
        self.begun.get_or_init(|| self.all.token());
        !self.all.is_closed()
    }

    pub(super) fn guard<T: Send + 'static>(self: Arc<Self>, request: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        Box::pin(Guarded { request: Some(request), completion: self })
    }
}

struct Guarded<T: Send + 'static> {
    request: Option<BoxFuture<'static, T>>,
    completion: Arc<Completion>,
}

impl<T: Send + 'static> Future for Guarded<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(request) = &mut self.request else { return Poll::Pending };
        let output = ready!(request.poll_unpin(context));
        self.request = None;
        Poll::Ready(output)
    }
}

impl<T: Send + 'static> Drop for Guarded<T> {
    fn drop(&mut self) {
        let must_finish = self.completion.begun.get().is_some() && !std::thread::panicking();
        if let Some(request) = self.request.take().filter(|_| must_finish && Handle::try_current().is_ok()) {
            drop(task::spawn("a batch whose client has left", request.map(drop)));
        }
    }
}
