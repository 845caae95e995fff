//! Large answers have memory of the budget until they are sent. A client that does not take one in time loses it.
//!
//! HTTP/2 takes a whole message into its buffer, and then waits for the client without a limit. So a task keeps the
//! message, and hands it over in small pieces.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::{Extensions, Status};

use crate::support::budget::{Reservation, SMALL_BYTES_MAX};
use crate::support::telemetry::task;

/// The memory of an answer, among its extensions.
#[derive(Clone)]
struct Held {
    _memory: Arc<Reservation>,
}

/// Gives an answer its memory, if it has any.
pub(super) fn hold(extensions: &mut Extensions, memory: Reservation) {
    if memory.bytes() > 0 {
        extensions.insert(Held { _memory: Arc::new(memory) });
    }
}

/// Sends an answer that [holds](hold) memory in pieces, for each of which its client has `patience`.
pub(super) fn in_pieces(mut response: Response<Body>, patience: Duration) -> Response<Body> {
    let Some(held) = response.extensions_mut().remove::<Held>() else { return response };
    response.map(|body| {
        let (pieces, receiver) = mpsc::channel(1);
        task::spawn("a large answer", async move {
            let _held = held;
            send(body, &pieces, patience).await
        });
        // Nothing is read after the trailers. So only an answer that was given up comes to this error.
        let given_up = tokio_stream::once(Err(Status::cancelled("the client did not read the response in time")));
        Body::new(StreamBody::new(ReceiverStream::new(receiver).chain(given_up)))
    })
}

/// Returns `None` if it has given up.
async fn send(mut body: Body, pieces: &mpsc::Sender<Result<Frame<Bytes>, Status>>, patience: Duration) -> Option<()> {
    let send = async |frame| timeout(patience, pieces.send(frame)).await.ok()?.ok();
    while let Some(frame) = body.frame().await {
        match frame.map(Frame::into_data) {
            Ok(Ok(data)) => {
                for piece in data.chunks(SMALL_BYTES_MAX) {
                    send(Ok(Frame::data(Bytes::copy_from_slice(piece)))).await?;
                }
            }
            Ok(Err(trailers)) => send(Ok(trailers)).await?,
            Err(status) => send(Err(status)).await?,
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;
    use crate::support::budget::MemoryBudget;

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_is_not_read_gives_its_memory_back_and_ends_with_an_error() {
        let budget = MemoryBudget::default();
        let mut response = Response::new(Body::new(Full::new(Bytes::from(vec![0; 1_000_000]))));
        hold(response.extensions_mut(), budget.answers.reserve(1_000_000).await);
        let mut body = in_pieces(response, Duration::from_secs(10)).into_body();
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap().len(), SMALL_BYTES_MAX);
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert_eq!(budget.used_bytes(), 1_000_000);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(budget.used_bytes(), 0);
        assert!(body.collect().await.is_err());
    }
}
