//! The control socket. The released request type sends the same bytes as its private successor.
#![allow(missing_docs, reason = "the variants are those of `control::Request`")]

use std::path::Path;

use serde::{Deserialize, Serialize};

pub use crate::admin::control::*;

/// The requests that a server of 0.1.1 knew. `props_json` is `{"props":{…}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case", deny_unknown_fields)]
pub enum ControlRequest {
    BucketTypeCreate { name: String, props_json: Option<String> },
    BucketTypeActivate { name: String },
    BucketTypeUpdate { name: String, props_json: String },
    BucketTypeStatus { name: String },
    BucketTypeList,
    Status,
    MapGet { place: MapPlace },
    MapChange { place: MapPlace, change: MapChange },
    MapBackup { standby: StandbyRequest },
    Inspect { inspection: Inspection },
    Security { words: SecurityWords },
}

impl From<ControlRequest> for Request {
    fn from(request: ControlRequest) -> Self {
        match request {
            ControlRequest::BucketTypeCreate { name, props_json } => Self::BucketTypeCreate { name, props_json },
            ControlRequest::BucketTypeActivate { name } => Self::BucketTypeActivate { name },
            ControlRequest::BucketTypeUpdate { name, props_json } => Self::BucketTypeUpdate { name, props_json },
            ControlRequest::BucketTypeStatus { name } => Self::BucketTypeStatus { name },
            ControlRequest::BucketTypeList => Self::BucketTypeList,
            ControlRequest::Status => Self::Status,
            ControlRequest::MapGet { place } => Self::MapGet { place },
            ControlRequest::MapChange { place, change } => Self::MapChange { place, change },
            ControlRequest::MapBackup { standby } => Self::MapBackup { standby },
            ControlRequest::Inspect { inspection } => Self::Inspect { inspection },
            ControlRequest::Security { words } => Self::Security { words },
        }
    }
}

/// Sends a request to the server of a data directory. Returns its reply.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub async fn request(data_dir: &Path, request: &ControlRequest) -> Result<ControlReply, ControlError> {
    ask(data_dir, &request.clone().into()).await
}

/// Sends a request that has several replies.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub async fn request_stream(data_dir: &Path, request: &ControlRequest) -> Result<Replies, ControlError> {
    send(data_dir, &request.clone().into()).await
}
