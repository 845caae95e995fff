//! Recognizes a port that serves another of Ombak's protocols, or requires TLS.

use std::fmt;
use std::io;
use std::time::Duration;

use tokio::time::timeout;

use super::{Client, ClientError, Entry};
use crate::support::tls::TlsClient;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    Pbc,
    Http,
    Grpc,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum WrongPort {
    #[error("this is the port for {found}, but the command needs the port for {expected}")]
    PortKind { found: PortKind, expected: PortKind },
    #[error("this port requires TLS, but the connection began in plain text")]
    RequiresTls,
}

impl fmt::Display for PortKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pbc => "Protocol Buffers",
            Self::Http => "HTTP",
            Self::Grpc => "gRPC",
        })
    }
}

impl PortKind {
    /// Explains a failed request in this protocol, if the port serves another one. It sends a PBC ping, which is harmless
    /// and gets a recognizable response from each kind of port.
    pub(crate) async fn check_port(self, address: &str, tls: Option<TlsClient>) -> Result<(), WrongPort> {
        let ping = async { Client::connect_with(address, &Entry { tls, ..Entry::default() }).await?.ping().await };
        let found = match timeout(PROBE_TIMEOUT, ping).await {
            Ok(Ok(()) | Err(ClientError::Refused { .. })) => Self::Pbc,
            Ok(Err(error)) => match error.wrong_port() {
                Some(WrongPort::PortKind { found, .. }) => found,
                other => return other.map_or(Ok(()), Err),
            },
            Err(_) => return Ok(()),
        };
        if found == self { Ok(()) } else { Err(WrongPort::PortKind { found, expected: self }) }
    }
}

impl ClientError {
    pub(crate) fn wrong_port(&self) -> Option<WrongPort> {
        let Self::Connect { cause, .. } = self else { return None };
        cause.get_ref()?.downcast_ref().copied()
    }
}

impl Client {
    /// Fails if the received bytes belong to another protocol. No valid PBC response begins like them.
    pub(super) fn check_protocol(&self) -> Result<(), ClientError> {
        let other = |found| WrongPort::PortKind { found, expected: PortKind::Pbc };
        let wrong = match self.received[..] {
            [b'H', b'T', b'T', b'P', b'/', ..] => other(PortKind::Http),
            // An HTTP/2 server begins with a SETTINGS frame.
            [0, 0, _, 4, 0, 0, 0, 0, 0, ..] => other(PortKind::Grpc),
            // This is the header of a TLS alert.
            [0x15, 3, _, 0, 2, ..] => WrongPort::RequiresTls,
            _ => return Ok(()),
        };
        let cause = io::Error::new(io::ErrorKind::InvalidInput, wrong);
        Err(ClientError::Connect { address: self.address.clone(), cause })
    }
}
