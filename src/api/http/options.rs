//! The options of the HTTP front end.

use std::time::Duration;

/// The options that the HTTP front end needs besides `ServiceOptions`.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// The largest body of a request, in bytes.
    pub body_size_bytes_max: usize,
    /// The time for the head of a request to arrive, and then for its body.
    pub request_timeout: Duration,
    /// The time after which a client is cut off if it does not read its answer.
    pub write_timeout: Duration,
    /// The time after which an idle connection is closed. `None` means never.
    pub idle_timeout: Option<Duration>,
    /// The time until the first valid login of a connection, if clients must log in.
    pub login_timeout: Duration,
    /// The greatest number of headers in a request.
    pub headers_max: usize,
    /// The greatest size of a request's head, in bytes. The HTTP library needs at least 8 KiB.
    pub header_size_bytes_max: usize,
    /// Other origins whose pages may use the server, such as `https://example.org`. `*` allows all.
    pub allowed_origins: Vec<String>,
    /// Names with dots by which a server on the loopback device may be addressed. `*` allows all.
    pub hosts: Vec<String>,
    /// Whether browsers may run code in stored values.
    pub active_content: bool,
    /// Slower requests are logged. `None` logs none.
    pub slow_request: Option<Duration>,
    /// Whether every request is logged.
    pub access_log: bool,
}
