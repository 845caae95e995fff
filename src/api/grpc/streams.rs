//! Long-lived streams of answers. Their number is limited over all connections.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::support::telemetry::tally::{self, Task};
use crate::support::telemetry::task;

/// The sender for the answers of a stream.
pub(super) type Answers<T> = mpsc::Sender<Result<T, Status>>;

/// Opens streams, and counts them.
#[derive(Clone)]
pub(super) struct Streams {
    permits: Arc<Semaphore>,
    stopping: CancellationToken,
}

impl Streams {
    pub(super) fn new(open_streams_max: usize, stopping: CancellationToken) -> Self {
        Self { permits: Arc::new(Semaphore::new(open_streams_max)), stopping }
    }

    /// Resolves when the server stops. Returns the status with which streams end then.
    pub(super) async fn stopped(&self) -> Status {
        self.stopping.cancelled().await;
        Status::unavailable("the server is stopping")
    }

    /// Opens a stream for the answers that `make` sends, and ends it when `make` ends. If `make` fails, its error is
    /// sent last. `answers_ahead` is how many answers may wait for the peer.
    pub(super) fn open<T, F>(
        &self,
        answers_ahead: usize,
        make: impl FnOnce(Answers<T>) -> F,
    ) -> Result<ReceiverStream<Result<T, Status>>, Status>
    where
        T: Send + 'static,
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let refused = |_| Status::resource_exhausted("too many streams are open");
        let permit = self.permits.clone().try_acquire_owned().map_err(refused)?;
        let (answers, answered) = mpsc::channel(answers_ahead);
        let making = make(answers.clone());
        let open = tally::begin_long(Task::MapStream);
        task::spawn("a gRPC stream", async move {
            let ended = task::caught("a gRPC stream", making).await;
            if let Err(status) = ended.unwrap_or_else(|panicked| Err(Status::internal(panicked.to_string()))) {
                // An error here means that the peer has left.
                let _ = answers.send(Err(status)).await;
            }
            drop((open, permit));
        });
        Ok(ReceiverStream::new(answered))
    }

    /// Opens a stream that sends a state now and after each change, until one side closes it or `answer` fails.
    pub(super) fn tell<S, T>(
        &self,
        mut state: watch::Receiver<S>,
        answer: impl Fn(&S) -> Result<T, Status> + Send + 'static,
    ) -> Result<ReceiverStream<Result<T, Status>>, Status>
    where
        S: Send + Sync + 'static,
        T: Send + 'static,
    {
        let streams = self.clone();
        self.open(1, |answers| async move {
            loop {
                let now = answer(&state.borrow_and_update())?;
                let _ = answers.send(Ok(now)).await;
                tokio::select! {
                    status = streams.stopped() => return Err(status),
                    () = answers.closed() => return Ok(()),
                    // If the state cannot change any more, the stream stays open without further answers.
                    Ok(()) = state.changed() => {}
                }
            }
        })
    }
}
