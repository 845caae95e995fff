//! The peer of a connection: its stream, and the replies that wait to be sent.
//!
//! Replies that wait hold shares of the memory budget. If their connection itself waited for a share without sending
//! them, all connections could wait for each other. So a connection waits in [`Peer::attend`] only, which sends replies
//! meanwhile.
//!
//! # When a peer has left
//!
//! The work for a peer ends when the system reports that the connection is broken. This is so when the peer has reset
//! it, or does not answer the system's probes (`keepalive_ms`). It is not enough that the peer sends no more: some
//! clients close their sending side after the last request and wait for the replies. Such a client looks the same as
//! one that has closed its socket, until something is sent to it. Only the second one answers with a reset. If there is
//! no reply to send, the system's probes find out. But a system still answers probes for a closed socket for some time,
//! on Linux for a minute.
//!
//! The connection reads nothing to find this out. Further requests stay in the system's buffers, which are bounded.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::pipeline::Pipeline;
use crate::support::net::Stream;

pub(super) struct Peer<S> {
    pub(super) stream: S,
    pub(super) pipeline: Pipeline,
    /// How long the peer may leave replies unread.
    patience: Duration,
}

impl<S: Stream> Peer<S> {
    pub(super) fn new(stream: S, pipeline: Pipeline, patience: Duration) -> Self {
        Self { stream, pipeline, patience }
    }

    /// Runs `work`, and sends replies while it waits. If the peer leaves, `work` is dropped. Work that never waits
    /// costs nothing extra.
    ///
    /// # Errors
    /// When the peer has left, or leaves replies unread for too long.
    pub(super) async fn attend<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        let (mut work, mut serving) = (pin!(work), pin!(self.serve()));
        // `select!` would move both futures, which are large.
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Ok(done)),
            Poll::Pending => serving.as_mut().poll(context).map(Err),
        })
        .await
    }

    /// Writes replies when they may be sent. Ends only when the peer has left.
    async fn serve(&mut self) -> io::Error {
        let Self { stream, pipeline, patience } = self;
        let (mut writer, broken) = stream.watched();
        let writing = async {
            loop {
                let written = match pipeline.write(&mut writer, *patience).await {
                    Ok(()) => pipeline.settle_first().await,
                    failed => failed,
                };
                if let Err(error) = written {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            error = broken => error,
            error = writing => error,
        }
    }

    /// Writes the replies that may be sent.
    ///
    /// # Errors
    /// When the peer has left, or leaves replies unread for too long.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        self.pipeline.write(&mut self.stream, self.patience).await
    }

    /// Waits until the next reply may be sent, and writes it. There must be one.
    pub(super) async fn write_next(&mut self) -> io::Result<()> {
        let (_, broken) = self.stream.watched();
        tokio::select! {
            biased;
            settled = self.pipeline.settle_first() => settled?,
            error = broken => return Err(error),
        }
        self.write().await
    }

    /// Waits until all replies may be sent, and writes them.
    pub(super) async fn write_all(&mut self) -> io::Result<()> {
        self.write().await?;
        while self.pipeline.held_count() > 0 {
            self.write_next().await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::yield_now;

    use super::*;
    use crate::support::telemetry::clients::Client;

    #[tokio::test]
    async fn work_that_yields_gives_other_connections_their_turn() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut peer = Peer::new(stream, Pipeline::new(Client::connect("pbc", None)), Duration::MAX);
        let mut attending = pin!(peer.attend(yield_now()));
        assert!(attending.as_mut().now_or_never().is_none());
        attending.await.unwrap();
    }
}
