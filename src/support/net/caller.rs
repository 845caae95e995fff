//! The sender of a request.

use std::fmt;
use std::net::SocketAddr;

use crate::support::telemetry::refused;
use crate::support::telemetry::traffic::{self, PROTOCOLS};

/// A front end of the server. `telemetry/traffic.rs` lists the front ends in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Riak's protocol buffers over TCP.
    Pbc,
    /// Riak's HTTP API.
    Http,
    /// Atomix maps over gRPC.
    Grpc,
    /// The control socket in the data directory.
    Control,
}

impl Protocol {
    /// Its name in logs and spans.
    pub const fn name(self) -> &'static str {
        PROTOCOLS[self as usize]
    }

    /// Counts bytes from clients of this front end.
    pub fn note_received(self, bytes: usize) {
        traffic::note_received(self as usize, bytes);
    }

    /// Counts bytes to clients of this front end.
    pub fn note_sent(self, bytes: usize) {
        traffic::note_sent(self as usize, bytes);
    }
}

/// The sender of a request, and the front end that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The front end.
    pub protocol: Protocol,
    /// The client's address, if it has one.
    pub peer: Option<SocketAddr>,
}

impl Caller {
    /// Logs that the client is refused before a login. The number of such lines is limited.
    pub(crate) fn log_refused(self, reason: &dyn fmt::Display) {
        refused::connection(self.protocol.name(), self.peer, reason);
    }

    /// Logs that the client has not completed its handshake or its login in time.
    pub(crate) fn log_timed_out(self) {
        self.log_refused(&"the client did not log in within authentication_timeout_ms");
    }

    /// Logs that the client sends a request in plain text while it must log in.
    pub(crate) fn log_plain_text(self) {
        self.log_refused(&"the client sent an unencrypted request, but security is enabled, and logins need TLS");
    }
}

/// The client's address, or the name of the front end if there is none.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.peer {
            Some(peer) => peer.fmt(f),
            None => f.write_str(self.protocol.name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_have_their_own_names() {
        let names = [Protocol::Pbc, Protocol::Http, Protocol::Grpc, Protocol::Control].map(Protocol::name);
        assert_eq!(names, ["pbc", "http", "grpc", "control"]);
    }

    #[test]
    fn a_caller_is_told_by_its_address_or_its_protocol() {
        let peer = Some("127.0.0.1:4711".parse().unwrap());
        assert_eq!(Caller { protocol: Protocol::Pbc, peer }.to_string(), "127.0.0.1:4711");
        assert_eq!(Caller { protocol: Protocol::Control, peer: None }.to_string(), "control");
    }
}
