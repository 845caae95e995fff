//! Counts connections and their bytes for each front end. Also counts TLS handshakes and logins.

use super::counter::{Counter, Run, Running};
use super::measure::Measure;
use super::metrics;

/// The names of the front ends.
pub(crate) const PROTOCOLS: [&str; 4] = ["pbc", "http", "grpc", "control"];
/// The number of front ends for clients. They are the first ones.
const CLIENT_PROTOCOLS: usize = 3;
/// The index of the front end for Riak's protocol.
pub(crate) const PBC: usize = 0;

static CONNECTIONS: Running<{ PROTOCOLS.len() }> = Running::new();
static RECEIVED: Counter<{ PROTOCOLS.len() }> = Counter::new();
static SENT: Counter<{ PROTOCOLS.len() }> = Counter::new();
static SLOW: Counter<{ PROTOCOLS.len() }> = Counter::new();
/// The first count is for success, the second for failure.
static HANDSHAKES: Counter<2> = Counter::new();
static LOGINS: Counter<2> = Counter::new();

/// An open connection. It is closed when this is dropped.
pub(crate) type OpenConnection = Run<{ PROTOCOLS.len() }>;

/// Counts a new connection.
pub(crate) fn open(protocol: usize) -> OpenConnection {
    CONNECTIONS.begin(protocol)
}

/// The number of open connections.
pub(crate) fn are_open(protocol: usize) -> u64 {
    CONNECTIONS.now(protocol)
}

/// The number of accepted connections since the start.
pub(crate) fn accepted(protocol: usize) -> u64 {
    CONNECTIONS.begun(protocol)
}

/// Counts bytes from clients.
pub(crate) fn note_received(protocol: usize, bytes: usize) {
    RECEIVED.add(protocol, bytes as u64);
}

/// Counts bytes to clients.
pub(crate) fn note_sent(protocol: usize, bytes: usize) {
    SENT.add(protocol, bytes as u64);
}

/// Counts a slow request.
pub(super) fn note_slow(protocol: &str) {
    if let Some(protocol) = PROTOCOLS.iter().position(|name| *name == protocol) {
        SLOW.add(protocol, 1);
    }
}

/// A TLS handshake. It counts as failed unless `succeed` is called.
#[must_use]
#[derive(Debug)]
pub(crate) struct Handshake {
    has_failed: bool,
}

impl Handshake {
    /// Begins a handshake.
    pub(crate) fn begin() -> Self {
        Self { has_failed: true }
    }

    /// Notes that the handshake has succeeded.
    pub(crate) fn succeed(mut self) {
        self.has_failed = false;
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        HANDSHAKES.add(self.has_failed.into(), 1);
    }
}

/// Counts an attempt to log in.
pub(crate) fn note_login(is_let_in: bool) {
    LOGINS.add((!is_let_in).into(), 1);
}

/// The metrics of connections, handshakes and logins.
pub(super) fn measures() -> impl Iterator<Item = Measure> {
    let by_outcome = ["ok", "error"].into_iter().enumerate().flat_map(|(number, outcome)| {
        [
            Measure::labelled(&metrics::TLS_HANDSHAKES, outcome, HANDSHAKES.read(number)),
            Measure::labelled(&metrics::LOGINS, outcome, LOGINS.read(number)),
        ]
    });
    let by_protocol = PROTOCOLS.into_iter().enumerate().flat_map(|(number, protocol)| {
        [
            Measure::labelled(&metrics::CONNECTIONS, protocol, CONNECTIONS.now(number)),
            Measure::labelled(&metrics::CONNECTIONS_ACCEPTED, protocol, CONNECTIONS.begun(number)),
        ]
    });
    // The control socket only serves commands. Their bytes and durations are of no interest.
    let of_clients = PROTOCOLS.into_iter().take(CLIENT_PROTOCOLS).enumerate().flat_map(|(number, protocol)| {
        [
            Measure::labelled(&metrics::RECEIVED_BYTES, protocol, RECEIVED.read(number)),
            Measure::labelled(&metrics::SENT_BYTES, protocol, SENT.read(number)),
            Measure::labelled(&metrics::SLOW_REQUESTS, protocol, SLOW.read(number)),
        ]
    });
    by_outcome.chain(by_protocol).chain(of_clients)
}
