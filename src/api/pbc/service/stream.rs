//! Streams of replies. A task makes the replies while the connection sends them.

use std::pin::Pin;

use tokio::sync::mpsc;

use super::error;
use super::raw_request::RawRequest;
use super::refusal::PbcRefusal;
use crate::api::pbc::message::Reply;
use crate::support::receipt::Receipt;
use crate::support::telemetry::task;

/// How many replies a task may make ahead of the connection.
const REPLIES_AHEAD: usize = 2;

/// The replies of a stream. Each comes with the receipt for what it adds to the replies before it.
pub(crate) type Replies = mpsc::Receiver<(Reply, Receipt)>;

/// Makes the replies of a stream one after the other.
pub(super) trait MakeReplies: Send + 'static {
    /// Makes the next reply, and notes in the receipt what it depends on. An error ends the stream.
    fn next(&mut self, receipt: &mut Receipt) -> impl Future<Output = Result<Next, PbcRefusal>> + Send;
}

/// A reply of a stream.
pub(super) enum Next {
    /// More replies follow.
    More(Reply),
    /// The stream ends with this reply.
    Last(Reply),
}

/// A future that sends all replies of a stream.
type SendAll = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A stream of replies that has not begun.
pub(super) struct ReplyStream(Box<dyn FnOnce(Sender) -> SendAll + Send>);

#[derive(Clone)]
struct Sender {
    request: RawRequest,
    replies: mpsc::Sender<(Reply, Receipt)>,
}

impl ReplyStream {
    pub(super) fn new(make: impl MakeReplies) -> Self {
        Self(Box::new(|sender| Box::pin(send_all(make, sender))))
    }

    /// Starts the task that makes the replies. It must be called inside a tokio runtime.
    ///
    /// When the client leaves, the task is dropped at once, even if it has nothing to send for a long time. When the
    /// task panics, the stream ends with an error.
    pub(super) fn begin(self, request: RawRequest) -> Replies {
        let (replies, receiver) = mpsc::channel(REPLIES_AHEAD);
        let sender = Sender { request, replies };
        let making = self.0(sender.clone());
        task::spawn("a stream of replies", async move {
            let ended = tokio::select! {
                biased;
                () = sender.replies.closed() => return,
                ended = task::caught("a stream of replies", making) => ended,
            };
            if let Err(panicked) = ended {
                sender.send(Err(panicked.into()), Receipt::default()).await;
            }
        });
        receiver
    }
}

async fn send_all(mut make: impl MakeReplies, sender: Sender) {
    loop {
        let mut receipt = Receipt::default();
        let (reply, is_last) = match make.next(&mut receipt).await {
            Ok(Next::More(reply)) => (Ok(reply), false),
            Ok(Next::Last(reply)) => (Ok(reply), true),
            Err(refusal) => (Err(refusal), true),
        };
        if !sender.send(reply, receipt).await || is_last {
            return;
        }
    }
}

impl Sender {
    /// Sends a reply. Returns false when the client has left.
    async fn send(&self, reply: Result<Reply, PbcRefusal>, receipt: Receipt) -> bool {
        let reply = reply.unwrap_or_else(|refusal| {
            self.request.log(&refusal);
            error::reply(&refusal)
        });
        self.replies.send((reply, receipt)).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::support::net::{Caller, Protocol};

    /// Replies to a ping, and then does what the test says.
    struct PingThen<F> {
        is_first: bool,
        then: F,
    }

    impl<F: Future<Output = Next> + Unpin + Send + 'static> MakeReplies for PingThen<F> {
        async fn next(&mut self, _: &mut Receipt) -> Result<Next, PbcRefusal> {
            if std::mem::take(&mut self.is_first) {
                return Ok(Next::More(Reply::Ping));
            }
            Ok((&mut self.then).await)
        }
    }

    fn ping_then(then: impl Future<Output = Next> + Send + 'static) -> Replies {
        let caller = Caller { protocol: Protocol::Pbc, peer: None };
        let make = PingThen { is_first: true, then: Box::pin(then) };
        ReplyStream::new(make).begin(RawRequest { caller, code: 17, payload: Bytes::new() })
    }

    #[tokio::test]
    async fn a_stream_is_dropped_with_its_receiver_though_there_is_nothing_to_send() {
        let (ended, held) = mpsc::channel::<()>(1);
        let mut replies = ping_then(async move {
            let _held = held;
            std::future::pending().await
        });
        assert_eq!(replies.recv().await.unwrap().0, Reply::Ping);
        assert!(!ended.is_closed());
        drop(replies);
        // If the task went on, this channel would stay open forever.
        tokio::time::timeout(std::time::Duration::from_secs(60), ended.closed()).await.unwrap();
    }

    #[tokio::test]
    async fn a_stream_whose_task_panics_ends_with_an_error() {
        let mut replies = ping_then(async { panic!("the test wants it") });
        assert_eq!(replies.recv().await.unwrap().0, Reply::Ping);
        assert!(matches!(replies.recv().await.unwrap().0, Reply::Error(_)));
        assert!(replies.recv().await.is_none());
    }

    #[tokio::test]
    async fn a_stream_ends_with_its_last_reply() {
        let mut replies = ping_then(async { Next::Last(Reply::SetClientId) });
        assert_eq!(replies.recv().await.unwrap().0, Reply::Ping);
        assert_eq!(replies.recv().await.unwrap().0, Reply::SetClientId);
        assert!(replies.recv().await.is_none());
    }
}
