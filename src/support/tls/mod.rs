//! Job: provide TLS for all front ends, and for outgoing connections.
//! Knows: OpenSSL, certificates, the streams of connections.
//! Must not know: the protocols inside, what a client may do.

mod authorities;
mod client;
mod entrance;
mod files;
mod identity;
mod server;
#[cfg(test)]
mod tests;
mod turns;

use std::io;
use std::path::PathBuf;

use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::ssl;
use thiserror::Error;
use tokio::io::AsyncWrite;

use crate::support::net::{SharedSocket, Stream};

pub use self::client::{TlsClient, TlsClientFiles};
pub use self::entrance::Entrance;
pub(crate) use self::entrance::log_failed_handshake;
pub(crate) use self::entrance::{MaybeTls, socket};
pub(crate) use self::server::TLS_1_2_SUITES;
pub use self::server::{TlsFiles, TlsServer};

/// A stream with TLS over it.
pub(crate) type TlsStream<S> = tokio_openssl::SslStream<S>;

/// The protocols that client and server may agree on (ALPN). Each name comes after its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocols(&'static [u8]);

impl Protocols {
    /// A protocol without a name in ALPN.
    pub const UNNAMED: Self = Self(b"");
    /// HTTP/2, as gRPC needs it.
    pub const HTTP_2: Self = Self(b"\x02h2");
    /// HTTP/1.1.
    pub const HTTP_1: Self = Self(b"\x08http/1.1");
    /// Both versions of HTTP. HTTP/1.1 is preferred, since Riak's clients need the capitals in the names of headers.
    pub const HTTP: Self = Self(b"\x08http/1.1\x02h2");
}

/// An error of TLS.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        cause: io::Error,
    },
    /// A file has the wrong content.
    #[error("{} holds no {what}", path.display())]
    Unfit {
        /// The file.
        path: PathBuf,
        /// What the file should contain, and what is wrong with it.
        what: &'static str,
        /// The errors that OpenSSL has left, if any.
        cause: ErrorStack,
    },
    /// OpenSSL refuses an option.
    #[error("cannot set up TLS: {0}")]
    SetUp(#[from] ErrorStack),
    /// The handshake failed, for instance because the client's certificate was refused.
    #[error("no TLS: {0}")]
    Handshake(#[from] ssl::Error),
    /// The handshake was slow while others waited.
    #[error("no TLS: the handshake took too long while other clients were waiting")]
    Crowded,
    /// The server's certificate is not trusted.
    #[error("the certificate of {host} is not trusted: {reason}")]
    Untrusted {
        /// The name or address of the server.
        host: String,
        reason: &'static str,
    },
}

impl Stream for TlsStream<SharedSocket> {
    fn watched(&mut self) -> (impl AsyncWrite + Unpin + Send, impl Future<Output = io::Error> + Send) {
        let socket = self.get_ref().clone();
        (self, async move { socket.broken().await })
    }
}

/// The common name in the client's certificate. `None` if there is no certificate, or it does not have exactly one
/// common name.
pub(crate) fn common_name<S>(stream: &TlsStream<S>) -> Option<String> {
    let certificate = stream.ssl().peer_certificate()?;
    let mut names = certificate.subject_name().entries_by_nid(Nid::COMMONNAME);
    let name = names.next()?.data().to_string().ok()?;
    names.next().is_none().then_some(name)
}
