//! Job: serve the Atomix maps over gRPC, copy them to standbys, and carry the calls within a group.
//! Knows: the operations on maps, the group, TLS, permissions, tonic.
//! Must not know: Riak's protocol, stores, the control socket.

mod client;
mod cluster;
mod codec;
mod connection;
mod deadline;
mod error;
pub mod generated;
mod group;
mod header;
mod keepalive;
mod large_answers;
mod login;
mod login_timeout;
mod map;
mod member;
mod message_limit;
mod monitored;
mod options;
mod partition;
mod replication;
mod server;
mod standby;
mod streams;
mod target;
mod trace;

pub(crate) use self::client::{ClientError, MapClient};
pub(crate) use self::group::dial;
pub use self::options::GrpcOptions;
pub use self::server::GrpcServer;
pub use self::standby::feed::{FeedLogin, FeedOptions, FeedPhase, FeedProgress, Tell, feed};
