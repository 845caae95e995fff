//! The beginning of a connection, with or without a TLS handshake.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_util::either::Either;

use super::{Protocols, TlsError, TlsServer, TlsStream};
use crate::support::net::{Caller, SharedSocket};

/// The first bytes of a TLS handshake: the type of the record, its version and length, and the type ClientHello. A frame
/// of Riak's protocol with 352 MiB can have the first five, but no payload begins with the sixth.
const HANDSHAKE: [Option<u8>; 6] = [Some(0x16), Some(3), None, None, None, Some(1)];

/// The fatal TLS alert `unexpected_message`.
const ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 10];

/// Whether a handshake may begin with these bytes. In doubt it does, so a handshake is never read as a frame.
fn may_be_handshake(arrived: &[u8]) -> bool {
    !arrived.is_empty() && arrived.iter().zip(HANDSHAKE).all(|(&byte, fixed)| fixed.is_none_or(|fixed| fixed == byte))
}

/// Shows a client that has begun in plain text that the port requires TLS.
async fn send_alert(stream: &TcpStream) -> io::Result<()> {
    stream.writable().await?;
    stream.try_write(&ALERT)?;
    // Unread bytes would make the close a reset, which may discard the alert.
    stream.try_read(&mut [0; 4096]).map(drop)
}

/// A connection with or without TLS.
pub(crate) type MaybeTls = Either<SharedSocket, TlsStream<SharedSocket>>;

/// The socket of a connection. With it, the connection can be watched.
pub(crate) fn socket(stream: &MaybeTls) -> &SharedSocket {
    match stream {
        Either::Left(socket) => socket,
        Either::Right(stream) => stream.get_ref(),
    }
}

/// Logs why a connection got no TLS. A client that only left, as health checks do, was not refused.
pub(crate) fn log_failed_handshake(caller: Caller, error: &io::Error) {
    tracing::debug!(%error, peer = %caller, "connection setup failed");
    match (error.kind(), error.get_ref().and_then(|cause| cause.downcast_ref())) {
        (_, Some(TlsError::Handshake(error))) => {
            if let Some(reason) = error.ssl_error().and_then(|stack| stack.errors().first()?.reason()) {
                caller.log_refused(&format_args!("no TLS: {reason}"));
            }
        }
        (io::ErrorKind::TimedOut, _) => caller.log_timed_out(),
        (io::ErrorKind::Other, _) => caller.log_refused(error),
        _ => {}
    }
}

/// The rules for the beginning of connections.
#[derive(Clone)]
pub struct Entrance {
    /// The TLS server, if TLS is available.
    pub tls: Option<TlsServer>,
    /// Whether all clients must begin with a handshake.
    pub tls_required: bool,
    /// The time for a client to log in.
    pub login_timeout: Duration,
}

/// An entrance without TLS.
impl Default for Entrance {
    fn default() -> Self {
        Self { tls: None, tls_required: false, login_timeout: Duration::from_secs(30) }
    }
}

impl Entrance {
    /// Waits until the client has sent something, and returns whether that is a handshake. This reads nothing from the
    /// stream, unless it fails.
    ///
    /// # Errors
    /// When the connection is broken, or a required handshake is missing.
    pub async fn begins_with_handshake(&self, stream: &TcpStream) -> io::Result<bool> {
        if self.tls.is_none() {
            return Ok(false);
        }
        let mut first = [0; HANDSHAKE.len()];
        let arrived = stream.peek(&mut first).await?;
        let begins = first.get(..arrived).is_some_and(may_be_handshake);
        if !begins && self.tls_required {
            if arrived > 0 {
                drop(send_alert(stream).await);
            }
            let kind = if arrived == 0 { io::ErrorKind::UnexpectedEof } else { io::ErrorKind::Other };
            return Err(io::Error::new(kind, "the client did not start with a TLS handshake"));
        }
        Ok(begins)
    }

    /// Does the handshake if the client begins with one. The time limit is that for the login. Other connections stay
    /// as they are.
    ///
    /// # Errors
    /// When a required handshake is missing, or the client takes too long.
    pub async fn open(&self, stream: TcpStream, protocols: Protocols) -> io::Result<MaybeTls> {
        let Some(tls) = &self.tls else { return Ok(Either::Left(stream.into())) };
        let opening = async {
            if !self.begins_with_handshake(&stream).await? {
                return Ok(Either::Left(stream.into()));
            }
            tls.open(stream.into(), protocols).await.map(Either::Right)
        };
        timeout_at(Instant::now() + self.login_timeout, opening).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_large_frame_is_no_handshake() {
        let hello = b"\x16\x03\x01\x02\x0b\x01";
        assert!((1..=hello.len()).all(|arrived| may_be_handshake(&hello[..arrived])));
        for frame in [&b""[..], b"\0", b"\x16\0\0\0", b"\x16\x03\x01\x02\x0b\x0a"] {
            assert!(!may_be_handshake(frame), "{frame:?}");
        }
    }
}
