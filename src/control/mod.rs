//! Job: serve the control socket, a Unix socket in the data directory. `ombak` commands use it for bucket types, users,
//! the server's status, Atomix maps and parts of objects. A request is one line of JSON, and so is its reply.
//! Knows: the requests of administrators ([`ControlRequest`]), and `admin`, which carries them out.
//! Must not know: the protocols of clients, sessions, stores.
#![deny(clippy::indexing_slicing)]

mod answer;
mod backup;
mod bucket_types;
mod calls;
mod checkpoint;
mod client;
mod compact;
mod error;
mod jsonl;
mod message;
mod riak;
mod security;
mod server;
mod socket;
mod stop;

pub(crate) use self::backup::RemoteBackup;
pub(crate) use self::bucket_types::{creation_refusal, declared_type, unknown_properties};
pub(crate) use self::calls::{Call, CallReply, MapKeyPage, NodeState, call};
pub(crate) use self::checkpoint::{PinReply, pin_tables};
pub use self::client::{Replies, request, request_stream};
pub(crate) use self::compact::{CompactReply, request_compaction};
pub use self::error::ControlError;
pub(crate) use self::jsonl::{request_export, request_import};
pub use self::message::security::SecurityWords;
pub use self::message::{ControlReply, ControlRequest};
pub(crate) use self::riak::RemoteImport;
pub use self::security::administer_all;
pub(crate) use self::security::administer_script;
pub use self::server::ControlServer;
pub(crate) use self::stop::request_stop;
pub use crate::admin::types::bucket_type::{BucketTypeEntry, BucketTypeState};
pub use crate::admin::types::inspection::{
    Inspected, InspectedDot, InspectedField, InspectedKind, InspectedPart, InspectedSibling, InspectedState,
    Inspection, MEMBERS_MAX, Question,
};
pub use crate::admin::types::map::{
    MapChange, MapPlace, MapValue, StandbyLogin, StandbyPhase, StandbyProgress, StandbyRequest,
};
pub use crate::admin::types::wire_bytes::WireBytes;
pub use crate::admin::{Admin, MapAdmin, StandbyFeeder};
pub(crate) use crate::group::Status as GroupStatus;
pub use crate::riak::PropsProblem;

#[doc(hidden)]
pub use self::{message::LINE_SIZE_BYTES_MAX, socket::SOCKET_NAME};
