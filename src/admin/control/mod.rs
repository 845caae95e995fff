//! Job: serve the control socket, a Unix socket in the data directory. `ombak` commands use it for bucket types, users,
//! the server's status, Atomix maps and parts of objects. A request is one line of JSON, and so is its reply.
//! Knows: the requests of administrators (`request.rs`), and the engine.
//! Must not know: the protocols of clients, sessions, stores.
#![deny(clippy::indexing_slicing)]

mod admin;
mod answer;
mod bucket_types;
mod checkpoint;
mod client;
mod compact;
mod connection;
mod dump_stream;
mod error;
mod jsonl;
mod merge;
mod message;
mod monitor;
pub(crate) mod props_warnings;
mod request;
mod riak;
mod security;
mod server;
mod socket;
mod socket_path;
mod standby;
mod starting;

pub(crate) use self::admin::maps::{key_of, place_of, value_of};
pub use self::admin::types::bucket_type::{BucketTypeEntry, BucketTypeState};
pub use self::admin::types::inspection::{Inspected, InspectedField, InspectedKind, Inspection, Question};
pub(crate) use self::admin::types::inspection::{InspectedDot, InspectedPart, InspectedState, MEMBERS_MAX};
pub use self::admin::types::map::{MapChange, MapPlace, StandbyProgress, StandbyRequest};
pub(crate) use self::admin::types::map::{MapValue, StandbyLogin, StandbyPhase};
pub use self::admin::types::wire_bytes::WireBytes;
pub use self::admin::{Admin, MapAdmin, StandbyFeeder};
pub(crate) use self::bucket_types::{creation_refusal, declared_type, unknown_properties};
pub(crate) use self::checkpoint::{PinReply, pin_tables};
pub(crate) use self::client::{TIMEOUT_DEFAULT, decode_result, with_timeout};
pub use self::client::{ask, send};
pub(crate) use self::compact::CompactReply;
pub(crate) use self::dump_stream::RemoteBackup;
pub use self::error::ControlError;
pub(crate) use self::jsonl::{request_export, request_import};
pub(crate) use self::merge::MergeReply;
pub use self::message::ControlReply;
pub use self::message::LINE_SIZE_BYTES_MAX;
pub use self::message::security::SecurityWords;
pub(crate) use self::message::{CallReply, MapKeyPage, NodeState};
pub(crate) use self::monitor::{MonitorReply, request_monitor};
pub use self::request::ControlRequest;
pub(crate) use self::riak::RemoteImport;
pub(crate) use self::security::administer_script;
pub use self::server::ControlServer;
pub use self::socket::SOCKET_NAME;
pub(crate) use self::starting::answer_while_starting;
pub(crate) use crate::api::riak::PropsProblem;
pub(crate) use crate::backup::archive::Promoted;
pub(crate) use crate::group::{ClusterStatus, Location, Status as GroupStatus};
pub(crate) use crate::support::telemetry::health::Notice;
pub(crate) use crate::support::telemetry::monitor::{RequestFilter, RequestLine};
