//! Carries out what administrators ask for: bucket types, properties, a self-test, parts of objects, and keys of Atomix
//! maps. The caller waits for the receipt before it answers, also after an error, and words the errors.

pub(crate) mod bucket_types;
mod buckets;
mod inspect;
pub(crate) mod maps;
mod self_test;
pub(crate) mod types;

use std::pin::Pin;
use std::time::Instant;

use bytes::Bytes;

use self::types::map::{StandbyProgress, StandbyRequest};
use crate::api::riak::PropsProblem;
use crate::domain::atomix::NotServing;
use crate::engine::atomix::{MapError, Maps};
use crate::engine::{CreateError, Engine, EngineError, InspectError, TypeError};
use crate::group::ChangeError;
use crate::security::Security;
use crate::support::telemetry::report::Report;

/// Carries out the requests of administrators.
pub struct Admin {
    /// The engine, with the objects and the bucket types.
    pub engine: Engine,
    /// The Atomix maps, if the store supports them.
    pub maps: Option<MapAdmin>,
    /// The users, groups, sources and grants.
    pub security: Security,
    /// The name of this node. Bucket types show it as their creator.
    pub node_name: Bytes,
    /// When the server was started.
    pub started: Instant,
    /// The front ends with their addresses, such as `Riak clients on 127.0.0.1:8087`.
    pub listeners: Vec<String>,
    /// The health and the metrics of the server.
    pub report: Report,
    /// The key for self-tests, which take turns. With one key for each server, servers that share a store do not
    /// disturb each other, and tombstones do not pile up.
    pub test_key: tokio::sync::Mutex<Option<Bytes>>,
}

/// Carries out requests for Atomix maps.
pub struct MapAdmin {
    pub maps: Maps,
    /// Copies the maps to standbys.
    pub standbys: Box<dyn StandbyFeeder>,
}

/// Copies Atomix maps to standbys. The gRPC front end implements it.
pub trait StandbyFeeder: Send + Sync + 'static {
    /// Copies the maps to a standby until this fails, and resolves to the reason. Calls `tell` with the progress.
    /// Dropping the future ends the copying.
    fn feed<'a>(
        &'a self,
        standby: StandbyRequest,
        tell: Box<dyn Fn(StandbyProgress) + Send + Sync + 'a>,
    ) -> Pin<Box<dyn Future<Output = String> + Send + 'a>>;
}

/// The errors of administration. Each front end words them, and chooses a status.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    #[error(transparent)]
    MalformedProps(#[from] PropsProblem),
    #[error(transparent)]
    Create(#[from] CreateError),
    #[error(transparent)]
    Type(#[from] TypeError),
    #[error(transparent)]
    Inspect(#[from] InspectError),
    #[error(transparent)]
    Map(#[from] MapError),
    #[error("this server's store does not support Atomix maps")]
    NoMaps,
    #[error("{refusal}{}", match refusal { NotServing::NotPrimary(Some(address)) => format!(", which is at {address}"), _ => String::new() })]
    Refused { refusal: NotServing },
    #[error("this server is not a member of a group: group_etcd_endpoints is not set")]
    NoGroup,
    #[error(transparent)]
    Group(#[from] ChangeError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the test object was written but could not be read back")]
    NotReadBack,
}
