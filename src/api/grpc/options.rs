//! The options of the gRPC front end.

use std::time::Duration;

/// The options of the gRPC front end.
#[derive(Clone, Debug)]
pub struct GrpcOptions {
    /// The name of the partition group for requests that name none.
    pub group_name: String,
    /// The namespace of this server's member id.
    pub namespace: String,
    /// This server's name among the members.
    pub member_name: String,
    /// The host and port that clients get for this server. `None` means those of the listener.
    pub advertised: Option<(String, u16)>,
    /// Whether partition 0 in a request stands for the partition that the key belongs to.
    pub partition_auto: bool,
    /// The largest message, in bytes.
    pub message_size_bytes_max: usize,
    /// The largest number of requests in progress, over all connections. Further ones wait.
    pub requests_in_flight_max: usize,
    /// The largest number of open streams on one connection.
    pub streams_per_connection_max: u32,
    /// The largest number of connections. Further ones wait.
    pub connections_max: usize,
    /// The largest number of long-lived streams, over all connections. Further ones are refused.
    pub open_streams_max: usize,
    /// The largest number of entries in one request of a Backup stream.
    pub entries_per_request_max: usize,
    /// The largest number of requests in progress on one Backup stream.
    pub backup_requests_in_flight_max: usize,
    /// How long a request may take, from its first byte until it is answered. For a stream, this is the time until it
    /// has begun.
    pub request_timeout: Duration,
    /// How long requests in progress may take when the server stops.
    pub drain_timeout: Duration,
    /// Requests that take longer than this are logged. `None` means no request.
    pub slow_request: Option<Duration>,
    /// Whether every request is logged.
    pub access_log: bool,
}
