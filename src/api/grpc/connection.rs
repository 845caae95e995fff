//! The connections of a listener, in the form that tonic needs.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_util::either::Either;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::login_timeout::{LoginState, LoginTimeout};
use crate::security::Logins;
use crate::support::net::{Accepted, Accepting, Caller, ConnectionPermit, Listener, Protocol, accept};
use crate::support::telemetry::clients::Client;
use crate::support::telemetry::task;
use crate::support::tls::{self, Entrance, MaybeTls, Protocols};

/// Accepts connections until `stopping` is cancelled.
pub(super) fn connections(
    listener: Listener,
    entrance: Entrance,
    logins: Option<Logins>,
    accepting: Accepting,
    stopping: CancellationToken,
) -> mpsc::Receiver<io::Result<Connection>> {
    let (connections, accepted) = mpsc::channel(1);
    let until = stopping.clone();
    let proxy_protocol = listener.proxy_protocol.clone();
    // tonic itself closes the connections when the server stops.
    let (clients, never) = (listener.clients.clone(), CancellationToken::new());
    let hand_over = move |accepted: Accepted<_>| {
        let Accepted { mut stream, caller, permit } = accepted;
        let (connections, entrance, stopping) = (connections.clone(), entrance.clone(), stopping.clone());
        let (proxy_protocol, until) = (proxy_protocol.clone(), stopping.clone());
        let timeout = LoginTimeout::start(entrance.login_timeout, logins.as_ref().is_some_and(Logins::are_asked_for));
        let closing = Box::pin(clients.add(&never).cancelled_owned());
        let hand_over = async move {
            let Some(caller) = proxy_protocol.caller(&mut stream, caller, &until).await else { return };
            match entrance.open(stream, Protocols::HTTP_2).await {
                Ok(stream) => {
                    let peer = Peer::new(caller, &stream, timeout.state.clone());
                    let _ = connections.send(Ok(Connection { stream, peer, timeout, closing, _permit: permit })).await;
                }
                Err(error) => tls::log_failed_handshake(caller, &error),
            }
        };
        async move {
            stopping.run_until_cancelled(hand_over).await;
        }
    };
    task::spawn("the gRPC listener", accept(listener, accepting, until, hand_over));
    accepted
}

/// The client of a connection.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) caller: Caller,
    /// Whether the connection is safe from eavesdroppers.
    pub(super) is_secret: bool,
    /// The common name of the client's certificate, if it has shown one.
    pub(super) common_name: Option<Arc<str>>,
    pub(super) login: Arc<LoginState>,
    /// The connection's entry in `ombak top`.
    pub(super) client: Arc<Client>,
}

impl Peer {
    fn new(caller: Caller, stream: &MaybeTls, login: Arc<LoginState>) -> Self {
        let (is_secret, common_name) = match stream {
            Either::Left(_) => (false, None),
            Either::Right(stream) => (true, tls::common_name(stream).map(Into::into)),
        };
        Self { caller, is_secret, common_name, login, client: Client::connect(caller.protocol.name(), caller.peer) }
    }
}

/// A connection. Its permit is returned when it closes.
#[derive(Debug)]
pub(super) struct Connection {
    stream: MaybeTls,
    peer: Peer,
    timeout: LoginTimeout,
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    _permit: ConnectionPermit,
}

impl Connection {
    /// The stream, unless the time for the login is over.
    fn stream(&mut self, ctx: &mut Context<'_>) -> io::Result<Pin<&mut MaybeTls>> {
        self.timeout.check(ctx, self.peer.caller)?;
        Ok(Pin::new(&mut self.stream))
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = self.stream(ctx)?.poll_read(ctx, buffer);
        if read.is_pending() && self.closing.as_mut().poll(ctx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let bytes = buffer.filled().len() - before;
        self.timeout.note_received(bytes);
        Protocol::Grpc.note_received(bytes);
        read
    }
}

/// Counts the bytes of a write.
fn note_sent(written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
    if let Poll::Ready(Ok(bytes)) = written {
        Protocol::Grpc.note_sent(bytes);
    }
    written
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        note_sent(self.get_mut().stream(ctx)?.poll_write(ctx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream(ctx)?.poll_flush(ctx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream(ctx)?.poll_shutdown(ctx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        note_sent(self.get_mut().stream(ctx)?.poll_write_vectored(ctx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
